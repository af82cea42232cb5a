//! The valid messages that mutations start from.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kailash_cluster::{
    coordination::{
        RunRequest, StateRequest,
        net::PeerRequest,
        raft::{EncodedProposal, LeaderTerm, LogId, Member, Membership, StoredMembership, Vote},
        state::{
            Command, Effects, Encoded, Expect, Fence, JournalCommand, Machine, Meta, NewEvent, Proposal,
            Request,
        },
    },
    table::TableWriter,
};
use kailash_core::{RunId, Text, Value, exec::FencingToken, log::Disk, testing::SimulatedDisk, value};
use openraft::EntryPayload;

use super::{mutate::pack, peer::PEER};

/// The term in which the fuzzer leads.
const TERM: u64 = 2;
const RUN: RunId = RunId::from_u128(5);

pub(super) fn vote() -> Vote {
    Vote::new_committed(TERM, PEER)
}

pub(super) fn log_id(index: u64) -> LogId {
    LogId::new(LeaderTerm { term: TERM, node_id: PEER }, index)
}

pub(super) fn node() -> Member {
    Member { host: "fuzzer".into(), address: "fuzzer".into() }
}

pub(super) fn membership(member: u64) -> Membership {
    let nodes = BTreeMap::from([(PEER, node()), (member, Member::default())]);
    Membership::new(vec![BTreeSet::from([PEER, member])], nodes).expect("every voter has an address")
}

pub(super) fn value() -> Encoded {
    Encoded::of(&value!({"list": [1, 2.5, "text", null], "flag": true})).expect("the value is flat")
}

pub(super) fn proposal(command: Command) -> Proposal {
    Proposal { request: Request::ANY, at: 1_760_000_000_000, command }
}

/// The request that forwards the MessagePack of a proposal to the leader.
pub(super) fn forwarded(proposal: Vec<u8>) -> Vec<u8> {
    pack(&PeerRequest::Propose(EncodedProposal(proposal.into())))
}

pub(super) fn acquire() -> Command {
    Command::Acquire { lease: "lease".into(), holder: "fuzzer".into(), ttl: 60_000 }
}

/// One command of each kind. `token` is that of [`acquire`].
pub(super) fn commands(value: &Encoded, token: FencingToken) -> Vec<Command> {
    let key = || Text::from("key");
    let lease = || Text::from("lease");
    let name = || Text::from("name");
    let fence = || Fence { lease: lease(), token };
    let value = || value.clone();
    let max_bytes = 1 << 30;
    let event = |id: &str, after| NewEvent { id: Some(id.into()), after, data: value() };
    let bytes = Bytes::from_static(b"data");
    let journaling = [
        JournalCommand::Append {
            run: RUN,
            expected: 0,
            records: vec![bytes.clone()],
            most: max_bytes,
            fence: fence(),
        },
        JournalCommand::Drive { run: RUN, expected: 1, aside: true, fence: fence() },
        JournalCommand::Leave { run: RUN, fence: fence() },
        JournalCommand::Reserve { run: RUN, key: key(), payload: name(), fence: fence() },
        JournalCommand::Forget { runs: vec![(RUN, 1)] },
        JournalCommand::Hold { holder: name(), hash: key(), len: 4, most: max_bytes, fence: fence() },
        JournalCommand::Fill { hash: key(), piece: 0, bytes },
        JournalCommand::Release { holder: name() },
    ];
    let others = [
        Command::Put { key: key(), value: value(), expect: Expect::Any, ttl: Some(500), fence: None },
        Command::Delete { key: key(), expect: Expect::Version(1), fence: Some(fence()) },
        Command::Increment { key: key(), by: value(), fence: None },
        Command::Append { key: key(), value: value(), fence: None },
        Command::Expire { key: key(), version: 1 },
        Command::Acquire { lease: name(), holder: name(), ttl: 10 },
        Command::Campaign { lease: "group/name".into(), candidate: name(), ttl: 10 },
        Command::Renew { grants: vec![(lease(), token)], ttl: 10 },
        Command::Release { lease: lease(), token },
        Command::HandOver { lease: lease(), token, to: name() },
        Command::Lapse { lease: lease(), token, renewals: 0 },
        Command::Propose { group: name(), id: Some(key()), proposer: name(), proposal: value() },
        Command::Order { group: name(), events: vec![event("b", vec!["a".into()]), event("a", Vec::new())] },
    ];
    journaling.into_iter().map(Command::Journal).chain(others).collect()
}

/// One request of each kind but proposals.
pub(super) fn requests() -> Vec<PeerRequest> {
    let state = |request| PeerRequest::State { state_id: "state".into(), ask: request };
    vec![
        PeerRequest::ReadIndex,
        PeerRequest::Status,
        PeerRequest::HandOver,
        PeerRequest::Join { id: PEER, member: node(), voter: false },
        PeerRequest::Leave { id: PEER },
        state(StateRequest::All),
        state(StateRequest::Get("key".into())),
        state(StateRequest::Append { key: "key".into(), value: value() }),
        PeerRequest::Run {
            run: RUN,
            ask: RunRequest::Signal { name: "go".into(), value: value(), key: None },
        },
        PeerRequest::Run { run: RUN, ask: RunRequest::Cancel },
    ]
}

/// The first three entries of a log in which the fuzzer and `member` vote, all committed.
pub(super) fn append(member: u64) -> Vec<u8> {
    let proposed = EncodedProposal::of(&proposal(acquire())).expect("the proposal is valid");
    let payloads: [EntryPayload<EncodedProposal, Membership>; 3] =
        [EntryPayload::Membership(membership(member)), EntryPayload::Blank, EntryPayload::Normal(proposed)];
    let entries: Vec<_> = (0..).map(log_id).zip(payloads).collect();
    pack(&(vote(), None::<LogId>, entries, Some(log_id(2))))
}

/// The file of a snapshot up to entry `last`. `change` alters its description before the checksum covers it.
pub(super) fn snapshot(member: u64, last: u64, change: impl FnOnce(Vec<u8>) -> Vec<u8>) -> Vec<u8> {
    let mut machine = Machine { keys: BTreeMap::<Bytes, Bytes>::new(), meta: Meta::default() };
    let one = Encoded::of(&Value::Int(1)).expect("a number is flat");
    for command in [acquire(), Command::Increment { key: "key".into(), by: one, fence: None }] {
        let result = machine.apply(1, proposal(command), &mut Effects::default());
        result.expect("memory does not fail").expect("the command is valid");
    }
    let disk = SimulatedDisk::default();
    let mut writer = TableWriter::create(&disk, "table").expect("the disk has space");
    for (key, value) in &machine.keys {
        writer.add(key, value).expect("the disk has space");
    }
    let members = StoredMembership::new(Some(log_id(0)), membership(member));
    writer.finish(&change(pack(&(Some(log_id(last)), members, machine.meta)))).expect("the disk has space");
    let file = disk.open("table").expect("the table exists");
    let size = usize::try_from(file.size().expect("the table exists")).expect("the table is small");
    file.read(0, size).expect("the table exists")
}
