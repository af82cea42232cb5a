//! Random histories of a hub and its devices, over the decisions of both sides.
//!
//! At all times, a bad version passes no canaries, and no outage fails a good one. Once the faults stop, each device runs
//! its assigned version, or the hub shows a cause. `KAILASH_SEED` and `KAILASH_SEEDS` choose the histories.

mod device;
mod hub;

use std::time::Duration;

use kailash_core::exec::Timestamp;
use kailash_host_devices::{hub::sets::DeviceRollout, uplink::SetPhase};
use kailash_host_fleet::rollouts::{DeploymentStrategy, RolloutOptions, RolloutState};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use self::{
    device::{FULL_DISK, SimulatedDevice},
    hub::SimulatedHub,
};

const START_MS: i64 = 1_800_000_000_000;
const TICK: Duration = Duration::from_secs(10);
const DAY_MS: i64 = 86_400_000;

const EVENTS: usize = 80;
const MAX_DEVICES: usize = 6;
/// Enough for all devices to take their turns one by one.
const SETTLING_TICKS: usize = 100;

/// Few, so that a device often meets a version again.
const VERSIONS: [&str; 5] = ["good-1", "good-2", "good-3", "bad-1", "bad-2"];

fn is_bad(version: &str) -> bool {
    version.starts_with("bad")
}

fn options(batch: Option<usize>) -> RolloutOptions {
    let strategy = Some(DeploymentStrategy::Canary);
    RolloutOptions { strategy, batch, deadline_s: Some(40.0), ..RolloutOptions::default() }
}

struct FleetHistory {
    seed: u64,
    random: StdRng,
    hub: SimulatedHub,
    devices: Vec<SimulatedDevice>,
}

impl FleetHistory {
    fn new(seed: u64) -> Self {
        let random = StdRng::seed_from_u64(seed);
        let mut history = Self { seed, random, hub: SimulatedHub::new(), devices: Vec::new() };
        for _ in 0..3 {
            history.enrol();
        }
        history
    }

    fn enrol(&mut self) {
        self.hub.enrol();
        self.devices.push(SimulatedDevice::new());
    }

    fn run(&mut self, ticks: usize) {
        for _ in 0..ticks {
            for (index, device) in self.devices.iter_mut().enumerate() {
                let reaches_hub = self.hub.is_up && device.has_power && device.has_link;
                if reaches_hub {
                    self.hub.receive(index, device.memory.report.clone());
                    device.assign(self.hub.assignment(index));
                }
                device.tick(reaches_hub);
            }
            self.hub.tick();
            self.check_verdicts();
        }
    }

    fn check_verdicts(&self) {
        let seed = self.seed;
        if let Some(stable) = self.hub.rollout.as_ref().and_then(DeviceRollout::stable) {
            assert!(!is_bad(&stable.version), "seed {seed}: a bad version has passed");
        }
        for report in self.devices.iter().map(|device| &device.memory.report) {
            if report.phase == SetPhase::Failed && !is_bad(&report.version) {
                assert_eq!(
                    report.detail.as_deref(),
                    Some(FULL_DISK),
                    "seed {seed}: a good version has failed"
                );
            }
        }
    }

    /// Starts or ends a fault.
    fn disturb(&mut self) {
        let Self { random, hub, devices, .. } = self;
        let index = random.random_range(0..devices.len());
        let device = &mut devices[index];
        let jump_ms = random.random_range(-DAY_MS..DAY_MS);
        let jumped = |clock: Timestamp| Timestamp::from_unix_millis(clock.unix_millis() + jump_ms);

        match random.random_range(0..15) {
            0..4 => device.has_power = random.random_bool(0.6),
            4..7 => device.has_link = random.random_bool(0.7),
            7..9 => device.has_full_disk = random.random_bool(0.4),
            9 => {
                device.clock = jumped(device.clock);
                device.memory.awake = Duration::ZERO;
            }
            10 => *device = SimulatedDevice::new(),
            11 => hub.clock = jumped(hub.clock),
            _ => hub.is_up = random.random_bool(0.75),
        }
    }

