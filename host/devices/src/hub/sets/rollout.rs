//! The decisions of a [`DeviceRollout`]: which devices get a version next, and when it stops.
//!
//! Each device stages, judges and undoes a version itself, with the rollouts of any host. Unlike hosts, devices may be
//! away for weeks, so this only counts the verdicts of those that are online. The others follow when they return.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, ErrorKind, Result, Retry, Text, artifact::ArtifactHash, exec::Timestamp};
use kailash_edge::desired::{RolloutOptions, RolloutState};
use serde::{Deserialize, Serialize};

use super::RolloutDevice;
use crate::{
    selector::DeviceSelector,
    uplink::{SetAssignment, SetPhase, SetReport},
};

const UNDONE: &str = "undone on request";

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
    /// Whether the rollout of `previous` has halted halfway. It then neither spreads nor leaves a device.
    is_previous_partial: bool,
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
}

impl DeviceRollout {
    /// Starts the rollout that follows `last`. With the same candidate, the devices that have failed try again.
    pub(super) fn after(
        last: Option<Self>,
        candidate: AssignedVersion,
        options: RolloutOptions,
        now: Timestamp,
    ) -> Result<Self> {
        match last {
            Some(mut last) if last.candidate == candidate && last.state != RolloutState::RolledBack => {
                last.options = options;
                last.resume(now).map(|()| last)
            }
            Some(last) if !last.state.has_ended() && !last.admitted.is_empty() => {
                let message = format!("the version {} is being rolled out", last.candidate.version);
                Err(conflict("rollout.in_progress", message).with_hint("wait for its end, or undo it"))
            }
            _ => Ok(Self {
                previous: last.as_ref().and_then(Self::stable).cloned(),
                is_previous_partial: last.as_ref().is_some_and(|last| {
                    last.is_partial() || last.state != RolloutState::Completed && last.is_previous_partial
                }),
                undone_before: last
                    .as_ref()
                    .and_then(Self::undone)
                    .filter(|undone| **undone != candidate.version)
                    .cloned(),
                candidate,
                options,
                state: RolloutState::InProgress,
                reason: None,
                attempt: now.unix_millis().max(last.map_or(0, |last| last.attempt + 1)),
                admitted: BTreeSet::new(),
                admitted_at: now,
                has_passed_canaries: false,
            }),
        }
    }

    /// Returns the last version whose rollout has ended after its canaries, and was not undone.
    pub(super) fn stable(&self) -> Option<&AssignedVersion> {
        let is_stable = self.state == RolloutState::Completed || self.is_partial();
        if is_stable { Some(&self.candidate) } else { self.previous.as_ref() }
    }

    fn is_partial(&self) -> bool {
        self.state == RolloutState::Failed && self.has_passed_canaries
    }

    fn undone(&self) -> Option<&Text> {
        (self.state == RolloutState::RolledBack).then_some(&self.candidate.version)
    }

    pub(super) fn has_started_before(&self, time: Timestamp) -> bool {
        self.attempt < time.unix_millis()
    }

    fn versions(&self) -> impl Iterator<Item = &AssignedVersion> {
        self.previous.iter().chain([&self.candidate])
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state.has_ended()
    }

    /// Returns the version that a device should run now. Without one, it keeps what it runs.
    pub(super) fn version_for(&self, name: &Text, labels: &BTreeMap<Text, Text>) -> Option<&AssignedVersion> {
        let has_turn =
            self.state == RolloutState::Completed || self.undone().is_none() && self.admitted.contains(name);
        let version = if has_turn {
            Some(&self.candidate)
        } else {
            self.previous.as_ref().filter(|_| !self.is_previous_partial)
        };
        version.filter(|version| version.selector.matches(name, labels))
    }

