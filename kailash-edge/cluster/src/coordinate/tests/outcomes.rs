//! What is reported of a request that was sent twice, or got no response.

use kailash_core::{ErrorKind, Retry, Value};

use super::Cluster;
use crate::coordinate::{
    Consistency, Owned, StateAsk,
    net::Told,
    propose::UNCONFIRMED,
    raft::Proposed,
    state::{Command, Encoded, Expect, Proposal, Request},
};

fn one() -> Encoded {
    Encoded::of(&Value::Int(1)).unwrap()
}

fn put() -> Command {
    Command::Put { key: "k".into(), value: one(), expect: Expect::Any, ttl: None, fence: None }
}

#[tokio::test]
async fn a_repeated_request_reports_the_index_at_which_it_was_applied() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.coordinator(0);
    leader.catch_up().await.unwrap();
    let request = Request { client: 1, number: 1, settled: 1 };
    let proposed = Proposed::of(&Proposal { request, at: 0, command: put() }).unwrap();
    for _ in 0..2 {
        let told = leader.carry_out(proposed.clone()).await.unwrap();
        let Told::Proposed { index, .. } = told else { panic!("{told:?}") };
        let entry = leader.get("k", Consistency::Linearizable).await.unwrap().value.unwrap();
        assert_eq!((entry.version, entry.modified), (1, index));
    }
}

#[tokio::test]
async fn a_request_whose_answer_is_forgotten_is_not_reported_as_refused() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.coordinator(0);
    leader.catch_up().await.unwrap();
    // As after very many later requests of the same process.
    let request = Request { number: 1000, settled: 1000, ..leader.request().request };
    leader.carry_out(Proposed::of(&Proposal { request, at: 0, command: put() }).unwrap()).await.unwrap();
    let error = leader.propose(put()).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "request.settled"));
    assert!(error.retry() != Retry::Never && error.message().ends_with(UNCONFIRMED), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_an_owner_does_not_confirm_may_have_been_applied() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let owner = (leader + 1) % 3;
    let increment = || StateAsk::Increment { key: "n".into(), by: one() };
    cluster.coordinator(owner).owned("door", increment()).await.unwrap();
    cluster.hosts[owner].cut_off();
    let owned = cluster.coordinator(leader).owned("door", increment()).await.unwrap();
    assert!(matches!(&owned, Owned::Elsewhere { why, .. } if why.ends_with(UNCONFIRMED)), "{owned:?}");
}
