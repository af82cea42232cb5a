//! [`DeviceRollout`]: the record of a rollout, and what it assigns to each device.
//!
//! Each device stages, judges and undoes a version itself, with the rollouts of any host. Unlike hosts, devices may be
//! away for weeks, so this only counts the verdicts of those that are online. The others follow when they return.

mod outcome;
mod requests;
mod step;

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, ErrorKind, Result, Retry, Text, artifact::ArtifactHash, exec::Timestamp};
use kailash_edge::desired::{RolloutOptions, RolloutState};
use serde::{Deserialize, Serialize};

use super::RolloutDevice;
use crate::{selector::DeviceSelector, uplink::SetAssignment};

/// A version with its devices, so that an undo restores both.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AssignedVersion {
    /// The start of the hash of its content.
    pub version: Text,
    /// Its devices.
    pub selector: DeviceSelector,
    /// The artifacts that these devices may fetch.
    pub artifacts: BTreeSet<ArtifactHash>,
}

/// The latest rollout of a set to devices. Field names are stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeviceRollout {
    /// The new version.
    pub candidate: AssignedVersion,
    /// The version that was stable before it.
    pub previous: Option<AssignedVersion>,
    /// Whether the rollout of `previous` has halted halfway. The devices in its queue then keep what they have.
    is_previous_partial: bool,
    /// The `queue` of that rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    previous_queue: Option<BTreeSet<Text>>,
    /// The version that was undone just before this rollout, which some devices have yet to learn.
    undone_before: Option<Text>,
    /// The strategy and the gates.
    pub options: RolloutOptions,
    state: RolloutState,
    reason: Option<Text>,
    /// Derived from the time, because a counter would repeat itself after a restore.
    attempt: i64,
    /// The devices that get the candidate before the completion.
    admitted: BTreeSet<Text>,
    /// When the last of them were admitted.
    admitted_at: Timestamp,
    has_passed_canaries: bool,
    /// After the canaries, the devices that wait for their turn. A new device does not wait. `None` means that all do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    queue: Option<BTreeSet<Text>>,
    /// The canaries that have got the candidate and then fallen silent.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    silent_canaries: BTreeSet<Text>,
    /// The canaries that have passed with too few calls, until some device has proven the candidate.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    unproven_canaries: BTreeSet<Text>,
    /// The devices that an operator has left out.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    skipped: BTreeSet<Text>,
    /// The attempt of each device that an operator has asked to try again.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    retries: BTreeMap<Text, i64>,
}

impl DeviceRollout {
    /// Starts the rollout that follows `last`. With the same candidate, the devices that have failed try again.
    ///
    /// # Errors
    /// Code `rollout.in_progress`.
    pub fn after(
        last: Option<Self>,
        candidate: AssignedVersion,
        options: RolloutOptions,
        now: Timestamp,
    ) -> Result<Self> {
        let Some(mut last) = last else { return Ok(Self::first(candidate, options, now)) };
        // Its canary may never return, so the next rollout takes its place, and chooses another.
        if last.silent_canary().is_some() {
            last.undo()?;
        }

        if last.candidate == candidate && last.state != RolloutState::RolledBack {
            last.options = options;
            last.resume(now)?;
            return Ok(last);
        }
        if !last.has_ended() && !last.admitted.is_empty() {
            let message = format!("the version {} is being rolled out", last.candidate.version);
            return Err(conflict("rollout.in_progress", message).with_hint("wait for its end, or undo it"));
        }

        let mut next = Self::first(candidate, options, now);
        next.previous = last.stable().cloned();
        let undone = last.undone().or(last.undone_before.as_ref());
        next.undone_before = undone.filter(|undone| **undone != next.candidate.version).cloned();
        next.attempt = last.next_attempt(now);
        if last.is_partial() {
            next.is_previous_partial = true;
            next.previous_queue = last.queue;
        } else if last.state != RolloutState::Completed {
            next.is_previous_partial = last.is_previous_partial;
            next.previous_queue = last.previous_queue;
        }
        next.skipped = last.skipped;
        Ok(next)
    }

    fn first(candidate: AssignedVersion, options: RolloutOptions, now: Timestamp) -> Self {
        Self {
            candidate,
            previous: None,
            is_previous_partial: false,
            previous_queue: None,
            undone_before: None,
            options,
            state: RolloutState::InProgress,
            reason: None,
            attempt: now.unix_millis(),
            admitted: BTreeSet::new(),
            admitted_at: now,
            has_passed_canaries: false,
            queue: None,
            silent_canaries: BTreeSet::new(),
            unproven_canaries: BTreeSet::new(),
            skipped: BTreeSet::new(),
            retries: BTreeMap::new(),
        }
    }

