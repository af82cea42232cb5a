//! Rollouts to a fleet: examples of each outcome, and a seeded simulation with faults.

use std::{collections::BTreeMap, time::Duration};

use kailash_cluster::desired::{
    CallSample, DeploymentStrategy, FleetRollout, HostReport, RolloutOptions, RolloutState, VersionRole,
};
use kailash_core::{Text, exec::Timestamp, from_value, to_value};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};

const TICK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Build {
    Old,
    Good,
    Failing,
    Slow,
    /// Every call fails.
    Down,
    /// It is slow for its first five seconds.
    Cold,
    /// No call ends.
    Hanging,
    /// No call ends after the first 30.
    Stalling,
    /// It cannot be staged.
    Broken,
}

impl Build {
    /// Returns the sample of `calls` that have started within `elapsed`.
    fn sample(self, calls: u64, elapsed: Duration) -> CallSample {
        let good = CallSample { calls, p95_ms: 10.0, ..CallSample::default() };
        match self {
            Self::Failing => CallSample { errors: calls / 2, ..good },
            Self::Down => CallSample { errors: calls, p95_ms: 0.0, ..good },
            Self::Slow => CallSample { p95_ms: 200.0, ..good },
            Self::Cold if elapsed < TICK * 5 => CallSample { p95_ms: 200.0, ..good },
            Self::Hanging => {
                CallSample { calls: 0, running: calls, p95_ms: elapsed.as_secs_f64() * 1e3, ..good }
            }
            Self::Stalling => CallSample { calls: calls.min(30), running: calls.saturating_sub(30), ..good },
            _ => good,
        }
    }
}

/// The memory of a host, which a crash erases.
#[derive(Default)]
struct SimulatedHost {
    serving: Option<Build>,
    report: HostReport,
}

struct SimulatedFleet {
    rollout: FleetRollout<Build>,
    hosts: BTreeMap<Text, SimulatedHost>,
    /// The hosts that are cut off: they serve what they have, get no calls, and send no reports.
    partitioned: Vec<Text>,
    calls_per_tick: u64,
    now: Timestamp,
}

impl SimulatedFleet {
    fn new(count: usize, previous: Option<Build>, candidate: Build, options: RolloutOptions) -> Self {
        let ids: Vec<_> = (0..count).map(host).collect();
        let now = Timestamp::from_unix_millis(1);
        let mut rollout = FleetRollout::new(candidate, ids.clone(), options, now).unwrap();
        if let Some(previous) = previous {
            rollout = rollout.with_previous(previous, ids.clone());
        }
        let hosts = ids.into_iter().map(|id| (id, SimulatedHost::default())).collect();
        let mut fleet = Self { rollout, hosts, partitioned: Vec::new(), calls_per_tick: 10, now };
        fleet.run_hosts();
        fleet
    }

    /// Lets each connected host follow the record and answer calls for one tick, and returns the reports.
    fn run_hosts(&mut self) -> BTreeMap<Text, HostReport> {
        self.now = self.now.after(TICK);
        let mut reports = BTreeMap::new();
        for (id, host) in &mut self.hosts {
            let report = &mut host.report;
            report.sampled_for += TICK;
            if self.partitioned.contains(id) {
                continue;
            }
            let assignment = self.rollout.assignment(id);
            let wanted = assignment.serving.and_then(|role| self.rollout.version(role)).copied();
            if std::mem::replace(&mut host.serving, wanted) != wanted {
                *report = HostReport::default();
            }
            let is_broken = assignment.stages_candidate && *self.rollout.candidate() == Build::Broken;
            report.rollout = self.rollout.id();
            report.serving = assignment.serving;
            report.is_staged = assignment.stages_candidate && !is_broken;
            report.failure = is_broken.then(|| "the module is malformed".into());
            if let Some(build) = wanted {
                let started = report.sample.calls + report.sample.running + self.calls_per_tick;
                report.sample = build.sample(started, report.sampled_for);
            }
            reports.insert(id.clone(), report.clone());
        }
        reports
    }

    fn tick(&mut self) {
        let reports = self.run_hosts();
        self.rollout.step(&reports, self.now);
    }

    fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        for _ in 0..1000 {
            if is_reached(self) {
                return;
            }
            self.tick();
        }
        panic!("no progress: {:?}", self.rollout);
    }

    fn finish(&mut self) -> RolloutState {
        self.run_until(|fleet| fleet.rollout.state().has_ended());
        self.tick();
        self.rollout.state()
    }

    fn count(&self, build: Build) -> usize {
        self.hosts.values().filter(|host| host.serving == Some(build)).count()
    }

    fn reason(&self) -> &str {
        self.rollout.reason().unwrap()
    }
}

