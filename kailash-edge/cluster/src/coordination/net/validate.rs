//! Checks that a Raft message is internally consistent. openraft assumes this, and otherwise panics or stores a broken
//! log.
//!
//! These checks protect against faulty peers, not against malicious ones: a peer with the cluster token can lead.

use kailash_core::{Error, Result};
use openraft::{EntryPayload, raft::AppendEntriesRequest};

use crate::coordination::raft::{LogId, Membership, SnapshotMeta, Types, Vote};

/// No cluster reaches this term or log index, and incrementing it does not overflow.
const MAX_COUNTER: u64 = 1 << 62;

fn require(condition: bool, problem: &str) -> Result<()> {
    if condition { Ok(()) } else { Err(Error::invalid("peer.message", format!("a peer sent {problem}"))) }
}

/// Checks a term or a log index.
pub(super) fn counter(number: u64) -> Result<()> {
    require(number < MAX_COUNTER, "a term or log index that is too large")
}

/// Checks a vote, and the last log id that comes with it.
pub(super) fn vote(vote: &Vote, last: Option<&LogId>) -> Result<()> {
    counter(vote.leader_id.term)?;
    last.map_or(Ok(()), |last| counter(last.index).and(counter(last.leader_id.term)))
}

/// Checks the vote of a leader, and a log id from its log.
pub(super) fn leader(leader: &Vote, id: Option<&LogId>) -> Result<()> {
    vote(leader, id)?;
    require(leader.committed, "a leader's message without an elected leader")?;
    require(id.is_none_or(|id| id.leader_id <= leader.leader_id), "an entry of a later leader")
}

/// Checks that two log ids can belong to one log.
fn same_log(left: Option<&LogId>, right: Option<&LogId>) -> Result<()> {
    let is_consistent =
        left.zip(right).is_none_or(|(left, right)| left.cmp(right) == left.index.cmp(&right.index));
    require(is_consistent, "log ids that contradict each other")
}

fn membership(membership: &Membership) -> Result<()> {
    let configs = membership.get_joint_config();
    require(
        !configs.is_empty() && configs.iter().all(|voters| !voters.is_empty()),
        "a membership without voters",
    )?;
    require(membership.voter_ids().all(|id| membership.get_node(&id).is_some()), "a voter without an address")
}

/// Checks entries that a leader sends.
pub(super) fn append(request: &AppendEntriesRequest<Types>) -> Result<()> {
    let mut previous = request.prev_log_id.as_ref();
    let committed = request.leader_commit.as_ref();
    leader(&request.vote, previous)?;
    leader(&request.vote, committed)?;
    same_log(previous, committed)?;
    for entry in &request.entries {
        let id = Some(&entry.log_id);
        leader(&request.vote, id)?;
        require(entry.log_id.index == previous.map_or(0, |id| id.index + 1), "entries with a gap")?;
        same_log(previous, id)?;
        same_log(id, committed)?;
        if let EntryPayload::Membership(members) = &entry.payload {
            membership(members)?;
        }
        previous = id;
    }
    Ok(())
}

/// Checks the metadata of a snapshot that a leader sends.
pub(super) fn snapshot(vote: &Vote, meta: &SnapshotMeta) -> Result<()> {
    let last = meta.last_log_id.as_ref();
    let members = meta.last_membership.log_id().as_ref();
    leader(vote, last)?;
    same_log(members, last)?;
    require(members.is_some() && members <= last, "a snapshot without its membership")?;
    membership(meta.last_membership.membership())
}
