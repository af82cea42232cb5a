//! Rolling changes: decides which members of a group get a new version next.
//!
//! ```text
//! progressing ── every member runs the version ──> done
//!   ^   │ an updated member fails or misses the deadline
//!   │   v
//!   └─ halted      until that member recovers, or the rollout is undone or replaced
//! ```
//! The progress is in the members' records, not in the [`Rollout`], so any process can continue it after a crash.

use std::{collections::BTreeMap, num::NonZeroUsize, time::Duration};

use kailash_core::Text;
use serde::{Deserialize, Serialize};

/// How a rollout replaces the old version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RolloutStrategy {
    /// Updates members in place, a few at a time.
    Rolling {
        /// A serving member is updated only while fewer members than this are unavailable.
        max_unavailable: NonZeroUsize,
    },
}

impl Default for RolloutStrategy {
    fn default() -> Self {
        Self::Rolling { max_unavailable: NonZeroUsize::MIN }
    }
}

/// The health that a member reports for the version that it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberHealth {
    /// The member serves.
    Healthy,
    /// The member should serve and does not, for example because it is starting or unreachable.
    Unready,
    /// The member has failed.
    Failed,
    /// The member is not meant to serve now. It gets the version, and the rollout does not wait for it.
    Idle,
}

/// One of the things that a rollout updates, such as a device or a part of a flow.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RolloutMember<V = Text> {
    /// The [version in its record](super::DesiredRecord::version).
    pub desired: V,
    /// The version that it reports, if it runs one.
    pub observed: Option<V>,
    /// Its health.
    pub health: MemberHealth,
    /// For how long it has been unavailable with the desired version.
    pub waited: Duration,
}

impl<V: PartialEq> RolloutMember<V> {
    /// Creates a member that has not waited yet.
    pub fn new(desired: V, observed: Option<V>, health: MemberHealth) -> Self {
        Self { desired, observed, health, waited: Duration::ZERO }
    }

    /// Returns whether the member should serve its desired version and does not.
    pub fn is_unavailable(&self) -> bool {
        match self.health {
            MemberHealth::Idle => false,
            MemberHealth::Healthy => !self.runs_desired(),
            MemberHealth::Unready | MemberHealth::Failed => true,
        }
    }

    fn runs_desired(&self) -> bool {
        self.observed.as_ref() == Some(&self.desired)
    }
}

/// What a rollout does next. `K` identifies a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RolloutStep<K> {
    /// Write the version into the records of these members. The list is not empty.
    Update(Vec<K>),
    /// Wait for these unavailable members.
    Wait(Vec<K>),
    /// Nothing, until the rollout is resumed.
    Paused,
    /// Nothing, because these updated members have failed or missed the deadline.
    Halted(Vec<K>),
    /// Every member has the version, and serves it unless it is idle.
    Done,
}

/// The change of a group of members to one version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rollout<V = Text> {
    /// The version that all members should get.
    pub version: V,
    /// The version that [`undo`](Self::undo) returns to.
    pub previous: Option<V>,
    /// The strategy.
    pub strategy: RolloutStrategy,
    /// How long an updated member may stay unavailable before the rollout halts. The default is 10 minutes.
    pub deadline: Duration,
    /// Whether a user has paused the rollout.
    pub is_paused: bool,
    /// Whether the rollout returns to a version that has worked. It then repairs members instead of halting.
    pub is_undo: bool,
}

impl<V: Clone + PartialEq> Rollout<V> {
    /// Creates a rollout from `previous` to `version` that updates one member at a time.
    pub fn new(version: V, previous: Option<V>) -> Self {
        let strategy = RolloutStrategy::default();
        let deadline = Duration::from_secs(600);
        Self { version, previous, strategy, deadline, is_paused: false, is_undo: false }
    }

    /// Returns the next step. Members are updated in the order of their keys, so a repeated call with outdated members
    /// names the same ones again.
    pub fn step<K: Clone>(&self, members: &BTreeMap<K, RolloutMember<V>>) -> RolloutStep<K> {
        let select = |is_selected: &dyn Fn(&RolloutMember<V>) -> bool| -> Vec<K> {
            members.iter().filter(|(_, member)| is_selected(member)).map(|(key, _)| key.clone()).collect()
        };
        if self.is_done(members) {
            return RolloutStep::Done;
        }
        if self.is_paused {
            return RolloutStep::Paused;
        }
        let failed = select(&|member| self.has_failed(member));
        if !failed.is_empty() && !self.is_undo {
            return RolloutStep::Halted(failed);
        }
        let RolloutStrategy::Rolling { max_unavailable } = self.strategy;
        let unavailable = select(&RolloutMember::is_unavailable);
        let mut budget = max_unavailable.get().saturating_sub(unavailable.len());
        // Updating a member that does not serve costs nothing, but it must not spread a version that is still unproven.
        let unproven = members.values().filter(|member| self.is_unproven(member)).count();
        let may_spread = self.is_undo || unproven < max_unavailable.get();
        let mut next = Vec::new();
        for (key, member) in members.iter().filter(|(_, member)| member.desired != self.version) {
            let is_serving = member.health != MemberHealth::Idle && !member.is_unavailable();
            if is_serving && budget > 0 {
                budget -= 1;
                next.push(key.clone());
            } else if !is_serving && may_spread {
                next.push(key.clone());
            }
        }
        if next.is_empty() { RolloutStep::Wait(unavailable) } else { RolloutStep::Update(next) }
    }

    /// Stops further updates. Members that are already updated keep the version.
    pub fn pause(&mut self) {
        self.is_paused = true;
    }

    /// Continues after a pause.
    pub fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Returns the rollout back to the previous version, or `None` if there is none. An undo has no previous version,
    /// so a repeated request cannot bring the bad one back.
    #[must_use]
    pub fn undo(&self) -> Option<Self> {
        let version = self.previous.clone()?;
        Some(Self { version, previous: None, is_paused: false, is_undo: true, ..*self })
    }

    /// Returns the rollout of a newer `version`. Its undo skips the version of this rollout if that is not done.
    #[must_use]
    pub fn replace<K>(&self, version: V, members: &BTreeMap<K, RolloutMember<V>>) -> Self {
        if version == self.version {
            return self.clone();
        }
        let has_worked = self.is_undo || self.is_done(members);
        let previous = if has_worked { Some(self.version.clone()) } else { self.previous.clone() };
        Self { version, previous, is_paused: false, is_undo: false, ..*self }
    }

    fn is_done<K>(&self, members: &BTreeMap<K, RolloutMember<V>>) -> bool {
        members.values().all(|member| member.desired == self.version && !member.is_unavailable())
    }

    fn is_unproven(&self, member: &RolloutMember<V>) -> bool {
        member.desired == self.version && member.is_unavailable()
    }

    fn has_failed(&self, member: &RolloutMember<V>) -> bool {
        // A failure that names another version was reported before the update.
        let is_current = member.observed.is_none() || member.runs_desired();
        let is_failed = member.health == MemberHealth::Failed && is_current;
        self.is_unproven(member) && (is_failed || member.waited >= self.deadline)
    }
}