    /// Does what an operator might do. The hub may refuse it.
    fn operate(&mut self) {
        let Self { random, hub, devices, .. } = self;
        let index = random.random_range(0..devices.len());
        let name = hub.devices[index].name.clone();

        match (random.random_range(0..20), &mut hub.rollout) {
            (0, Some(rollout)) => drop(rollout.undo()),
            (1, Some(rollout)) => drop(rollout.pause()),
            (2 | 3, Some(rollout)) => drop(rollout.resume(hub.clock)),
            (4, Some(rollout)) => rollout.skip(&name),
            (5 | 6, Some(rollout)) => rollout.retry(&name, hub.clock),
            (7, rollout) => hub.backup.clone_from(rollout),
            // Without a backup, this removes the set.
            (8, rollout) => rollout.clone_from(&hub.backup),
            (9, _) => hub.label(index, "south"),
            (10, _) => hub.label(index, "north"),
            (11, _) if devices.len() < MAX_DEVICES => self.enrol(),
            _ => {
                let version = VERSIONS[random.random_range(0..VERSIONS.len())];
                let fleet = if random.random_bool(0.7) { Some("north") } else { None };
                let batch = if random.random_bool(0.5) { Some(1) } else { None };
                hub.apply(version.into(), fleet, batch);
            }
        }
    }

    fn check_each_device_is_settled(&self) {
        for (index, device) in self.devices.iter().enumerate() {
            let context = format!("seed {}, device {index}: {:?}", self.seed, self.hub.rollout);
            let (Some(assignment), Some(rollout)) = (self.hub.assignment(index), &self.hub.rollout) else {
                assert_eq!(device.serving(), None, "{context}");
                continue;
            };

            let seen = &self.hub.devices[index];
            assert_ne!(seen.report.phase, SetPhase::Applying, "{context}");
            if assignment.version.is_some() && assignment.version.as_ref() != device.serving() {
                assert!(!rollout.is_ready(seen), "{context}");
                assert_eq!(rollout.remark(seen).as_deref(), Some(FULL_DISK), "{context}");
            }
        }
    }

    /// Rolls out a version that fits on every disk, with nothing but the commands of the hub.
    fn repair_from_hub(&mut self) {
        self.devices.iter_mut().for_each(|device| device.has_full_disk = false);
        if let Some(rollout) = &mut self.hub.rollout {
            drop(rollout.resume(self.hub.clock));
            self.hub.devices.iter().for_each(|device| rollout.retry(&device.name, self.hub.clock));
        }
        self.run(SETTLING_TICKS);

        assert!(self.hub.apply("small".into(), None, None), "seed {}: a rollout does not end", self.seed);
        self.run(SETTLING_TICKS);
    }
}

fn number_from(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn every_device_reaches_its_version_or_shows_a_cause_that_the_hub_can_remove() {
    let first = number_from("KAILASH_SEED", 1);
    for seed in first..first + number_from("KAILASH_SEEDS", 100) {
        let mut history = FleetHistory::new(seed);
        for _ in 0..EVENTS {
            history.disturb();
            if history.hub.is_up && history.random.random_bool(0.6) {
                history.operate();
            }
            let ticks = history.random.random_range(1..10);
            history.run(ticks);
        }

        history.hub.is_up = true;
        for device in &mut history.devices {
            device.has_power = true;
            device.has_link = true;
        }
        history.run(SETTLING_TICKS);
        history.check_each_device_is_settled();

        history.repair_from_hub();
        let (state, reason) = history.hub.rollout.as_ref().unwrap().outcome(&history.hub.devices);
        assert_eq!(state, RolloutState::Completed, "seed {seed}: {reason:?}");
        for device in &history.devices {
            assert_eq!(device.serving().map(|version| &**version), Some("small"), "seed {seed}");
        }
    }
}
