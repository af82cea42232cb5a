//! The decisions of rollouts to devices.

use kailash_edge::desired::{DeploymentStrategy, RolloutState};

use super::*;
use crate::uplink::{SetAssignment, SetPhase, SetReport};

/// Four devices, and a rollout of the version `2` after `1`.
struct TestFleet {
    rollout: DeviceRollout,
    devices: Vec<RolloutDevice>,
    now: Timestamp,
}

fn version(name: &str) -> AssignedVersion {
    AssignedVersion { version: name.into(), selector: DeviceSelector::default(), artifacts: [].into() }
}

impl TestFleet {
    fn new(batch: Option<usize>) -> Self {
        let now = Timestamp::from_unix_millis(1000);
        let options =
            RolloutOptions { strategy: Some(DeploymentStrategy::Canary), batch, ..RolloutOptions::default() };
        let device = |name: &str| RolloutDevice {
            name: name.into(),
            labels: [].into(),
            is_online: true,
            last_contact: Some(now),
            takes_sets: true,
            report: SetReport { version: "1".into(), phase: SetPhase::Running, ..SetReport::default() },
        };
        let devices = ["a", "b", "c", "d"].map(device).to_vec();
        let mut first = DeviceRollout::after(None, version("1"), options.clone(), now).unwrap();
        first.step(&devices, now);
        Self { rollout: DeviceRollout::after(Some(first), version("2"), options, now).unwrap(), devices, now }
    }

    fn assignment(&self, device: &RolloutDevice) -> SetAssignment {
        self.rollout.assignment(&device.name, &device.labels).unwrap()
    }

    /// Returns the version of each device after a step, with `-` for one that keeps what it has.
    fn step_after(&mut self, seconds: u64) -> String {
        self.now = self.now.after(Duration::from_secs(seconds));
        self.rollout.step(&self.devices, self.now);
        self.devices
            .iter()
            .map(|device| self.assignment(device).version.map_or("-".into(), |name| name.to_string()))
            .collect()
    }

    fn report(&mut self, index: usize, phase: SetPhase) -> String {
        let SetAssignment { version, attempt, .. } = self.assignment(&self.devices[index]);
        self.devices[index].report =
            SetReport { version: version.unwrap(), attempt, phase, ..SetReport::default() };
        self.devices[index].last_contact = Some(self.now);
        self.step_after(1)
    }

    fn apply(&mut self, name: &str) -> String {
        let options = self.rollout.options.clone();
        self.rollout =
            DeviceRollout::after(Some(self.rollout.clone()), version(name), options, self.now).unwrap();
        self.step_after(1)
    }

    fn state(&self) -> RolloutState {
        self.rollout.outcome(&self.devices).0
    }
}

#[test]
fn canary_comes_first_and_an_absent_device_follows_after_the_completion() {
    let mut fleet = TestFleet::new(None);
    fleet.devices[0].is_online = false;
    assert_eq!(fleet.step_after(1), "1211");
    assert_eq!(fleet.report(1, SetPhase::Applying), "1211");
    assert_eq!(fleet.report(1, SetPhase::Running), "1222");
    fleet.devices[2].is_online = false;
    assert_eq!(fleet.report(3, SetPhase::Running), "2222");
    assert_eq!(fleet.state(), RolloutState::Completed);

    assert_eq!(fleet.report(0, SetPhase::Failed), "2222", "a late failure does not undo the others");
    assert_eq!(fleet.rollout.fault(&fleet.devices), Some(RolloutState::Failed));
}

#[test]
fn failed_canary_undoes_the_rollout() {
    let mut fleet = TestFleet::new(None);
    fleet.step_after(1);
    assert_eq!(fleet.report(0, SetPhase::Failed), "1111");
    assert_eq!(fleet.assignment(&fleet.devices[0]).undone.as_deref(), Some("2"));
    assert_eq!(fleet.state(), RolloutState::RollingBack);
    fleet.report(0, SetPhase::Running);
    assert_eq!(fleet.rollout.fault(&fleet.devices), Some(RolloutState::RolledBack));
    fleet.apply("3");
    assert_eq!(
        fleet.assignment(&fleet.devices[3]).undone.as_deref(),
        Some("2"),
        "it may not have synced since"
    );
}

#[test]
fn silent_canary_fails_the_rollout_only_if_it_had_got_the_version() {
    let mut fleet = TestFleet::new(None);
    assert_eq!(fleet.step_after(1), "2111");
    fleet.devices[0].is_online = false;
    assert_eq!(fleet.step_after(1), "1211");
    fleet.report(1, SetPhase::Applying);
    fleet.devices[1].is_online = false;
    assert_eq!(fleet.step_after(100), "1211");
    assert_eq!(fleet.step_after(100), "1111");
}

#[test]
fn later_failure_halts_the_batches_until_a_resume() {
    let mut fleet = TestFleet::new(Some(1));
    fleet.step_after(1);
    assert_eq!(fleet.report(0, SetPhase::Running), "2211");
    assert_eq!(fleet.report(1, SetPhase::Failed), "2211");
    assert_eq!(fleet.state(), RolloutState::Failed);
    fleet.rollout.resume(fleet.now).unwrap();
    assert_eq!(fleet.step_after(1), "2211");
    fleet.rollout.pause().unwrap();
    assert_eq!(fleet.report(1, SetPhase::Running), "2211");
    fleet.rollout.resume(fleet.now).unwrap();
    assert_eq!(fleet.step_after(1), "2221");
}

#[test]
fn version_never_completes_without_a_present_device_that_runs_it() {
    let mut fleet = TestFleet::new(None);
    fleet.devices.iter_mut().for_each(|device| device.is_online = false);
    // From an attempt that was undone.
    fleet.devices[0].report.version = "2".into();
    assert_eq!(fleet.step_after(100_000), "1111");
    assert_eq!(fleet.state(), RolloutState::Pending);
}

#[test]
fn halted_version_neither_spreads_nor_leaves_when_its_successor_fails() {
    let mut fleet = TestFleet::new(Some(1));
    fleet.step_after(1);
    fleet.report(0, SetPhase::Running);
    fleet.report(1, SetPhase::Failed);
    assert_eq!(fleet.apply("3"), "3---");
    assert_eq!(fleet.report(0, SetPhase::Failed), "----");
    assert_eq!(fleet.rollout.stable(), Some(&version("2")));
}
