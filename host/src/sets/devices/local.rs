//! What a device has of a set, and what it must do to run a version. The set's own rollout holds all of that state.

use std::collections::BTreeSet;

use kailash_core::Text;
use kailash_edge::desired::UNDONE_ON_REQUEST;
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    Nothing,
    Wait,
    Install,
    /// The version runs, but one of its files is missing or has changed.
    RestoreFiles,
    Undo,
    /// Only another attempt can help.
    GiveUp(Text),
}

impl NextStep {
    /// Returns the version that a device with `local` should run, and its next step towards that.
    pub(super) fn towards<'s>(
        assignment: &'s SetAssignment,
        local: Option<&'s AssignedSet>,
    ) -> (Option<&'s Text>, Self) {
        let version = match local {
            Some(local) => local.wanted(assignment),
            None => assignment.version.as_ref(),
        };
        let step = match (version, local) {
            (None, _) => Self::Nothing,
            (Some(_), None) => Self::Install,
            (Some(version), Some(local)) => local.next_step(version, assignment),
        };
        (version, step)
    }

    /// Returns whether the set stays as it is until the hub asks for something else.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, Self::Nothing | Self::GiveUp(_))
    }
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

    /// Returns whether the candidate was undone without a verdict, because the hub wanted another version.
    fn was_withdrawn(&self) -> bool {
        self.status.reason.as_deref() == Some(UNDONE_ON_REQUEST)
    }

    /// Returns the groups of files that the device may still serve without another download.
    pub(super) fn needed_groups(&self) -> BTreeSet<Text> {
        let mut marks = Vec::from_iter(&self.previous);
        if self.status.state != RolloutState::RolledBack {
            marks.push(&self.candidate);
        }
        marks.into_iter().flat_map(|mark| mark.groups.clone()).collect()
    }

    /// Returns the assigned version, or else the one that the device keeps. Without either, it removes the set.
    pub(super) fn wanted<'s>(&'s self, assignment: &'s SetAssignment) -> Option<&'s Text> {
        // A failed first version stays on record, so that the device does not try it again.
        let is_taken_back = (self.previous.is_some() || self.was_withdrawn())
            && matches!(self.status.state, RolloutState::RollingBack | RolloutState::RolledBack);
        let marks = (!is_taken_back).then_some(&self.candidate).into_iter().chain(&self.previous);
        let kept =
            marks.map(|mark| &mark.version).find(|version| assignment.undone.as_ref() != Some(*version));
        assignment.version.as_ref().or(kept)
    }

    fn next_step(&self, version: &Text, assignment: &SetAssignment) -> NextStep {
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
            _ if is_candidate && has_tried && !self.was_withdrawn() => give_up(),
            RolloutState::RolledBack if is_previous => served(),
            RolloutState::Completed if is_previous && is_undone => NextStep::Undo,
            RolloutState::Failed if is_previous && has_tried => give_up(),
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
