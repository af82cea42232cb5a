//! [`ContactWatch`]: measures for how long the devices of a rollout have been silent while the hub was listening.
//!
//! The stored times of their contacts cannot tell that. After an outage of the hub, or a jump of its clock, every device
//! seems to have been away.

use std::{collections::HashMap, time::Duration};

use kailash_core::{Text, exec::Timestamp};

use super::{DeviceRollout, RolloutDevice};

/// Durations of one device, which count only while the hub listens.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeviceTimes {
    /// Since its last contact.
    pub(super) silent: Duration,
    /// From its first contact after an absence to its last one.
    pub(super) in_contact: Duration,
    /// Since it has got its turn in this attempt.
    pub(super) admitted: Duration,
}

struct WatchedDevice {
    last_contact: Option<Timestamp>,
    /// False from an absence until the next contact.
    is_online: bool,
    /// Whether the watch itself has seen the last contact.
    was_heard: bool,
    attempt: i64,
    times: DeviceTimes,
}

/// Follows the devices of one rollout from step to step.
#[derive(Default)]
pub struct ContactWatch {
    devices: HashMap<Text, WatchedDevice>,
    listened: Duration,
}

impl ContactWatch {
    /// Gives `devices` their times, and corrects which of them are online. The hub has `listened` since its start.
    pub fn observe(
        &mut self,
        rollout: &DeviceRollout,
        devices: &mut [RolloutDevice],
        now: Timestamp,
        listened: Duration,
    ) {
        let elapsed = listened.saturating_sub(self.listened);
        self.listened = listened;

        for device in devices {
            let entry = self.devices.entry(device.name.clone());
            let watched = entry
                .and_modify(|watched| watched.advance(rollout, device, elapsed))
                .or_insert_with(|| WatchedDevice::new(rollout, device, now, listened));

            watched.is_online &= watched.times.silent < device.online_window;
            device.is_online = watched.is_online;
            device.times = watched.times;
        }
    }
}

impl WatchedDevice {
    fn new(rollout: &DeviceRollout, device: &RolloutDevice, now: Timestamp, listened: Duration) -> Self {
        let mut times = DeviceTimes::default();
        let mut is_online = device.is_online;
        if let Some(contact) = device.last_contact.filter(|contact| *contact <= now) {
            times.silent = now.saturating_since(contact).min(listened);
            // A device that was online at the last decision gets time to find the hub again.
            is_online |= contact.after(device.online_window) > rollout.admitted_at();
        }

        let attempt = rollout.attempt_of(&device.name);
        Self { last_contact: device.last_contact, is_online, was_heard: false, attempt, times }
    }

    fn advance(&mut self, rollout: &DeviceRollout, device: &RolloutDevice, elapsed: Duration) {
        let times = &mut self.times;
        times.silent += elapsed;
        if device.last_contact != self.last_contact {
            let is_unbroken = self.is_online && self.was_heard;
            times.in_contact = if is_unbroken { times.in_contact + times.silent } else { Duration::ZERO };
            times.silent = Duration::ZERO;
            self.last_contact = device.last_contact;
            self.is_online = true;
            self.was_heard = true;
        }

        let attempt = rollout.attempt_of(&device.name);
        let keeps_turn = attempt == self.attempt && rollout.has_turn(&device.name);
        times.admitted = if keeps_turn { times.admitted + elapsed } else { Duration::ZERO };
        self.attempt = attempt;
    }
}
