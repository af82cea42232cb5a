//! The decisions of a [`DeviceRollout`]: which devices get a version next, and when it stops.

use kailash_core::exec::Timestamp;
use kailash_edge::desired::RolloutState;

use super::{DeviceRollout, RolloutDevice};
use crate::uplink::SetPhase;

/// One of this many devices may fail or lag without holding up the others. One always may.
const DEVICES_PER_TOLERATED_FAULT: usize = 10;

impl DeviceRollout {
    /// Takes the next decision. `devices` are ordered by name, and have passed a [`ContactWatch`].
    ///
    /// [`ContactWatch`]: crate::hub::sets::ContactWatch
    pub fn step(&mut self, devices: &[RolloutDevice], now: Timestamp) {
        if self.needs_steps() {
            self.follow_unproven_canaries(devices);
        }
        if self.has_ended() {
            return;
        }

        let targets = devices.iter().filter(|device| self.is_target(device));
        let (admitted, others): (Vec<_>, Vec<_>) = targets.partition(|device| self.has_turn(&device.name));

        self.follow_silent_canaries(&admitted);
        self.stop_after_failures(&admitted);
        if self.state != RolloutState::InProgress || self.waits_for(&admitted) {
            return;
        }

        if !self.has_passed_canaries {
            self.judge_canaries(&admitted, devices);
        }
        self.admit_next(others, now);
    }

    fn is_target(&self, device: &RolloutDevice) -> bool {
        self.candidate.selector.matches(&device.name, &device.labels) && !self.skipped.contains(&device.name)
    }

    /// A canary that has passed with too few calls judges the version later.
    /// If it then goes back to the previous version, so do all devices.
    fn follow_unproven_canaries(&mut self, devices: &[RolloutDevice]) {
        let targets = Vec::from_iter(devices.iter().filter(|device| self.is_target(device)));
        self.unproven_canaries.retain(|name| targets.iter().any(|device| device.name == *name));
        if targets.iter().any(|device| self.has_passed(device) && !device.report.unproven) {
            self.unproven_canaries.clear();
        }

        for device in targets {
            if self.unproven_canaries.contains(&device.name)
                && !self.lacks_previous(device)
                && let Some(failure) = self.failure(device)
            {
                self.state = RolloutState::RolledBack;
                self.reason = Some(failure);
                return;
            }
        }
    }

    /// The version may be what keeps a canary from reporting. Only a whole observation in contact refutes that.
    fn follow_silent_canaries(&mut self, admitted: &[&RolloutDevice]) {
        let observation = self.options.observation();
        let is_silent = |device: &RolloutDevice| {
            if self.silent_canaries.contains(&device.name) {
                return !device.is_online || device.times.in_contact <= observation;
            }
            let is_overdue = device.times.silent > observation + self.options.deadline();
            self.is_informed_canary(device) && !self.has_passed(device) && !device.is_online && is_overdue
        };

        let silent = admitted.iter().filter(|device| is_silent(device));
        self.silent_canaries = silent.map(|device| device.name.clone()).collect();
    }

    /// A failed canary speaks against the version. After the canaries, only many failures do.
    fn stop_after_failures(&mut self, admitted: &[&RolloutDevice]) {
        let failures = Vec::from_iter(admitted.iter().filter_map(|device| self.failure(device)));
        let tolerated = if self.has_passed_canaries { tolerated_faults(admitted) } else { 0 };
        if failures.len() <= tolerated {
            return;
        }

        let rolls_back = !self.has_passed_canaries && self.options.rollback_on_error();
        self.state = if rolls_back { RolloutState::RolledBack } else { RolloutState::Failed };
        self.reason = failures.into_iter().next();
    }

    /// Returns whether the next devices must wait for a verdict of the `admitted` ones.
    fn waits_for(&self, admitted: &[&RolloutDevice]) -> bool {
        let mut faults = 0;
        for device in admitted.iter().filter(|device| !self.has_passed(device)) {
            if self.failure(device).is_some() || self.lags(device) {
                faults += 1;
            } else if device.is_present() || self.is_informed_canary(device) {
                return true;
            }
        }
        faults > tolerated_faults(admitted) || !self.silent_canaries.is_empty()
    }

    /// Returns whether `device` should have started the version by now, as when its download stalls.
    fn lags(&self, device: &RolloutDevice) -> bool {
        let allowed = device.online_window + self.options.observation() + self.options.deadline();
        let has_started = device.report.serving.as_ref() == Some(&self.candidate.version);
        device.is_present() && !has_started && device.times.admitted > allowed
    }

    fn judge_canaries(&mut self, canaries: &[&RolloutDevice], all: &[RolloutDevice]) {
        // A canary that went away before it had learnt of the version makes room for another.
        let remaining = canaries.iter().filter(|device| self.has_passed(device) || device.is_present());
        self.admitted = remaining.map(|device| device.name.clone()).collect();

        self.has_passed_canaries = canaries.iter().any(|device| self.has_passed(device));
        if self.has_passed_canaries {
            let known = all.iter().filter(|device| device.last_contact.is_some());
            let names = known.map(|device| device.name.clone());
            self.queue = Some(names.filter(|name| !self.admitted.contains(name)).collect());

            if self.previous.is_some() && self.options.rollback_on_error() {
                let unproven = canaries.iter().filter(|device| device.report.unproven);
                self.unproven_canaries = unproven.map(|device| device.name.clone()).collect();
            }
        }
    }

    /// Admits the next batch of the `others`, or completes the rollout if none of them is present.
    fn admit_next(&mut self, mut others: Vec<&RolloutDevice>, now: Timestamp) {
        others.retain(|device| device.is_present());
        let is_proven = self.has_passed_canaries || others.iter().any(|device| self.has_passed(device));
        others.retain(|device| !self.has_passed(device));

        if others.is_empty() {
            if is_proven {
                self.state = RolloutState::Completed;
                self.admitted.clear();
                self.queue = None;
            }
            return;
        }

        // As a canary, a device that is broken already would fail every version.
        others.sort_by_key(|device| self.lacks_previous(device));
        let batch = self.options.batch_size(others.len(), !self.has_passed_canaries).get();
        for device in others.into_iter().take(batch) {
            self.admitted.insert(device.name.clone());
            if let Some(queue) = &mut self.queue {
                queue.remove(&device.name);
            }
        }
        self.admitted_at = now;
    }

    fn lacks_previous(&self, device: &RolloutDevice) -> bool {
        let Some(previous) = &self.previous else { return false };
        let report = &device.report;
        let has_failed = report.phase == SetPhase::Failed && report.version == previous.version;
        has_failed || report.serving.as_ref() != Some(&previous.version)
    }

    fn has_passed(&self, device: &RolloutDevice) -> bool {
        device.runs(&self.candidate.version)
    }

    fn is_informed_canary(&self, device: &RolloutDevice) -> bool {
        // Each sync carries the assignment. The report also holds if the hub's clock was set back.
        let has_synced = device.last_contact >= Some(self.admitted_at);
        let report = &device.report;
        let has_begun = report.version == self.candidate.version && report.attempt >= self.attempt;
        !self.has_passed_canaries && device.takes_sets && (has_synced || has_begun)
    }
}

fn tolerated_faults(admitted: &[&RolloutDevice]) -> usize {
    (admitted.len() / DEVICES_PER_TOLERATED_FAULT).max(1)
}
