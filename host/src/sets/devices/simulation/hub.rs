//! A hub without a database, around the decisions of its rollout.

use std::time::Duration;

use kailash_core::{Text, exec::Timestamp};
use kailash_host_devices::{
    hub::sets::{AssignedVersion, ContactWatch, DeviceRollout, RolloutDevice},
    selector::DeviceSelector,
    uplink::{SetAssignment, SetReport},
};

use super::{START_MS, TICK, options};

pub(super) struct SimulatedHub {
    pub(super) is_up: bool,
    pub(super) clock: Timestamp,
    pub(super) rollout: Option<DeviceRollout>,
    pub(super) backup: Option<DeviceRollout>,
    pub(super) devices: Vec<RolloutDevice>,
    watch: ContactWatch,
    listened: Duration,
}

impl SimulatedHub {
    pub(super) fn new() -> Self {
        Self {
            is_up: true,
            clock: Timestamp::from_unix_millis(START_MS),
            rollout: None,
            backup: None,
            devices: Vec::new(),
            watch: ContactWatch::default(),
            listened: Duration::ZERO,
        }
    }

    pub(super) fn enrol(&mut self) {
        let name = format!("van-{:02}", self.devices.len()).into();
        let online_window = Duration::from_secs(60);
        self.devices.push(RolloutDevice { name, online_window, ..RolloutDevice::default() });
        self.label(self.devices.len() - 1, "north");
    }

    pub(super) fn label(&mut self, device: usize, fleet: &str) {
        self.devices[device].labels.insert("fleet".into(), fleet.into());
    }

    /// Rolls `version` out to one `fleet` or to all devices. Returns false if another rollout is in the way.
    pub(super) fn apply(&mut self, version: Text, fleet: Option<&str>, batch: Option<usize>) -> bool {
        let labels = fleet.into_iter().map(|fleet| ("fleet".into(), fleet.into())).collect();
        let selector = DeviceSelector { names: None, labels };
        let candidate = AssignedVersion { version, selector, artifacts: [].into() };

        let Ok(next) = DeviceRollout::after(self.rollout.clone(), candidate, options(batch), self.clock)
        else {
            return false;
        };
        self.rollout = Some(next);
        true
    }

    pub(super) fn assignment(&self, device: usize) -> Option<SetAssignment> {
        let RolloutDevice { name, labels, .. } = &self.devices[device];
        self.rollout.as_ref()?.assignment(name, labels)
    }

    pub(super) fn receive(&mut self, device: usize, report: SetReport) {
        let device = &mut self.devices[device];
        device.last_contact = Some(self.clock);
        device.takes_sets = true;
        device.report = report;
    }

    pub(super) fn tick(&mut self) {
        self.clock = self.clock.after(TICK);
        if !self.is_up {
            self.watch = ContactWatch::default();
            self.listened = Duration::ZERO;
            return;
        }

        self.listened += TICK;
        for device in &mut self.devices {
            let online_until = device.last_contact.map(|contact| contact.after(device.online_window));
            device.is_online = online_until > Some(self.clock);
        }

        if let Some(rollout) = &mut self.rollout {
            let mut watched = self.devices.clone();
            self.watch.observe(rollout, &mut watched, self.clock, self.listened);
            rollout.step(&watched, self.clock);
        }
    }
}
