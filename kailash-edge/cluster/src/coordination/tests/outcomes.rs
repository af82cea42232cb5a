//! Tests of the reported outcome of a request that was sent twice or got no response.

use kailash_core::{ErrorKind, Retry, Value};

use super::TestCluster;
use crate::coordination::{
    Consistency, OwnerOutcome, StateRequest,
    net::PeerResponse,
    propose::UNCONFIRMED,
    raft::EncodedProposal,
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
    let cluster = TestCluster::with_voters(1).await;
    let leader = cluster.coordinator(0);
    leader.catch_up().await.unwrap();
    let request = Request { client: 1, number: 1, settled: 1 };
    let encoded = EncodedProposal::of(&Proposal { request, at: 0, command: put() }).unwrap();
    for _ in 0..2 {
        let response = leader.propose_as_leader(encoded.clone()).await.unwrap();
        let PeerResponse::Proposed { index, .. } = response else { panic!("{response:?}") };
        let entry = leader.get("k", Consistency::Linearizable).await.unwrap().value.unwrap();
        assert_eq!((entry.version, entry.modified), (1, index));
    }
}

#[tokio::test]
async fn request_with_an_evicted_result_is_not_reported_as_rejected() {
    let cluster = TestCluster::with_voters(1).await;
    let leader = cluster.coordinator(0);
    leader.catch_up().await.unwrap();
    // Simulates many later requests from the same process.
    let request = Request { number: 1000, settled: 1000, ..leader.next_request().request };
    leader
        .propose_as_leader(EncodedProposal::of(&Proposal { request, at: 0, command: put() }).unwrap())
        .await
        .unwrap();
    let error = leader.propose(put()).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "request.settled"));
    assert!(error.retry() != Retry::Never && error.message().ends_with(UNCONFIRMED), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_an_owner_does_not_confirm_may_have_been_applied() {
    let cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    let owner = (leader + 1) % 3;
    let increment = || StateRequest::Increment { key: "n".into(), by: one() };
    cluster.coordinator(owner).call_owner("door", increment()).await.unwrap();
    cluster.hosts[owner].partition();
    let outcome = cluster.coordinator(leader).call_owner("door", increment()).await.unwrap();
    assert!(
        matches!(&outcome, OwnerOutcome::Elsewhere { why: reason, .. } if reason.ends_with(UNCONFIRMED)),
        "{outcome:?}"
    );
}
