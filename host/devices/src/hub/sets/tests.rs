//! The decisions of rollouts to devices.

use std::time::Duration;

use kailash_edge::desired::{DeploymentStrategy, RolloutState};

use super::*;
use crate::uplink::{SetAssignment, SetPhase, SetReport};

/// Four devices, and a rollout of the version `2` after `1`.
struct TestFleet {
    rollout: DeviceRollout,
    devices: Vec<RolloutDevice>,
    now: Timestamp,
    watch: ContactWatch,
    listened: Duration,
    has_few_calls: bool,
}

fn version(name: &str) -> AssignedVersion {
    AssignedVersion { version: name.into(), selector: DeviceSelector::default(), artifacts: [].into() }
}

/// Returns an online device that runs the version `1`.
fn device(name: &str, now: Timestamp) -> RolloutDevice {
    let serving = Some("1".into());
    RolloutDevice {
        name: name.into(),
        is_online: true,
        last_contact: Some(now),
        online_window: Duration::from_secs(60),
        takes_sets: true,
        report: SetReport { serving, version: "1".into(), phase: SetPhase::Running, ..SetReport::default() },
        ..RolloutDevice::default()
    }
}

impl TestFleet {
    fn new(batch: Option<usize>) -> Self {
        let now = Timestamp::from_unix_millis(1_000_000);
        let options =
            RolloutOptions { strategy: Some(DeploymentStrategy::Canary), batch, ..RolloutOptions::default() };
        let devices = ["a", "b", "c", "d"].map(|name| device(name, now)).to_vec();

        let mut first = DeviceRollout::after(None, version("1"), options.clone(), now).unwrap();
        first.step(&devices, now);
        let rollout = DeviceRollout::after(Some(first), version("2"), options, now).unwrap();
        let listened = Duration::from_secs(3600);
        Self { rollout, devices, now, watch: ContactWatch::default(), listened, has_few_calls: false }
    }

    /// Returns a fleet whose rollout has passed `a`, and has halted after the failures of `b` and `c`.
    fn halted() -> Self {
        let mut fleet = Self::new(Some(1));
        fleet.step_after(1);
        fleet.report(0, SetPhase::Running);
        fleet.report(1, SetPhase::Failed);
        fleet.report(2, SetPhase::Failed);
        fleet
    }

    /// Returns a fleet whose canary `a` has got the version, and has then fallen silent.
    fn with_silent_canary() -> Self {
        let mut fleet = Self::new(None);
        fleet.step_after(1);
        fleet.report(0, SetPhase::Applying);
        fleet.devices[0].is_online = false;
        fleet.step_after(200);
        fleet
    }

    /// Returns a fleet whose rollout has completed, although no device has had enough calls.
    fn unproven() -> Self {
        let mut fleet = Self::new(None);
        fleet.has_few_calls = true;
        fleet.step_after(1);
        for index in 0..4 {
            fleet.report(index, SetPhase::Running);
        }
        assert_eq!(fleet.state(), RolloutState::Completed);
        fleet
    }

    /// Lets a device return to the version `1` when it has had enough calls.
    fn fail_late(&mut self, index: usize) -> String {
        self.devices[index].report.serving = Some("1".into());
        self.report(index, SetPhase::Failed)
    }

    /// Restarts the hub after an hour, in which no device has reached it.
    fn restart_hub(&mut self) {
        self.now = self.now.after(Duration::from_secs(3600));
        self.watch = ContactWatch::default();
        self.listened = Duration::ZERO;
        self.devices.iter_mut().for_each(|device| device.is_online = false);
    }

    fn assignment(&self, device: &RolloutDevice) -> SetAssignment {
        self.rollout.assignment(&device.name, &device.labels).unwrap()
    }

    /// Returns the version of each device after a step, with `-` for one that keeps what it has.
    fn step_after(&mut self, seconds: u64) -> String {
        // The online devices sync just before it.
        let synced = self.now.after(Duration::from_millis(seconds * 1000 - 1));
        for device in self.devices.iter_mut().filter(|device| device.is_online) {
            device.last_contact = Some(synced);
        }
        self.now = self.now.after(Duration::from_secs(seconds));
        self.listened += Duration::from_secs(seconds);

        let mut watched = self.devices.clone();
        self.watch.observe(&self.rollout, &mut watched, self.now, self.listened);
        self.rollout.step(&watched, self.now);
        self.devices
            .iter()
            .map(|device| self.assignment(device).version.map_or("-".into(), |name| name.to_string()))
            .collect()
    }

