//! What users see of a [`DeviceRollout`], which also covers what devices do after its last decision.

use kailash_core::Text;
use kailash_edge::desired::{RolloutState, UNDONE_ON_REQUEST};

use super::{DeviceRollout, RolloutDevice};
use crate::uplink::{SetAssignment, SetPhase, SetReport};

impl DeviceRollout {
    /// Returns why `device` has given up the version that it should run now, if it has.
    pub(super) fn failure(&self, device: &RolloutDevice) -> Option<Text> {
        let RolloutDevice { name, labels, report, .. } = device;
        let assigned = self.version_for(name, labels)?;
        let is_current = report.attempt == self.attempt_of(name) && report.version == assigned.version;
        if !is_current || report.phase != SetPhase::Failed {
            return None;
        }
        Some(format!("device `{name}`: {}", report.detail.as_deref().unwrap_or_default()).into())
    }

    /// Returns whether `device` has done what the rollout asks of it now.
    #[must_use]
    pub fn is_ready(&self, device: &RolloutDevice) -> bool {
        let SetReport { serving, phase, .. } = &device.report;
        match self.assignment(&device.name, &device.labels) {
            Some(_) if self.skipped.contains(&device.name) => false,
            Some(SetAssignment { version: Some(version), .. }) => device.runs(&version),
            Some(SetAssignment { undone, .. }) => {
                undone.is_none() || *serving != undone && *phase != SetPhase::Applying
            }
            None => serving.is_none(),
        }
    }

    /// Returns why `device` is away, is sick, has failed or waits. What it has said of an earlier attempt no longer holds.
    #[must_use]
    pub fn remark(&self, device: &RolloutDevice) -> Option<Text> {
        if self.skipped.contains(&device.name) {
            Some("skipped until `kailash rollout retry`".into())
        } else if let Some(absence) = device.absence() {
            Some(absence.into())
        } else if device.sickness.is_some() && self.is_ready(device) {
            device.sickness.clone()
        } else if device.report.attempt == self.attempt_of(&device.name) {
            device.report.detail.clone()
        } else if self.is_ready(device) {
            None
        } else {
            Some("it has yet to sync".into())
        }
    }

    /// Returns the state and its reason.
    #[must_use]
    pub fn outcome(&self, devices: &[RolloutDevice]) -> (RolloutState, Option<Text>) {
        if let Some(canary) = self.silent_canary() {
            let reason = format!(
                "device `{canary}`: it has fallen silent since it got the version; \
                 the rollout continues when it has been back for one observation"
            );
            return (RolloutState::Paused, Some(reason.into()));
        }

        let mut failure = None;
        let mut is_behind = false;
        for device in devices.iter().filter(|device| !self.skipped.contains(&device.name)) {
            match self.failure(device) {
                Some(cause) if self.has_touched(device) => failure = failure.or(Some(cause)),
                Some(_) => {}
                None => is_behind |= device.is_present() && !self.is_ready(device),
            }
        }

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

    /// A rollback at the canaries has not failed only because another device was broken before.
    fn has_touched(&self, device: &RolloutDevice) -> bool {
        self.has_passed_canaries || self.admitted.is_empty() || self.admitted.contains(&device.name)
    }

    /// Returns the state, if a failure or a silent canary has led to it.
    #[must_use]
    pub fn fault(&self, devices: &[RolloutDevice]) -> Option<RolloutState> {
        let (state, reason) = self.outcome(devices);
        let has_stopped = state.has_ended() || state == RolloutState::Paused;
        if has_stopped && reason.is_some_and(|reason| reason != UNDONE_ON_REQUEST) {
            Some(state)
        } else {
            None
        }
    }
}
