//! The encoding of the openraft types that members store or send. Earlier releases read and write the same bytes.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{
    EntryPayload,
    raft::{
        AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};

use crate::coordination::{
    net::WireVoteRequest,
    raft::{EncodedProposal, Entry, LogId, Member, Membership, StoredMembership, Types, Vote},
};

/// The vote of member 7 as the leader of term 3.
const VOTE: &str = "92 920307 c3";
/// Entry 9 of that leader.
const LOG_ID: &str = "92 920307 09";
/// Member 7 alone, with the host `h` and the address `a`.
const MEMBERSHIP: &str = "92 919107 8107 92a168a161";

fn vote() -> Vote {
    Vote::new_committed(3, 7)
}

fn log_id() -> LogId {
    LogId::new(vote().leader_id, 9)
}

fn membership() -> Membership {
    let member = Member { host: "h".into(), address: "a".into() };
    Membership::new(vec![BTreeSet::from([7])], BTreeMap::from([(7, member)])).unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the encoding of the name of a variant that has data.
fn variant(name: &str) -> String {
    format!("81{}", hex(&rmp_serde::to_vec(name).unwrap()))
}

#[track_caller]
fn assert_encoding<T: Serialize + DeserializeOwned>(value: &T, expected: &str) {
    let bytes = rmp_serde::to_vec(value).unwrap();
    assert_eq!(hex(&bytes), expected.replace(' ', ""));

    let decoded: T = rmp_serde::from_slice(&bytes).unwrap();
    assert_eq!(rmp_serde::to_vec(&decoded).unwrap(), bytes);
}

#[test]
fn stored_types_keep_their_encoding() {
    let entry = |payload| Entry { log_id: log_id(), payload };
    let proposal = EntryPayload::Normal(EncodedProposal(vec![1].into()));
    let members = EntryPayload::Membership(membership());

    assert_encoding(&vote(), VOTE);
    assert_encoding(&log_id(), LOG_ID);
    assert_encoding(&entry(EntryPayload::Blank), &format!("92 {LOG_ID} a5{}", hex(b"Blank")));
    assert_encoding(&entry(proposal), &format!("92 {LOG_ID} {} c40101", variant("Normal")));
    assert_encoding(&entry(members), &format!("92 {LOG_ID} {} {MEMBERSHIP}", variant("Membership")));
    assert_encoding(
        &StoredMembership::new(Some(log_id()), membership()),
        &format!("92 {LOG_ID} {MEMBERSHIP}"),
    );
}

#[test]
fn messages_of_replication_keep_their_encoding() {
    let last = Some(log_id());
    let heartbeat = AppendEntriesRequest::<Types> {
        vote: vote(),
        prev_log_id: last,
        entries: Vec::new(),
        leader_commit: None,
    };
    let accepted: StreamAppendResult<Types> = Ok(last);
    let conflict: StreamAppendResult<Types> = Err(StreamAppendError::Conflict(log_id()));
    let deposed: StreamAppendResult<Types> = Err(StreamAppendError::HigherVote(vote()));

    assert_encoding(&heartbeat, &format!("94 {VOTE} {LOG_ID} 90 c0"));
    assert_encoding(&accepted, &format!("{} {LOG_ID}", variant("Ok")));
    assert_encoding(&conflict, &format!("{} {} {LOG_ID}", variant("Err"), variant("Conflict")));
    assert_encoding(&deposed, &format!("{} {} {VOTE}", variant("Err"), variant("HigherVote")));
    assert_encoding(&SnapshotResponse::<Types>::new(vote()), &format!("91 {VOTE}"));
}

#[test]
fn messages_of_elections_keep_their_encoding() {
    let last = Some(log_id());
    let too_late: TransferLeaderResponse<Types> =
        Err(TransferLeaderError::VoteChanged { expected: vote(), actual: vote() });

    assert_encoding(&WireVoteRequest::new(vote(), last), &format!("93 {VOTE} {LOG_ID} c2"));
    assert_encoding(&VoteResponse::<Types>::new(vote(), last, true), &format!("93 {VOTE} c3 {LOG_ID}"));
    assert_encoding(&TransferLeaderRequest::<Types>::new(vote(), 8, last), &format!("93 {VOTE} 08 {LOG_ID}"));
    assert_encoding(&too_late, &format!("{} {} 92 {VOTE} {VOTE}", variant("Err"), variant("VoteChanged")));
}
