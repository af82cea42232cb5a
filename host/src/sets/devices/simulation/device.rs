//! A device without a disk or a network. Its decisions are those of the agent, and of the rollouts of a host.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Text, exec::Timestamp};
use kailash_edge::desired::{FleetRollout, HostReport, VersionRole};
use kailash_host_devices::uplink::{SetAssignment, SetPhase, SetReport};
use kailash_host_fleet::rollouts::{RolloutHostStatus, RolloutStatus, SET_KIND};

use super::{START_MS, TICK, is_bad, options};
use crate::sets::{
    content::HubMark,
    devices::local::{AssignedSet, NextStep},
};

const HOST: &str = "device";
pub(super) const FULL_DISK: &str = "the disk is full";

pub(super) struct SimulatedDevice {
    pub(super) has_power: bool,
    pub(super) has_link: bool,
    pub(super) has_full_disk: bool,
    pub(super) clock: Timestamp,
    /// All that it stores.
    rollout: Option<FleetRollout<HubMark>>,
    pub(super) memory: DeviceMemory,
}

/// What a power loss erases.
#[derive(Default)]
pub(super) struct DeviceMemory {
    has_synced: bool,
    assignment: Option<SetAssignment>,
    is_refused: bool,
    pub(super) report: SetReport,
    /// The time since the start, or since the clock has jumped.
    pub(super) awake: Duration,
    served_for: Duration,
}

impl SimulatedDevice {
    pub(super) fn new() -> Self {
        let memory = DeviceMemory::default();
        Self {
            has_power: true,
            has_link: true,
            has_full_disk: false,
            clock: Timestamp::from_unix_millis(START_MS),
            rollout: None,
            memory,
        }
    }

    pub(super) fn serving(&self) -> Option<&Text> {
        let rollout = self.rollout.as_ref()?;
        Some(&rollout.version(rollout.assignment(HOST).serving?)?.version)
    }

    pub(super) fn assign(&mut self, assignment: Option<SetAssignment>) {
        self.memory.has_synced = true;
        if assignment != self.memory.assignment {
            self.memory.assignment = assignment;
            self.memory.is_refused = false;
        }
    }

    pub(super) fn tick(&mut self, reaches_hub: bool) {
        self.clock = self.clock.after(TICK);
        if !self.has_power {
            self.memory = DeviceMemory::default();
            return;
        }

        self.memory.awake += TICK;
        self.drive_rollout();
        if self.memory.has_synced {
            self.follow_hub(reaches_hub);
        }
    }

    fn drive_rollout(&mut self) {
        let Some(rollout) = &mut self.rollout else { return };
        let serving = rollout.assignment(HOST).serving;
        let mut report =
            HostReport { rollout: rollout.id(), serving, is_staged: true, ..HostReport::default() };
        if serving == Some(VersionRole::Candidate) {
            report.sampled_for = self.memory.served_for + TICK;
            if is_bad(&rollout.candidate().version) {
                report.failure = Some("it divides by zero".into());
            }
        }

        self.memory.served_for = report.sampled_for;
        rollout.excuse_outage(self.memory.awake, self.clock);
        rollout.step(&BTreeMap::from([(HOST.into(), report)]), self.clock);
    }

    fn follow_hub(&mut self, reaches_hub: bool) {
        let Some(assignment) = self.memory.assignment.clone() else {
            self.rollout = None;
            self.memory.report = SetReport::default();
            return;
        };
        let local = self.rollout.as_ref().map(assigned_set);
        let (version, mut step) = NextStep::towards(&assignment, local.as_ref());
        if version.is_none() {
            self.rollout = None;
        }
        if self.memory.is_refused {
            step = NextStep::GiveUp(FULL_DISK.into());
        }

        let mut report = SetReport {
            serving: self.serving().cloned(),
            version: version.cloned().unwrap_or_default(),
            attempt: assignment.attempt,
            ..SetReport::default()
        };
        match step {
            NextStep::Install if reaches_hub => self.install(report.version.clone(), assignment.attempt),
            NextStep::Install | NextStep::RestoreFiles | NextStep::Wait => {}
            NextStep::Undo => self.rollout.as_mut().unwrap().undo(self.clock),
            NextStep::Nothing => report.phase = SetPhase::Running,
            NextStep::GiveUp(cause) => {
                report.phase = SetPhase::Failed;
                report.detail = Some(cause);
            }
        }
        self.memory.report = report;
    }

    fn install(&mut self, version: Text, attempt: i64) {
        if self.has_full_disk {
            self.memory.is_refused = true;
            return;
        }

        let mark = HubMark { version, attempt, ..HubMark::default() };
        let next = match &self.rollout {
            Some(last) => last.successor(mark, vec![HOST.into()], options(None), self.clock),
            None => FleetRollout::new(mark, vec![HOST.into()], options(None), self.clock),
        };
        self.rollout = Some(next.unwrap());
    }
}

fn assigned_set(rollout: &FleetRollout<HubMark>) -> AssignedSet {
    let candidate = rollout.candidate().clone();
    let mut host = RolloutHostStatus::default();
    host.ready = true;

    let mut status = RolloutStatus::pending(SET_KIND, "set".into(), candidate.version.clone(), options(None));
    status.state = rollout.state();
    status.reason = rollout.reason().cloned();
    status.hosts = vec![host];
    AssignedSet { candidate, previous: rollout.version(VersionRole::Previous).cloned(), status }
}