    /// Returns `None` for a device that should not have the set.
    pub(in crate::hub) fn assignment(
        &self,
        name: &Text,
        labels: &BTreeMap<Text, Text>,
    ) -> Option<SetAssignment> {
        let version = self.version_for(name, labels).map(|assigned| assigned.version.clone());
        let is_selected = self.versions().any(|version| version.selector.matches(name, labels));
        let is_involved = version.is_some() || is_selected && self.state != RolloutState::Completed;
        let undone = self.undone().or(self.undone_before.as_ref());
        // A rollout that has only changed the selector leaves the version on its former devices.
        let stays = |undone: &Text| {
            self.previous.as_ref().is_some_and(|previous| {
                previous.version == *undone && previous.selector.matches(name, labels)
            })
        };
        let undone = undone.filter(|undone| !stays(undone)).cloned();
        is_involved.then_some(SetAssignment { version, attempt: self.attempt, undone })
    }

    /// Takes the next decision. `devices` are in the order in which they take their turns.
    pub(super) fn step(&mut self, devices: &[RolloutDevice], now: Timestamp) {
        if self.has_ended() {
            return;
        }
        let version = self.candidate.version.clone();
        let targets =
            devices.iter().filter(|device| self.candidate.selector.matches(&device.name, &device.labels));
        let targets: Vec<_> = targets.collect();
        let (admitted, others): (Vec<&RolloutDevice>, Vec<_>) =
            targets.iter().partition(|device| self.admitted.contains(&device.name));
        let (passed, unfinished): (Vec<&RolloutDevice>, Vec<_>) =
            admitted.into_iter().partition(|device| device.runs(&version));
        if let Some(failure) =
            unfinished.iter().find_map(|device| self.failure(device).or(self.silence(device, now)))
        {
            let rolls_back = !self.has_passed_canaries && self.options.rollback_on_error();
            self.state = if rolls_back { RolloutState::RolledBack } else { RolloutState::Failed };
            self.reason = Some(failure);
            return;
        }
        if self.state == RolloutState::Paused
            || unfinished.iter().any(|device| device.is_present() || self.is_informed_canary(device))
        {
            return;
        }
        if !self.has_passed_canaries {
            // A canary that went away before it had learnt of the version makes room for another.
            self.admitted = passed.iter().map(|device| device.name.clone()).collect();
            self.has_passed_canaries = !passed.is_empty();
        }
        let waiting =
            Vec::from_iter(others.iter().filter(|device| device.is_present() && !device.runs(&version)));
        if !waiting.is_empty() {
            let batch = self.options.batch_size(waiting.len(), !self.has_passed_canaries).get();
            self.admitted.extend(waiting.iter().take(batch).map(|device| device.name.clone()));
            self.admitted_at = now;
        } else if self.has_passed_canaries
            || targets.iter().any(|device| device.is_present() && device.runs(&version))
        {
            self.state = RolloutState::Completed;
            self.admitted.clear();
        }
    }

    fn failure(&self, device: &RolloutDevice) -> Option<Text> {
        let RolloutDevice { name, labels, report, .. } = device;
        let is_current =
            report.attempt == self.attempt && report.version == self.version_for(name, labels)?.version;
        (is_current && report.phase == SetPhase::Failed)
            .then(|| format!("device `{name}`: {}", report.detail.as_deref().unwrap_or_default()).into())
    }

    fn is_informed_canary(&self, device: &RolloutDevice) -> bool {
        !self.has_passed_canaries && device.takes_sets && device.last_contact >= Some(self.admitted_at)
    }

    /// The version may be what keeps a canary from reporting.
    fn silence(&self, device: &RolloutDevice, now: Timestamp) -> Option<Text> {
        let is_overdue =
            now.saturating_since(device.last_contact?) > self.options.observation() + self.options.deadline();
        (self.is_informed_canary(device) && !device.is_online && is_overdue).then(|| {
            format!("device `{}`: it has fallen silent since it got the version", device.name).into()
        })
    }

