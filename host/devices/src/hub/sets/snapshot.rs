//! A rollout together with what its devices have reported.

use std::collections::BTreeMap;

use kailash_core::{Text, exec::Timestamp};

use super::DeviceRollout;
use crate::{
    hub::{DeviceStatus, DeviceSummary},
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
        let involved = |device: &DeviceSummary| {
            let reports = device.report.as_ref().and_then(|report| report.sets.as_ref());
            let report = reports.and_then(|reports| reports.get(&name));
            let is_involved = report.is_some() || rollout.assignment(&device.name, &device.labels).is_some();
            (is_involved && device.status != DeviceStatus::Revoked).then(|| RolloutDevice {
                name: device.name.clone(),
                labels: device.labels.clone(),
                is_online: device.status == DeviceStatus::Online,
                last_contact: device.last_contact,
                takes_sets: reports.is_some(),
                report: report.cloned().unwrap_or_default(),
            })
        };
        let devices = fleet.iter().filter_map(involved).collect();
        Self { name, rollout, devices }
    }
}

/// What the hub knows of a device, for one set.
#[derive(Clone, Debug)]
pub struct RolloutDevice {
    /// Its name.
    pub name: Text,
    pub(super) labels: BTreeMap<Text, Text>,
    pub(super) is_online: bool,
    pub(super) last_contact: Option<Timestamp>,
    pub(super) takes_sets: bool,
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
