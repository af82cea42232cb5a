//! What a device has of a set, and what it must do to run a version. The set's own rollout holds all of that state.

use kailash_core::Text;
use kailash_host_devices::uplink::{SetAssignment, SetReport};
use kailash_host_fleet::rollouts::{RolloutState, RolloutStatus};

use crate::sets::content::HubMark;

/// The latest rollout of a set that a hub has assigned.
pub(super) struct AssignedSet {
    pub(super) candidate: HubMark,
    pub(super) previous: Option<HubMark>,
    pub(super) status: RolloutStatus,
}

/// What stands between a device and a version.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    Nothing,
    Wait,
    Install,
    Undo,
    /// Only another attempt can help.
    GiveUp(Text),
}

impl AssignedSet {
    /// Returns the version that has last passed the gates, and was not undone.
    pub(super) fn stable(&self) -> Option<&HubMark> {
        if self.status.state == RolloutState::Completed {
            Some(&self.candidate)
        } else {
            self.previous.as_ref()
        }
    }

    /// Returns the assigned version, or else the one that the device keeps. Without either, it removes the set.
    pub(super) fn wanted<'s>(&'s self, assignment: &'s SetAssignment) -> Option<&'s Text> {
        let has_failed = self.previous.is_some()
            && matches!(self.status.state, RolloutState::RollingBack | RolloutState::RolledBack);
        let marks = (!has_failed).then_some(&self.candidate).into_iter().chain(&self.previous);
        let kept =
            marks.map(|mark| &mark.version).find(|version| assignment.undone.as_ref() != Some(*version));
        assignment.version.as_ref().or(kept)
    }

    pub(super) fn next_step(&self, version: &Text, assignment: &SetAssignment) -> NextStep {
        let RolloutStatus { state, reason, hosts, .. } = &self.status;
        let is_candidate = self.candidate.version == *version;
        let is_previous = self.previous.as_ref().is_some_and(|previous| previous.version == *version);
        let is_undone = assignment.undone.as_ref() == Some(&self.candidate.version);
        let has_tried = self.candidate.attempt == assignment.attempt || assignment.version.is_none();
        let reason = reason.as_deref().map(without_host);
        let give_up = || NextStep::GiveUp(reason.unwrap_or_default().into());
        // After a restart, a version may no longer start, for example under a stricter policy.
        let served = || match hosts.iter().find(|host| !host.ready) {
            Some(host) if host.error.is_some() && !has_tried => NextStep::Install,
            Some(host) => host.error.clone().map_or(NextStep::Wait, NextStep::GiveUp),
            None => NextStep::Nothing,
        };
        match state {
            RolloutState::RollingBack => NextStep::Wait,
            _ if !state.has_ended() && is_candidate => NextStep::Wait,
            _ if !state.has_ended() => NextStep::Undo,
            RolloutState::Completed if is_candidate && reason.is_none() => served(),
            _ if is_candidate && has_tried => give_up(),
            RolloutState::RolledBack if is_previous => served(),
            RolloutState::Completed if is_previous && is_undone => NextStep::Undo,
            RolloutState::Failed if is_previous && is_undone => give_up(),
            _ => NextStep::Install,
        }
    }

    /// Returns what runs, and its calls.
    pub(super) fn observation(&self) -> SetReport {
        let host = self.status.hosts.first().cloned().unwrap_or_default();
        SetReport {
            serving: host.serving,
            calls: host.calls,
            errors: host.errors,
            unproven: self.status.unproven,
            ..SetReport::default()
        }
    }
}

/// The hub names the device, and its id as a host would only confuse.
fn without_host(reason: &str) -> &str {
    reason.strip_prefix("host `").and_then(|rest| rest.split_once("`: ")).map_or(reason, |(_, cause)| cause)
}