    /// Returns the last version whose rollout has ended after its canaries, and was not undone.
    #[must_use]
    pub fn stable(&self) -> Option<&AssignedVersion> {
        let is_stable = self.state == RolloutState::Completed || self.is_partial();
        if is_stable { Some(&self.candidate) } else { self.previous.as_ref() }
    }

    fn is_partial(&self) -> bool {
        self.state == RolloutState::Failed && self.has_passed_canaries
    }

    fn undone(&self) -> Option<&Text> {
        (self.state == RolloutState::RolledBack).then_some(&self.candidate.version)
    }

    /// Returns a canary whose silence holds up the rollout.
    fn silent_canary(&self) -> Option<&Text> {
        if self.has_ended() { None } else { self.silent_canaries.first() }
    }

    pub(super) fn admitted_at(&self) -> Timestamp {
        self.admitted_at
    }

    pub(super) fn attempt_of(&self, name: &Text) -> i64 {
        self.retries.get(name).copied().unwrap_or(self.attempt)
    }

    /// Returns a number that no device has had as its attempt.
    fn next_attempt(&self, now: Timestamp) -> i64 {
        let last = self.retries.values().copied().fold(self.attempt, i64::max);
        now.unix_millis().max(last + 1)
    }

    fn versions(&self) -> impl Iterator<Item = &AssignedVersion> {
        self.previous.iter().chain([&self.candidate])
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state.has_ended()
    }

    /// Returns whether a [step](Self::step) may still change it.
    pub(super) fn needs_steps(&self) -> bool {
        !self.has_ended() || self.state == RolloutState::Completed && !self.unproven_canaries.is_empty()
    }

    /// Returns whether the device `name` may have the candidate by now.
    pub(super) fn has_turn(&self, name: &Text) -> bool {
        match self.state {
            RolloutState::Completed => true,
            RolloutState::RolledBack => false,
            _ => self.admitted.contains(name) || !waits_in(self.queue.as_ref(), name),
        }
    }

    /// Returns the version that a device should run now. Without one, it keeps what it runs.
    pub(super) fn version_for(&self, name: &Text, labels: &BTreeMap<Text, Text>) -> Option<&AssignedVersion> {
        if self.skipped.contains(name) {
            return None;
        }
        if self.has_turn(name) && self.candidate.selector.matches(name, labels) {
            return Some(&self.candidate);
        }

        let is_withheld = self.is_previous_partial && waits_in(self.previous_queue.as_ref(), name);
        if is_withheld || self.state == RolloutState::Completed {
            return None;
        }
        self.previous.as_ref().filter(|previous| previous.selector.matches(name, labels))
    }

    /// Returns whether a device that changes from its `stable` version to `version` takes another way than the canaries.
    pub(super) fn is_catching_up(&self, stable: Option<&Text>, version: &Text) -> bool {
        let previous = self.previous.as_ref().map(|previous| &previous.version);
        *version != self.candidate.version || stable != previous
    }

    /// Returns whether the assigned `version` has yet to pass on any device.
    pub(super) fn is_at_canaries(&self, version: &Text) -> bool {
        !self.has_passed_canaries && self.stable().is_none_or(|stable| stable.version != *version)
    }

    /// Returns `None` for a device that should not have the set.
    #[must_use]
    pub fn assignment(&self, name: &Text, labels: &BTreeMap<Text, Text>) -> Option<SetAssignment> {
        let version = self.version_for(name, labels).map(|assigned| assigned.version.clone());
        let is_selected = if self.state == RolloutState::Completed {
            self.candidate.selector.matches(name, labels)
        } else {
            self.versions().any(|version| version.selector.matches(name, labels))
        };
        if !is_selected {
            return None;
        }

        let undone = self.undone().or(self.undone_before.as_ref());
        // A rollout that has only changed the selector leaves the version on its former devices.
        let stays = |undone: &Text| {
            self.previous.as_ref().is_some_and(|previous| {
                previous.version == *undone && previous.selector.matches(name, labels)
            })
        };
        let undone = undone.filter(|undone| !stays(undone)).cloned();
        Some(SetAssignment { version, attempt: self.attempt_of(name), undone })
    }
}

fn waits_in(queue: Option<&BTreeSet<Text>>, name: &Text) -> bool {
    queue.is_none_or(|queue| queue.contains(name))
}

pub(super) fn conflict(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Conflict, code, message).with_retry(Retry::Never)
}