fn host(number: usize) -> Text {
    format!("h{number}").into()
}

fn options(strategy: DeploymentStrategy) -> RolloutOptions {
    RolloutOptions {
        strategy: Some(strategy),
        observe_s: Some(3.0),
        deadline_s: Some(10.0),
        ..RolloutOptions::default()
    }
}

fn canary(candidate: Build) -> SimulatedFleet {
    SimulatedFleet::new(4, Some(Build::Old), candidate, options(DeploymentStrategy::Canary))
}

#[test]
fn strategies_switch_hosts_in_their_batches() {
    let rolling = RolloutOptions { batch: Some(4), ..options(DeploymentStrategy::Rolling) };
    let canary = RolloutOptions { canary_percent: Some(39), ..options(DeploymentStrategy::Canary) };
    let blue_green = options(DeploymentStrategy::BlueGreen);
    for (options, expected) in
        [(rolling, vec![0, 4, 8, 10]), (canary, vec![0, 3, 10]), (blue_green, vec![0, 10])]
    {
        let mut fleet = SimulatedFleet::new(10, Some(Build::Old), Build::Good, options);
        let mut counts = Vec::new();
        for _ in 0..30 {
            fleet.tick();
            counts.push(fleet.count(Build::Good));
        }
        counts.dedup();
        assert_eq!((fleet.rollout.state(), counts), (RolloutState::Completed, expected));
    }
}

#[test]
fn rollback_names_its_cause() {
    for (build, cause) in
        [(Build::Failing, "error rate"), (Build::Slow, "p95 latency"), (Build::Broken, "malformed")]
    {
        let mut fleet = canary(build);
        assert_eq!((fleet.finish(), fleet.count(Build::Old)), (RolloutState::RolledBack, 4));
        assert!(fleet.reason().contains(cause), "{}", fleet.reason());
    }
}

#[test]
fn first_version_that_fails_leaves_nothing() {
    let mut fleet = SimulatedFleet::new(3, None, Build::Failing, options(DeploymentStrategy::Rolling));
    assert_eq!(fleet.finish(), RolloutState::RolledBack);
    assert!(fleet.hosts.values().all(|host| host.serving.is_none()) && fleet.rollout.stable().is_none());
}

#[test]
fn partitioned_canary_never_passes_and_converges_when_it_returns() {
    let mut fleet = canary(Build::Good);
    fleet.run_until(|fleet| fleet.count(Build::Good) == 1);
    fleet.partitioned.push(host(0));
    assert_eq!((fleet.finish(), fleet.count(Build::Old)), (RolloutState::RolledBack, 3));
    assert_eq!(fleet.rollout.failed_hosts(), [host(0)]);
    assert!(fleet.reason().contains("did not confirm the rollback"), "{}", fleet.reason());
    fleet.partitioned.clear();
    fleet.tick();
    assert_eq!(fleet.count(Build::Old), 4);
}

#[test]
fn version_without_calls_completes_only_without_min_calls() {
    for (min_calls, expected) in [(None, RolloutState::Completed), (Some(1), RolloutState::RolledBack)] {
        let options = RolloutOptions { min_calls, ..options(DeploymentStrategy::Canary) };
        let mut fleet = SimulatedFleet::new(4, Some(Build::Old), Build::Good, options);
        fleet.calls_per_tick = 0;
        assert_eq!(fleet.finish(), expected);
        assert_eq!(
            fleet.rollout.reason().map(|reason| reason.contains("too few calls")),
            min_calls.map(|_| true)
        );
    }
}

#[test]
fn pause_suspends_the_deadline_and_blocks_a_successor() {
    let mut fleet = canary(Build::Good);
    fleet.run_until(|fleet| fleet.count(Build::Good) == 1);
    fleet.rollout.pause().unwrap();
    (0..100).for_each(|_| fleet.tick());
    assert_eq!((fleet.rollout.state(), fleet.count(Build::Good)), (RolloutState::Paused, 1));
    let next = fleet.rollout.successor(Build::Slow, vec![host(0)], RolloutOptions::default(), fleet.now);
    assert_eq!(next.unwrap_err().code(), "rollout.in_progress");
    fleet.rollout.resume(fleet.now).unwrap();
    assert_eq!(fleet.finish(), RolloutState::Completed);
    assert_eq!(fleet.rollout.pause().unwrap_err().code(), "rollout.state");
}

