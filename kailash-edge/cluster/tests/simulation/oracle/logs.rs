//! Log invariants: members agree on committed entries, and votes, terms and applied indices never regress.

use std::collections::BTreeMap;

use kailash_cluster::coordination::{
    Coordinator,
    raft::{LogId, MemberId, Vote},
};

use super::Violation;

/// The Raft state that members have reported so far.
#[derive(Default)]
pub(crate) struct LogOracle {
    hosts: BTreeMap<usize, HostProgress>,
    /// The state hash at each next-to-apply index, and the host that reported it first.
    states: BTreeMap<u64, (blake3::Hash, usize)>,
    /// The entry at an index.
    entries: BTreeMap<u64, LogId>,
    /// When each leadership was seen first, by term and member.
    pub(crate) leaders: BTreeMap<(u64, MemberId), u64>,
    /// Number of observed snapshots and log purges.
    pub(crate) snapshots: (u64, u64),
}

/// The last report of one host.
#[derive(Default)]
struct HostProgress {
    vote: Option<Vote>,
    /// The term and applied index of the current process.
    term: u64,
    applied: u64,
    /// The last snapshot and last purged entry of the current process.
    snapshot: (Option<LogId>, Option<LogId>),
}

impl LogOracle {
    /// Resets the volatile state of `host`; only its vote is durable.
    pub(crate) fn restarted(&mut self, host: usize) {
        let progress = self.hosts.entry(host).or_default();
        progress.term = 0;
        progress.applied = 0;
        progress.snapshot = (None, None);
    }

    pub(crate) fn check(
        &mut self,
        now: u64,
        host: usize,
        coordinator: &Coordinator,
    ) -> Result<(), Violation> {
        let metrics = coordinator.metrics();
        let progress = self.hosts.entry(host).or_default();
        if progress
            .vote
            .is_some_and(|before| metrics.vote.partial_cmp(&before).is_none_or(std::cmp::Ordering::is_lt))
        {
            return Err(format!(
                "host {host} had voted {:?} and now reports {:?}",
                progress.vote, metrics.vote
            ));
        }
        progress.vote = Some(metrics.vote);
        if metrics.current_term < progress.term {
            return Err(format!(
                "host {host} went back from term {} to {}",
                progress.term, metrics.current_term
            ));
        }
        progress.term = metrics.current_term;
        let before = std::mem::replace(&mut progress.snapshot, (metrics.snapshot, metrics.purged));
        self.snapshots.0 += u64::from(before.0 != metrics.snapshot);
        self.snapshots.1 += u64::from(before.1 != metrics.purged);
        if metrics.state.is_leader() && metrics.vote.committed {
            let leader = metrics.vote.leader_id;
            self.leaders.entry((leader.term, leader.node_id)).or_insert(now);
        }
        for id in [metrics.last_applied, metrics.local_committed].into_iter().flatten() {
            let expected = self.entries.entry(id.index).or_insert(id);
            if *expected != id {
                return Err(format!("host {host} has {id} committed where another has {expected}"));
            }
        }
        let applied = metrics.last_applied.map_or(0, |last| last.index + 1);
        if applied < progress.applied {
            return Err(format!("host {host} went back from index {} to {applied}", progress.applied));
        }
        let is_new = std::mem::replace(&mut progress.applied, applied) != applied;
        if is_new {
            self.check_digest(host, coordinator)?;
        }
        Ok(())
    }

    /// Compares the state of a host with that of the others.
    pub(crate) fn check_digest(&mut self, host: usize, coordinator: &Coordinator) -> Result<u64, Violation> {
        let (index, hash) = coordinator.digest().map_err(|error| format!("host {host}: {error}"))?;
        let (expected, first) = self.states.entry(index).or_insert((hash, host));
        if *expected == hash {
            return Ok(index);
        }
        Err(format!("hosts {first} and {host} differ after applying all entries before index {index}"))
    }

    /// Returns the index after the last command that any member has applied.
    pub(crate) fn last_index(&self) -> u64 {
        self.states.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// The term of the entry at `index`, if that is known.
    pub(crate) fn term_at(&self, index: u64) -> Option<(u64, MemberId)> {
        let leader = |id: &LogId| (id.leader_id.term, id.leader_id.node_id);
        let before = self.entries.range(..=index).next_back().map(|(_, id)| leader(id))?;
        let after = self.entries.range(index..).next().map(|(_, id)| leader(id))?;
        (before == after).then_some(before)
    }
}
