//! A follower that crashes at each operation of its disk, while a new leader replaces its log by a snapshot.

use std::{ops::Range, time::Duration};

use hyper::StatusCode;
use kailash_cluster::coordination::raft::{EncodedProposal, LeaderTerm, LogId, Membership, Vote};
use kailash_core::testing::SimulatedDisk;
use openraft::EntryPayload;
use tokio::time::sleep;

use super::{
    member::{TestMember, no_dial},
    messages::{self, acquire, membership, proposal, vote},
    mutate::{framed, pack},
    once,
    peer::{PEER, RawClient},
};

/// Sends uncommitted entries in the name of `leader`. Returns whether they were acknowledged.
async fn append(client: &mut RawClient, member: u64, leader: Vote, indices: Range<u64>) -> bool {
    let log_id = |index| LogId::new(LeaderTerm { term: leader.leader_id.term, node_id: PEER }, index);
    let payload = |index| match index {
        0 => EntryPayload::<EncodedProposal, Membership>::Membership(membership(member)),
        _ => EntryPayload::Normal(EncodedProposal::of(&proposal(acquire())).expect("the proposal is valid")),
    };
    let previous = indices.start.checked_sub(1).map(log_id);
    let entries: Vec<_> = indices.map(|index| (log_id(index), payload(index))).collect();
    let response = client.post("/append", framed(&pack(&(leader, previous, entries, None::<LogId>)))).await;
    response.is_some_and(|(status, body)| status == StatusCode::OK && !body.is_empty())
}

/// Sends 30 entries of term 1, a conflicting snapshot of term 2, and entries after it. Returns how many of these three
/// steps were acknowledged.
async fn replace_log(member: &TestMember) -> u32 {
    let mut client = RawClient::authenticated(member).await;
    let member_id = member.coordinator.member();
    if !append(&mut client, member_id, Vote::new_committed(1, PEER), 0..30).await {
        return 0;
    }
    let snapshot = [framed(&pack(&vote())), messages::snapshot(member_id, 9, |header| header)].concat();
    if client.status("/snapshot", snapshot).await != Some(StatusCode::OK) {
        return 1;
    }
    2 + u32::from(append(&mut client, member_id, vote(), 10..40).await)
}

/// Starts a member on `disk`. Returns its term, the next index to apply, and its last log index.
async fn recover(disk: &SimulatedDisk) -> (u64, u64, Option<u64>) {
    let member = TestMember::open(disk.clone(), no_dial()).await;
    // The status is empty until the group has run once.
    sleep(Duration::from_millis(1)).await;
    let status = member.coordinator.status();
    let (applied, _) = member.coordinator.digest().expect("the disk works");
    member.process_disk.detach();
    member.coordinator.stop().await.expect("the member stops");
    (status.term, applied, status.last_log)
}

/// Crashes at each disk operation, and checks the state after recovery.
async fn crash_everywhere(seed: u64, keeps_page_cache: bool) {
    for operations in 0.. {
        let member = TestMember::with_seed(SimulatedDisk::default(), no_dial(), seed).await;
        match keeps_page_cache {
            true => member.process_disk.kill_after(operations),
            false => member.process_disk.power_off_after(operations),
        }
        let acknowledged = replace_log(&member).await;
        member.coordinator.stop().await.expect("the member stops");
        let Some(disk) = member.process_disk.take_crash_image() else {
            return assert!(acknowledged == 3 && operations > 20, "{acknowledged} after {operations}");
        };
        let recovered @ (term, applied, last) = recover(&disk).await;
        let is_valid = match acknowledged {
            0 => applied == 0,
            1 => (applied == 0 && (term == 2 || last == Some(29))) || (applied == 10 && term == 2),
            2 => (term, applied) == (2, 10),
            _ => recovered == (2, 10, Some(39)),
        };
        assert!(is_valid, "seed {seed}, {operations} operations, {acknowledged} steps: {recovered:?}");
        let recovered_again = recover(&disk.after_power_loss(seed)).await;
        assert_eq!(
            recovered_again, recovered,
            "seed {seed}, {operations} operations: the recovered state is durable"
        );
    }
}

#[test]
fn a_power_loss_at_any_write_loses_nothing_acknowledged() {
    (0..6).for_each(|seed| once(async || crash_everywhere(seed, false).await));
}

#[test]
fn a_kill_at_any_write_and_then_a_power_loss_lose_nothing_acknowledged() {
    (0..2).for_each(|seed| once(async || crash_everywhere(seed, true).await));
}