#[test]
fn undo_after_completion_restores_the_previous_version_and_its_hosts_once() {
    let mut fleet = canary(Build::Good);
    fleet.finish();
    fleet.rollout =
        fleet.rollout.successor(Build::Old, vec![host(1)], RolloutOptions::default(), fleet.now).unwrap();
    assert_eq!(
        (fleet.finish(), fleet.count(Build::Old), fleet.count(Build::Good)),
        (RolloutState::Completed, 1, 0)
    );
    for _ in 0..2 {
        fleet.rollout.undo(fleet.now);
        assert_eq!((fleet.finish(), fleet.count(Build::Good)), (RolloutState::RolledBack, 4));
    }
}

#[test]
fn failure_without_rollback_keeps_the_hosts_until_an_undo() {
    let options = RolloutOptions { rollback_on_error: Some(false), ..options(DeploymentStrategy::Canary) };
    let mut fleet = SimulatedFleet::new(4, Some(Build::Old), Build::Failing, options);
    assert_eq!((fleet.finish(), fleet.count(Build::Failing)), (RolloutState::Failed, 1));
    fleet.rollout.undo(fleet.now);
    assert_eq!((fleet.finish(), fleet.count(Build::Old)), (RolloutState::RolledBack, 4));
}

#[test]
fn rollback_fails_while_a_host_reports_the_candidate() {
    let mut fleet = canary(Build::Good);
    fleet.finish();
    let reports = fleet.run_hosts();
    for _ in 0..2 {
        fleet.rollout.undo(fleet.now);
        fleet.rollout.step(&reports, fleet.now.after(TICK * 10));
        assert_eq!(fleet.rollout.state(), RolloutState::Failed);
        assert_eq!(fleet.reason().matches("the rollback has failed").count(), 1, "{}", fleet.reason());
    }
}

#[test]
fn replaced_host_serves_until_its_successor_does() {
    let mut fleet = SimulatedFleet::new(1, None, Build::Good, RolloutOptions::default());
    fleet.finish();
    fleet.hosts.insert(host(1), SimulatedHost::default());
    fleet.partitioned.push(host(1));
    assert!(fleet.rollout.reassign(vec![host(1)], fleet.now));
    (0..200).for_each(|_| fleet.tick());
    assert_eq!(fleet.rollout.assignment("h0").serving, Some(VersionRole::Candidate));
    fleet.partitioned.clear();
    fleet.tick();
    assert!(fleet.rollout.assignment("h0").serving.is_none() && !fleet.rollout.needs_reports());
}

