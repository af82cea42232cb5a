//! Decides what one host does with one part: start it, take it over, stop it, or update its standbys.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Text, exec::FencingToken};

use super::{Assignment, CopyState};

/// How a standby keeps up, as the owner sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StandbyHealth {
    /// The standby is connecting or far behind.
    #[default]
    Behind,
    /// The standby is close enough that waiting for it does not stall the part.
    Close,
    /// The owner [waits](OwnershipMachine::awaited) for the standby, which has everything that was released.
    Current,
    /// The standby is unreachable, stalled or refuses the records.
    Failed,
    /// The standby has released records that the owner lacks, so the owner's disk has lost data.
    Ahead,
}

/// What a host knows about itself and its peers when it decides.
#[derive(Clone, Copy, Debug)]
pub struct LocalFacts<'a> {
    /// The token of this host's lease, while it is valid.
    pub lease: Option<FencingToken>,
    /// The hosts that hold a lease.
    pub leases: &'a BTreeMap<Text, FencingToken>,
    /// Whether this host has a complete copy. It has none after it lost its disk.
    pub has_copy: bool,
    /// Whether this host is shutting down, and therefore starts nothing.
    pub is_draining: bool,
    /// The health of each standby, if this host leads the part.
    pub standbys: &'a BTreeMap<Text, StandbyHealth>,
}

/// What a host does next with a part.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a step is used at once, and programs match on its assignment")]
pub enum OwnershipStep {
    /// Nothing, until the facts or the assignment change.
    Wait,
    /// Replace the assignment, unless it has changed.
    Write(Assignment),
    /// Lead this epoch: stream to the standbys, and start the nodes when the awaited ones have caught up.
    Lead(u64),
    /// Cancel the nodes, and release no further checkpoint.
    Resign,
    /// Delete the local copy.
    Discard,
    /// This host owns the part, and neither it nor a standby has the state.
    StateLost,
}

/// The decisions of one process about one part.
#[derive(Clone, Debug)]
pub struct OwnershipMachine {
    host: Text,
    /// The last epoch that this process has led. An epoch has one writer, so it is never led twice.
    last_epoch: u64,
    is_leading: bool,
    awaited: BTreeSet<Text>,
    /// The revision that the last write replaces. Until the assignment has a later one, that write may still apply.
    unsettled: Option<u64>,
}

impl OwnershipMachine {
    /// Creates the machine of a process that has just started on `host`.
    #[must_use]
    pub fn new(host: Text) -> Self {
        Self { host, last_epoch: 0, is_leading: false, awaited: BTreeSet::new(), unsettled: None }
    }

    /// Returns the standbys without which the owner must not release a checkpoint. It includes every standby that is in
    /// sync, or that a write in flight may put in sync. Apply it after each [`decide`](Self::decide).
    #[must_use]
    pub fn awaited(&self) -> &BTreeSet<Text> {
        &self.awaited
    }

    /// Records that this host has ended its epoch by itself: to restart the part, or to hand it over.
    pub fn resign(&mut self) {
        self.is_leading = false;
        self.awaited.clear();
    }

    /// Returns the next step for the assignment at `revision`. Revisions must not decrease between calls.
    pub fn decide(
        &mut self,
        assignment: &Assignment,
        revision: u64,
        facts: &LocalFacts<'_>,
    ) -> OwnershipStep {
        self.unsettled = self.unsettled.filter(|unsettled| *unsettled == revision);
        let step =
            if self.is_leading { self.as_owner(assignment, facts) } else { self.as_copy(assignment, facts) };
        match &step {
            OwnershipStep::Write(_) => self.unsettled = Some(revision),
            OwnershipStep::Lead(epoch) => {
                self.last_epoch = *epoch;
                self.is_leading = true;
                self.awaited = assignment.in_sync().cloned().collect();
            }
            OwnershipStep::Resign => self.resign(),
            OwnershipStep::Wait | OwnershipStep::Discard | OwnershipStep::StateLost => {}
        }
        step
    }

    fn as_owner(&mut self, assignment: &Assignment, facts: &LocalFacts<'_>) -> OwnershipStep {
        let health = |host: &Text| facts.standbys.get(host).copied().unwrap_or_default();
        let is_replaced = assignment.owner != self.host || assignment.epoch != self.last_epoch;
        // Resigning loses the items in memory, and a renewal may merely be late. Only a standby that is in sync can take
        // over, and it stops following this host first.
        let is_following = |host| matches!(health(host), StandbyHealth::Close | StandbyHealth::Current);
        let may_be_replaced = facts.lease.is_none() && !assignment.in_sync().all(is_following);
        if is_replaced || may_be_replaced || !facts.has_copy {
            return OwnershipStep::Resign;
        }
        let mut next = assignment.clone();
        let mut awaited = BTreeSet::new();
        for (host, state) in &mut next.standbys {
            let is_lazy = assignment.target.as_ref().is_some_and(|to| to.host == *host && !to.is_synchronous);
            let health = if facts.leases.contains_key(host) { health(host) } else { StandbyHealth::Failed };
            let is_close = matches!(health, StandbyHealth::Close | StandbyHealth::Current);
            // Without a lease the write below would fail, and the part would stall with it.
            let may_join = is_close && !is_lazy && facts.lease.is_some();
            if *state == CopyState::InSync || may_join {
                awaited.insert(host.clone());
            }
            *state = match health {
                StandbyHealth::Failed => CopyState::Failed,
                StandbyHealth::Current if may_join && self.awaited.contains(host) => CopyState::InSync,
                _ => *state,
            };
        }
        let must_settle = self.unsettled.is_some() && !awaited.is_superset(&self.awaited);
        if self.unsettled.is_some() {
            awaited.append(&mut self.awaited);
        }
        self.awaited = awaited;
        if next != *assignment || must_settle { OwnershipStep::Write(next) } else { OwnershipStep::Wait }
    }

    fn as_copy(&self, assignment: &Assignment, facts: &LocalFacts<'_>) -> OwnershipStep {
        if !assignment.involves(&self.host) {
            return OwnershipStep::Discard;
        }
        let Some(lease) = facts.lease.filter(|_| !facts.is_draining) else { return OwnershipStep::Wait };
        let claim = || {
            let mut next = assignment.next_epoch(&self.host, Some(lease), CopyState::Failed);
            // Waiting for them would delay the start.
            for (_, state) in next.standbys.iter_mut().filter(|(host, _)| !facts.leases.contains_key(*host)) {
                *state = CopyState::Failed;
            }
            OwnershipStep::Write(next)
        };
        if assignment.owner != self.host {
            let is_in_sync = assignment.standbys.get(&self.host) == Some(&CopyState::InSync);
            let may_take_over = is_in_sync && facts.has_copy && !facts.leases.contains_key(&assignment.owner);
            return if may_take_over { claim() } else { OwnershipStep::Wait };
        }
        if !facts.has_copy {
            let heir = assignment.in_sync().max_by_key(|host| facts.leases.contains_key(*host));
            return heir.map_or(OwnershipStep::StateLost, |heir| {
                let lease = facts.leases.get(heir).copied();
                OwnershipStep::Write(assignment.next_epoch(heir, lease, CopyState::Joining))
            });
        }
        if assignment.lease == Some(lease) && assignment.epoch > self.last_epoch {
            OwnershipStep::Lead(assignment.epoch)
        } else {
            claim()
        }
    }
}
