//! A rollout together with what its devices have reported.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Text, exec::Timestamp};

use super::{DeviceRollout, DeviceTimes};
use crate::{
    hub::{DeviceStatus, DeviceSummary, ProblemKind, contacts::online_window},
    uplink::{SetPhase, SetReport},
};

/// A rollout, with the devices that it chooses or that still run its set.
pub struct RolloutSnapshot {
    /// The name of the set.
    pub name: Text,
    /// Its latest rollout.
    pub rollout: DeviceRollout,
    /// Ordered by name.
    pub devices: Vec<RolloutDevice>,
}

impl RolloutSnapshot {
    pub(super) fn new(name: Text, rollout: DeviceRollout, fleet: &[DeviceSummary]) -> Self {
        let mut devices = Vec::new();
        for device in fleet.iter().filter(|device| device.status != DeviceStatus::Revoked) {
            let reports = device.report.as_ref().and_then(|report| report.sets.as_ref());
            let report = reports.and_then(|reports| reports.get(&name));
            if report.is_none() && rollout.assignment(&device.name, &device.labels).is_none() {
                continue;
            }

            let interval_s = device.report.as_ref().map(|report| report.sync_interval_s);
            let online_window = online_window(interval_s.unwrap_or_default());
            let mut problems = device.health.problems.iter();
            let sickness = problems.find(|problem| problem.kind != ProblemKind::DeadLetters);

            devices.push(RolloutDevice {
                name: device.name.clone(),
                labels: device.labels.clone(),
                is_online: device.status == DeviceStatus::Online,
                last_contact: device.last_contact,
                online_window,
                times: DeviceTimes::default(),
                sickness: sickness.map(|problem| problem.message.as_str().into()),
                takes_sets: reports.is_some(),
                report: report.cloned().unwrap_or_default(),
            });
        }
        Self { name, rollout, devices }
    }
}

/// What the hub knows of a device, for one set.
#[derive(Clone, Debug, Default)]
pub struct RolloutDevice {
    /// Its name.
    pub name: Text,
    /// Its labels.
    pub labels: BTreeMap<Text, Text>,
    /// Whether its last contact is recent.
    pub is_online: bool,
    /// When it has last synced, by the hub's clock.
    pub last_contact: Option<Timestamp>,
    /// For how long it counts as online after a contact.
    pub online_window: Duration,
    /// What the controller has measured.
    pub times: DeviceTimes,
    /// Why one of its flows does no work, in whatever set, or that others use its key.
    pub sickness: Option<Text>,
    /// Whether it follows assignments.
    pub takes_sets: bool,
    /// Its last report on the set.
    pub report: SetReport,
}

impl RolloutDevice {
    /// Returns why no rollout waits for the device, if none does.
    pub(super) fn absence(&self) -> Option<String> {
        match self.last_contact {
            None => Some("never heard from".into()),
            Some(contact) if !self.is_online => Some(format!("not heard from since {contact}")),
            _ if !self.takes_sets => {
                Some("takes no sets: it needs `kailash edge start` of this release".into())
            }
            _ => None,
        }
    }

    pub(super) fn is_present(&self) -> bool {
        self.is_online && self.takes_sets
    }

    pub(super) fn runs(&self, version: &Text) -> bool {
        self.report.phase == SetPhase::Running && self.report.version == *version
    }
}