    /// Returns whether `device` has done what the rollout asks of it now.
    #[must_use]
    pub fn is_ready(&self, device: &RolloutDevice) -> bool {
        let SetReport { serving, phase, .. } = &device.report;
        match self.assignment(&device.name, &device.labels) {
            Some(SetAssignment { version: Some(version), .. }) => device.runs(&version),
            Some(SetAssignment { undone, .. }) => {
                undone.is_none() || *serving != undone && *phase != SetPhase::Applying
            }
            None => serving.is_none(),
        }
    }

    /// Returns why `device` is away, has failed or waits. What it has said of an earlier attempt no longer holds.
    #[must_use]
    pub fn remark(&self, device: &RolloutDevice) -> Option<Text> {
        let is_informed = device.report.attempt == self.attempt;
        let uninformed = || (!self.is_ready(device)).then(|| "it has yet to sync".into());
        device
            .absence()
            .map(Text::from)
            .or_else(|| if is_informed { device.report.detail.clone() } else { uninformed() })
    }

    /// Returns the state and the reason that users see, which also cover what devices do after the last decision.
    #[must_use]
    pub fn outcome(&self, devices: &[RolloutDevice]) -> (RolloutState, Option<Text>) {
        let failure = devices.iter().find_map(|device| self.failure(device));
        let is_behind = devices.iter().any(|device| device.is_present() && !self.is_ready(device));
        let state = match self.state {
            RolloutState::Completed | RolloutState::RolledBack if failure.is_some() => {
                let mut causes = Vec::from_iter(self.reason.iter().chain(&failure).map(Text::as_str));
                causes.dedup();
                return (RolloutState::Failed, Some(causes.join("; ").into()));
            }
            RolloutState::Completed if is_behind => RolloutState::InProgress,
            RolloutState::RolledBack if is_behind => RolloutState::RollingBack,
            RolloutState::InProgress if self.admitted.is_empty() => RolloutState::Pending,
            state => state,
        };
        (state, self.reason.clone())
    }

    /// Returns the state, if a failure has led to it.
    #[must_use]
    pub fn fault(&self, devices: &[RolloutDevice]) -> Option<RolloutState> {
        let (state, reason) = self.outcome(devices);
        (state.has_ended() && reason.is_some_and(|reason| reason != UNDONE)).then_some(state)
    }

    /// Admits no further device.
    ///
    /// # Errors
    /// Code `rollout.state` after the end.
    pub fn pause(&mut self) -> Result<()> {
        if self.has_ended() {
            return Err(conflict("rollout.state", "the rollout has ended".into()));
        }
        self.state = RolloutState::Paused;
        Ok(())
    }

    /// Continues, and lets the devices that have failed try again.
    ///
    /// # Errors
    /// Code `rollout.state` after an undo.
    pub fn resume(&mut self, now: Timestamp) -> Result<()> {
        if self.state == RolloutState::RolledBack {
            return Err(conflict("rollout.state", "the rollout was taken back".into())
                .with_hint("apply the folder again"));
        }
        if self.has_ended() {
            self.attempt = now.unix_millis().max(self.attempt + 1);
            self.admitted_at = now;
        }
        if self.state != RolloutState::Completed {
            self.state = RolloutState::InProgress;
        }
        self.reason = None;
        Ok(())
    }

    /// Returns all devices to the previous version.
    ///
    /// # Errors
    /// Code `rollout.no_previous` for a first version that has completed.
    pub fn undo(&mut self) -> Result<()> {
        if self.state == RolloutState::Completed && self.previous.is_none() {
            let message =
                format!("`{}` is the first version, so there is none to return to", self.candidate.version);
            return Err(
                conflict("rollout.no_previous", message).with_hint("remove the rollout to stop serving it")
            );
        }
        self.state = RolloutState::RolledBack;
        self.reason.get_or_insert(UNDONE.into());
        Ok(())
    }
}

pub(super) fn conflict(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Conflict, code, message).with_retry(Retry::Never)
}
