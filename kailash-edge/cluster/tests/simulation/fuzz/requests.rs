//! Fuzzing of an authenticated peer's proposals, requests, Raft messages and snapshots.

use std::time::Duration;

use hyper::StatusCode;
use kailash_cluster::coordination::{
    raft::Vote,
    state::{Encoded, Proposal, Request},
};
use kailash_core::exec::FencingToken;

use super::{
    fuzz,
    member::TestMember,
    messages::{self, acquire, forwarded, log_id, proposal, vote},
    mutate::{framed, pack},
    peer::{PEER, RawClient},
};

/// Long enough for a follower without a leader to start an election.
const ELECTION_WAIT: Duration = Duration::from_millis(1200);

#[test]
fn mutated_proposals_leave_the_leader_working() {
    fuzz(60, async |mutator| {
        let member = TestMember::leader().await;
        let token =
            FencingToken(member.coordinator.propose(acquire()).await.expect("the lease is free").index);
        let mut client = RawClient::authenticated(&member).await;
        for number in 1..=24 {
            let value = mutator.pick(&[messages::value().0.to_vec(), pack(&1)]);
            let value = if mutator.one_in(2) { mutator.message(value) } else { value };
            let command = mutator.pick(&messages::commands(&Encoded(value.into()), token));
            let request = Request { client: 3, number, settled: number - 1 };
            let proposal = pack(&Proposal { request, ..proposal(command) });
            let proposal = if mutator.one_in(3) { proposal } else { mutator.message(proposal) };
            assert!(
                client.status("/ask", forwarded(proposal)).await.is_some(),
                "the leader does not respond"
            );
            assert_eq!(member.failure(), None);
        }
        member.snapshot().await;
        assert_eq!(member.failure(), None);
        member.restart().await.put().await.expect("the member works after a restart");
    });
}

#[test]
fn mutated_requests_leave_the_leader_running() {
    fuzz(30, async |mutator| {
        let member = TestMember::leader().await;
        let mut client = RawClient::authenticated(&member).await;
        for _ in 0..16 {
            let request = pack(&mutator.pick(&messages::requests()));
            client.post("/ask", mutator.message(request)).await;
        }
        // A well-formed join may add a voter that never responds, so a write is not required to succeed.
        assert_eq!(member.failure(), None);
        let status = client.status("/ask", pack(&messages::requests()[1])).await;
        assert_eq!(status, Some(StatusCode::OK));
    });
}

/// Each case has a new follower: Raft trusts a leader not to contradict what it has sent before.
#[test]
fn mutated_raft_messages_leave_a_follower_running() {
    fuzz(200, async |mutator| {
        let member = TestMember::follower().await;
        let mut client = RawClient::authenticated(&member).await;
        let member_id = member.coordinator.member();
        let candidate = pack(&(Vote::new(3, PEER), Some(log_id(2)), false));
        let (path, body) = match mutator.below(8) {
            0 => (mutator.pick(&["/vote", "/pre-vote"]), mutator.message(candidate)),
            1 => ("/transfer", mutator.message(pack(&(vote(), member_id, Some(log_id(2)))))),
            2 => {
                let head = mutator.message(pack(&vote()));
                (
                    "/snapshot",
                    [mutator.frame(&head), messages::snapshot(member_id, 9, |header| header)].concat(),
                )
            }
            3 => {
                let file = mutator.bytes(messages::snapshot(member_id, 9, |header| header));
                ("/snapshot", [framed(&pack(&vote())), file].concat())
            }
            4 => {
                let file = messages::snapshot(member_id, 9, |header| mutator.message(header));
                ("/snapshot", [framed(&pack(&vote())), file].concat())
            }
            _ => {
                let append = mutator.message(messages::append(member_id));
                ("/append", mutator.frame(&append))
            }
        };
        client.post(path, body).await;
        tokio::time::sleep(ELECTION_WAIT).await;
        match member.failure() {
            // It may be the command of a newer release: a member that skipped it would have another state than the others.
            Some(failure) => assert!(failure.contains("cannot decode a proposal"), "{path}: {failure}"),
            None => assert_eq!(member.restart().await.failure(), None),
        }
    });
}

#[test]
fn the_unmutated_raft_messages_are_accepted() {
    super::once(async || {
        let member = TestMember::follower().await;
        let mut client = RawClient::authenticated(&member).await;
        let member_id = member.coordinator.member();
        client.post("/append", framed(&messages::append(member_id))).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert_eq!(member.coordinator.status().applied, Some(2));
        let snapshot = [framed(&pack(&vote())), messages::snapshot(member_id, 9, |header| header)].concat();
        for (path, body) in [
            ("/snapshot", snapshot),
            ("/pre-vote", pack(&(Vote::new(3, PEER), Some(log_id(9)), false))),
            ("/transfer", pack(&(vote(), member_id, Some(log_id(9))))),
        ] {
            assert_eq!(client.status(path, body).await, Some(StatusCode::OK), "{path}");
        }
        assert_eq!(member.coordinator.status().applied, Some(9));
    });
}