    fn report(&mut self, index: usize, phase: SetPhase) -> String {
        let SetAssignment { version, attempt, .. } = self.assignment(&self.devices[index]);
        let device = &mut self.devices[index];
        let serving = if phase == SetPhase::Running { version.clone() } else { device.report.serving.take() };
        device.report =
            SetReport { serving, version: version.unwrap(), attempt, phase, ..SetReport::default() };
        device.report.unproven = self.has_few_calls;
        device.is_online = true;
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
    assert_eq!(fleet.step_after(61), "1211");
    assert_eq!(fleet.report(1, SetPhase::Applying), "1211");
    assert_eq!(fleet.report(1, SetPhase::Running), "1222");
    fleet.devices[2].is_online = false;
    fleet.step_after(61);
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
fn canary_that_fails_after_the_completion_undoes_an_unproven_version() {
    let mut fleet = TestFleet::unproven();

    assert_eq!(fleet.fail_late(1), "2222", "it is no canary");
    assert_eq!(fleet.fail_late(0), "1111");
    assert_eq!(fleet.state(), RolloutState::RollingBack);
}

#[test]
fn canary_that_fails_late_does_not_undo_what_another_device_has_proven() {
    let mut fleet = TestFleet::unproven();
    fleet.has_few_calls = false;
    fleet.report(3, SetPhase::Running);

    assert!(!fleet.rollout.needs_steps());
    assert_eq!(fleet.fail_late(0), "2222");
}

#[test]
fn canary_that_leaves_before_it_has_got_the_version_is_replaced() {
    let mut fleet = TestFleet::new(None);
    assert_eq!(fleet.step_after(1), "2111");

    fleet.devices[0].is_online = false;
    assert_eq!(fleet.step_after(61), "1211");
}

#[test]
fn silent_canary_passes_only_after_a_whole_observation_in_contact() {
    let mut fleet = TestFleet::with_silent_canary();
    assert_eq!(fleet.step_after(100_000), "2111");
    assert_eq!(fleet.rollout.fault(&fleet.devices), Some(RolloutState::Paused));

    // After a reboot, it has a moment before the version cuts its network again.
    assert_eq!(fleet.report(0, SetPhase::Running), "2111");
    fleet.devices[0].is_online = false;
    assert_eq!(fleet.step_after(1000), "2111");

    assert_eq!(fleet.report(0, SetPhase::Running), "2111");
    assert_eq!(fleet.step_after(31), "2222");
}

#[test]
fn another_canary_takes_over_after_a_skip_or_the_next_apply() {
    let mut fleet = TestFleet::with_silent_canary();
    fleet.rollout.skip("a");
    assert_eq!(fleet.step_after(1), "-211");

    assert_eq!(TestFleet::with_silent_canary().apply("2"), "1211");
    assert_eq!(TestFleet::with_silent_canary().apply("3"), "1311");
}

#[test]
fn outage_of_the_hub_silences_no_canary_and_skips_no_batch() {
    let mut fleet = TestFleet::new(Some(1));
    fleet.step_after(1);
    fleet.report(0, SetPhase::Applying);

    fleet.restart_hub();
    fleet.step_after(1);
    assert_eq!(fleet.state(), RolloutState::InProgress);
    assert_eq!(fleet.report(0, SetPhase::Running), "2211");
}

#[test]
fn restarted_hub_does_not_wait_for_devices_that_were_offline_before() {
    let mut fleet = TestFleet::new(None);
    fleet.devices[1..].iter_mut().for_each(|device| device.is_online = false);
    fleet.step_after(61);

    fleet.restart_hub();
    fleet.report(0, SetPhase::Running);
    assert_eq!(fleet.state(), RolloutState::Completed);
}

#[test]
fn one_broken_device_blocks_no_other_and_is_not_the_next_canary() {
    let mut fleet = TestFleet::new(Some(1));
    fleet.devices[0].report.phase = SetPhase::Failed;
    assert_eq!(fleet.step_after(1), "1211");
    assert_eq!(fleet.report(1, SetPhase::Running), "1221");
    assert_eq!(fleet.report(2, SetPhase::Failed), "1222");
}

#[test]
fn one_stalled_download_blocks_no_other() {
    let mut fleet = TestFleet::new(Some(1));
    fleet.step_after(1);
    assert_eq!(fleet.report(0, SetPhase::Applying), "2111");
    assert_eq!(fleet.step_after(211), "2211");
    assert_eq!(fleet.step_after(211), "2211", "a second one may be a fault of the version");
    assert_eq!(fleet.report(1, SetPhase::Running), "2221");
}

#[test]
fn several_failures_halt_the_batches_until_a_resume() {
    let mut fleet = TestFleet::halted();
    assert_eq!(fleet.state(), RolloutState::Failed);

    fleet.rollout.resume(fleet.now).unwrap();
    assert_eq!(fleet.report(1, SetPhase::Running), "2221");
    fleet.rollout.pause().unwrap();
    assert_eq!(fleet.report(2, SetPhase::Running), "2221");
    fleet.rollout.resume(fleet.now).unwrap();
    assert_eq!(fleet.step_after(1), "2222");
}

#[test]
fn skip_lasts_through_later_rollouts_until_a_retry() {
    let mut fleet = TestFleet::halted();
    fleet.rollout.skip("b");
    fleet.rollout.skip("c");
    assert_eq!(fleet.step_after(1), "2--2");
    fleet.report(3, SetPhase::Running);
    assert_eq!(fleet.state(), RolloutState::Completed);
    assert_eq!(fleet.apply("3"), "3--2");

    fleet.rollout.retry("b", fleet.now);
    assert_eq!(fleet.step_after(1), "32-2");
    assert!(fleet.assignment(&fleet.devices[1]).attempt > fleet.assignment(&fleet.devices[0]).attempt);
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
fn halted_version_reaches_only_new_devices_also_when_its_successor_fails() {
    let mut fleet = TestFleet::halted();
    fleet.devices.push(device("new", fleet.now));
    assert_eq!(fleet.step_after(1), "22212");
    assert_eq!(fleet.apply("3"), "322-2");
    assert_eq!(fleet.report(0, SetPhase::Failed), "222-2");
    assert_eq!(fleet.rollout.stable(), Some(&version("2")));
}