#[test]
fn options_out_of_range_are_rejected() {
    for json in
        [r#"{"canary_percent": 0}"#, r#"{"batch": 0}"#, r#"{"deadline_s": 0}"#, r#"{"observe_s": 1e300}"#]
    {
        let options: RolloutOptions = serde_json::from_str(json).unwrap();
        assert_eq!(options.validate().unwrap_err().code(), "rollout.options", "{json}");
    }
}

/// Runs one rollout with faults, checks its invariants, and returns its end.
fn simulate(seed: u64) -> (Build, RolloutState) {
    let mut rng = StdRng::seed_from_u64(seed);
    let count = rng.random_range(1..8_usize);
    let strategy = DeploymentStrategy::ALL[rng.random_range(0..3_usize)];
    let builds = [Build::Good, Build::Good, Build::Failing, Build::Slow, Build::Hanging, Build::Broken];
    let candidate = builds[rng.random_range(0..builds.len())];
    let previous = (candidate == Build::Slow || rng.random_bool(0.8)).then_some(Build::Old);
    let options = RolloutOptions { min_calls: Some(10), canary_percent: Some(30), ..options(strategy) };
    let mut fleet = SimulatedFleet::new(count, previous, candidate, options);
    let first_batch = match strategy {
        DeploymentStrategy::Rolling => 1,
        DeploymentStrategy::Canary => (count * 30 / 100).max(1),
        _ => count,
    };
    let fault_rate = rng.random_range(0.0..0.2);
    let mut ticks = 0;
    while !fleet.rollout.state().has_ended() {
        ticks += 1;
        assert!(ticks < 1000, "seed {seed}: the rollout does not end");
        let victim = host(rng.random_range(0..count));
        match rng.random_bool(fault_rate).then(|| rng.random_range(0..4_u8)) {
            Some(0) => drop(fleet.hosts.insert(victim, SimulatedHost::default())),
            Some(1) => fleet.partitioned.push(victim),
            Some(_) => fleet.partitioned.clear(),
            None => {}
        }
        let mut reports = fleet.run_hosts();
        reports.retain(|_, _| !rng.random_bool(fault_rate / 4.0));
        // Each step runs on a new leader, which has only the stored record, and may die before its write.
        let mut record: FleetRollout<Build> = from_value(&to_value(&fleet.rollout).unwrap()).unwrap();
        let has_changed = record.step(&reports, fleet.now);
        assert_eq!(has_changed, record != fleet.rollout, "seed {seed}");
        if !rng.random_bool(fault_rate) {
            fleet.rollout = record;
        }
        let is_switched = |id: &&Text| fleet.rollout.assignment(id).serving == Some(VersionRole::Candidate);
        let switched = fleet.hosts.keys().filter(is_switched).count();
        assert!(
            candidate == Build::Good || switched <= first_batch,
            "seed {seed}: a bad version passed a gate"
        );
        assert!(
            strategy != DeploymentStrategy::BlueGreen || switched % count == 0,
            "seed {seed}: mixed versions"
        );
    }
    fleet.partitioned.clear();
    fleet.tick();
    let state = fleet.rollout.state();
    let expected = if state == RolloutState::Completed { Some(Build::Good) } else { previous };
    assert!(fleet.hosts.values().all(|host| host.serving == expected), "seed {seed}: {:?}", fleet.rollout);
    (candidate, state)
}

#[test]
fn rollout_with_faults_ends_in_one_version_that_is_never_a_bad_one() {
    let ends: Vec<_> = (0..1000).map(simulate).collect();
    for state in [RolloutState::Completed, RolloutState::RolledBack] {
        assert!(ends.contains(&(Build::Good, state)), "no good version ended as {state}");
    }
}

#[test]
fn default_options_wait_for_calls_only_if_the_previous_version_had_some() {
    let mut busy = SimulatedFleet::new(1, Some(Build::Old), Build::Failing, RolloutOptions::default());
    busy.calls_per_tick = 100;
    busy.tick();
    busy.calls_per_tick = 0;
    (0..5).for_each(|_| busy.tick());
    busy.calls_per_tick = 100;
    assert_eq!(busy.finish(), RolloutState::RolledBack);

    let mut idle = SimulatedFleet::new(1, Some(Build::Old), Build::Good, RolloutOptions::default());
    idle.calls_per_tick = 0;
    (0..3).for_each(|_| idle.tick());
    assert_eq!(idle.rollout.state(), RolloutState::Completed);
}

#[test]
fn version_that_hangs_does_not_pass_its_first_step() {
    for strategy in [DeploymentStrategy::Rolling, DeploymentStrategy::Canary] {
        // Either enough calls for a p95, or a single one that outlasts the deadline.
        for (further_calls, cause) in [(10, "the p95 latency"), (0, "1 of 1 calls have not ended")] {
            let options = RolloutOptions { strategy: Some(strategy), ..RolloutOptions::default() };
            let mut fleet = SimulatedFleet::new(3, Some(Build::Old), Build::Hanging, options);
            fleet.calls_per_tick = 1;
            fleet.run_until(|fleet| fleet.count(Build::Hanging) == 1);
            fleet.calls_per_tick = further_calls;
            fleet.run_until(|fleet| fleet.count(Build::Hanging) != 1);
            assert_eq!((fleet.finish(), fleet.count(Build::Old)), (RolloutState::RolledBack, 3));
            assert!(fleet.reason().contains(cause), "{strategy}: {}", fleet.reason());
        }
    }
}

#[test]
fn long_calls_pass_at_the_deadline_if_no_previous_version_was_quicker() {
    let mut fleet = SimulatedFleet::new(2, None, Build::Hanging, options(DeploymentStrategy::BlueGreen));
    (0..13).for_each(|_| fleet.tick());
    assert_eq!(fleet.rollout.state(), RolloutState::InProgress);
    assert_eq!(fleet.finish(), RolloutState::Completed);
}

#[test]
fn version_that_fails_every_call_sets_no_latency_limit_for_its_repair() {
    let mut fleet =
        SimulatedFleet::new(3, Some(Build::Down), Build::Slow, options(DeploymentStrategy::Rolling));
    assert_eq!(fleet.finish(), RolloutState::Completed, "{:?}", fleet.rollout.reason());
}

#[test]
fn cold_version_has_time_to_settle_unless_the_observation_is_set() {
    for (candidate, observe_s, expected) in [
        (Build::Cold, None, RolloutState::Completed),
        (Build::Cold, Some(3.0), RolloutState::RolledBack),
        (Build::Slow, None, RolloutState::RolledBack),
    ] {
        let options = RolloutOptions { observe_s, ..RolloutOptions::default() };
        let mut fleet = SimulatedFleet::new(3, Some(Build::Old), candidate, options);
        assert_eq!(fleet.finish(), expected, "{candidate:?}, {observe_s:?}");
    }
}

#[test]
fn host_that_is_no_target_serves_the_previous_version_throughout() {
    let mut fleet = canary(Build::Good);
    fleet.finish();
    let options = options(DeploymentStrategy::BlueGreen);
    fleet.rollout = fleet.rollout.successor(Build::Slow, vec![host(0)], options, fleet.now).unwrap();
    fleet.run_until(|fleet| fleet.count(Build::Good) < 3 || fleet.rollout.state().has_ended());
    assert_eq!(fleet.rollout.state(), RolloutState::RolledBack);
}

#[test]
fn unproven_version_is_judged_by_its_first_calls() {
    for (previous, candidate, expected, has_failed) in [
        (Some(Build::Old), Build::Good, RolloutState::Completed, false),
        (Some(Build::Old), Build::Down, RolloutState::RolledBack, true),
        (Some(Build::Old), Build::Slow, RolloutState::RolledBack, true),
        (Some(Build::Old), Build::Hanging, RolloutState::RolledBack, true),
        (None, Build::Down, RolloutState::Completed, true),
    ] {
        let mut fleet = SimulatedFleet::new(2, previous, candidate, RolloutOptions::default());
        fleet.calls_per_tick = 0;
        assert_eq!(fleet.finish(), RolloutState::Completed);
        fleet.calls_per_tick = 1;
        (0..9).for_each(|_| fleet.tick());
        assert!(fleet.rollout.is_unproven(), "{candidate:?}");
        fleet.run_until(|fleet| !fleet.rollout.is_unproven());
        assert_eq!(fleet.finish(), expected, "{candidate:?}");
        assert_eq!(fleet.rollout.reason().is_some(), has_failed, "{candidate:?}");
    }
}

#[test]
fn first_version_that_stalls_stays_unproven() {
    let mut fleet = SimulatedFleet::new(1, None, Build::Stalling, options(DeploymentStrategy::Rolling));
    assert_eq!(fleet.finish(), RolloutState::Completed);
    (0..30).for_each(|_| fleet.tick());
    assert!(fleet.rollout.is_unproven());
}

#[test]
fn failed_items_are_held_until_the_verdict_unless_errors_are_accepted() {
    for (previous, max_error_increase, holds) in [
        (Some(Build::Old), None, true),
        (Some(Build::Old), Some(0.1), false),
        (Some(Build::Failing), None, true),
        (None, None, false),
    ] {
        let options = RolloutOptions { max_error_increase, ..options(DeploymentStrategy::Rolling) };
        let mut fleet = SimulatedFleet::new(1, previous, Build::Good, options);
        fleet.run_until(|fleet| fleet.count(Build::Good) == 1);
        assert_eq!(fleet.rollout.assignment("h0").holds_failed_items, holds, "{previous:?}");
        fleet.finish();
        assert!(!fleet.rollout.assignment("h0").holds_failed_items);
    }
}

#[test]
fn outages_restart_the_observation_until_they_look_like_a_crash_loop() {
    for (outages, state) in [(9, RolloutState::Completed), (10, RolloutState::RolledBack)] {
        let mut fleet =
            SimulatedFleet::new(1, Some(Build::Old), Build::Good, options(DeploymentStrategy::Canary));
        fleet.run_until(|fleet| fleet.count(Build::Good) == 1);

        for _ in 0..outages {
            fleet.now = fleet.now.after(TICK * 3600);
            fleet.hosts.insert(host(0), SimulatedHost::default());
            fleet.rollout.excuse_outage(Duration::ZERO, fleet.now);
            fleet.tick();
        }
        assert_eq!(fleet.finish(), state);
    }
}
