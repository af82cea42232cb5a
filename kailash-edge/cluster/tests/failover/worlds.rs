//! Tests that run many seeded worlds.

use std::{num::NonZero, ops::Range, thread};

use crate::failover::{
    environment::FailoverCoverage,
    faults::{HostFault, MIXED_FAULTS},
    scenario::HostDefect,
    world::{self, WorldOutcome},
};

const DEFAULT_SEEDS: u64 = 1_000;
const ACTIVE_PHASES: [&str; 7] =
    ["planning", "pre_sync", "sync", "cutover", "validation", "cleanup", "rollback"];

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Runs the worlds on all cores, and panics with reproduction instructions if any has a violation.
fn run_worlds(seeds: &Range<u64>) -> FailoverCoverage {
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let run_share = |share: usize| {
        let mut coverage = FailoverCoverage::new();
        let mut failures = Vec::new();
        for seed in seeds.clone().skip(share).step_by(threads) {
            let WorldOutcome { violation, coverage: counts, trace_tail, .. } = world::run(seed, None);
            merge(&mut coverage, counts);
            failures.extend(violation.map(|violation| (seed, violation, trace_tail)));
            if failures.len() == 10 {
                break;
            }
        }
        (coverage, failures)
    };
    let mut coverage = FailoverCoverage::new();
    let mut failures = Vec::new();
    thread::scope(|scope| {
        let shares: Vec<_> = (0..threads).map(|share| scope.spawn(move || run_share(share))).collect();
        for (counts, found) in shares.into_iter().map(|share| share.join().expect("no panic")) {
            merge(&mut coverage, counts);
            failures.extend(found);
        }
    });
    failures.sort();
    if let Some((seed, _, trace)) = failures.first() {
        let list: Vec<_> =
            failures.iter().map(|(seed, violation, _)| format!("seed {seed}: {violation}")).collect();
        println!("{trace}");
        panic!("{}\nreproduce with: KAILASH_SEED={seed} KAILASH_SEEDS=1 KAILASH_TRACE=1", list.join("\n"));
    }
    coverage
}

fn merge(total: &mut FailoverCoverage, counts: FailoverCoverage) {
    counts.into_iter().for_each(|(name, count)| *total.entry(name).or_default() += count);
}

/// Returns the counters that show that the worlds exercised each behavior under test.
fn required_counters() -> Vec<String> {
    let mut names = Vec::from(
        [
            "HostLoss",
            "LostTail",
            "PartFailure",
            "worlds with faults: None",
            "takeovers",
            "cut-overs",
            "hand-overs after SIGTERM",
            "restarts for a new version",
            "owners behind their standby",
            "unsynced tails lost",
            "divergent tails truncated",
            "complete copies refilled",
            "side effects repeated",
            "writes without a majority",
            "writes that lost a race",
            "writes applied after their timeout",
            "controller writes from a stale view",
            "migrations of the controller",
            "second migrations of a node",
            "refused with migration.busy",
            "command Rollback in completed",
        ]
        .map(String::from),
    );
    for phase in ACTIVE_PHASES {
        // Only an owner has a part that can fail, so that fault is too rare to require in each phase.
        let faults = MIXED_FAULTS.into_iter().filter(|fault| *fault != HostFault::PartFailure);
        names.extend(faults.map(|fault| format!("{fault:?} in {phase}")));
        names.extend(["source", "target", "standby"].map(|role| format!("Kill of the {role} in {phase}")));
        names.extend([format!("FullDisk of the target in {phase}"), format!("command Rollback in {phase}")]);
        if phase != "rollback" {
            names.extend(["Pause", "Resume"].map(|command| format!("command {command} in {phase}")));
        }
    }
    for strategy in ["live", "staged", "bulk", "incremental", "emergency"] {
        names.extend(["completed", "failed"].map(|end| format!("{strategy} migrations {end}")));
    }
    let codes = [
        "log.full",
        "migration.busy",
        "migration.host_gone",
        "migration.rolled_back",
        "migration.source",
        "migration.version",
    ];
    names.extend(codes.map(|code| format!("migrations ended with `{code}`")));
    names
}

#[test]
fn flows_survive_faults_and_migrations() {
    let first = env_number("KAILASH_SEED").unwrap_or(0);
    let seeds = env_number("KAILASH_SEEDS").unwrap_or(DEFAULT_SEEDS);
    let coverage = run_worlds(&(first..first.saturating_add(seeds)));
    coverage.iter().for_each(|(name, count)| println!("{count:>10}  {name}"));
    if seeds >= DEFAULT_SEEDS {
        let mut missing = required_counters();
        missing.retain(|name| coverage.get(name).is_none_or(|count| *count == 0));
        assert!(missing.is_empty(), "no world had: {missing:#?}");
    }
}

#[test]
fn seed_determines_the_world() {
    let hashes = || (0..5).map(|seed| world::run(seed, None).trace_hash).collect::<Vec<_>>();
    let first = hashes();
    assert_eq!(first, hashes());
    assert_ne!(first[0], first[1]);
}

/// Asserts that `defect` causes a violation with the text `expected` in a world that passes without it. The search
/// starts at `first`, which saves time for as long as that seed still detects it.
fn assert_detected(defect: HostDefect, first: u64, expected: &str) {
    let is_detected =
        |seed: &u64| world::run(*seed, Some(defect)).violation.is_some_and(|it| it.contains(expected));
    let seed = (first..first + DEFAULT_SEEDS).find(is_detected).expect("a world that detects the defect");
    println!("seed {seed} detects {defect:?}");
    assert_eq!(world::run(seed, None).violation, None);
}

#[test]
fn oracles_detect_a_release_without_the_standbys() {
    assert_detected(HostDefect::ReleasesWithoutStandbys, 0, "lacks released records");
}

#[test]
fn oracles_detect_an_owner_that_ignores_its_writes_in_flight() {
    assert_detected(HostDefect::IgnoresWritesInFlight, 25, "lacks released records");
}

#[test]
fn oracles_detect_a_cut_over_without_a_flush() {
    assert_detected(HostDefect::CutsOverWithoutFlush, 149, "is repeated without a fault");
}

#[test]
fn oracles_detect_a_standby_that_keeps_divergent_records() {
    assert_detected(HostDefect::KeepsDivergentRecords, 153, "released records");
}

#[test]
fn oracles_detect_a_standby_that_never_takes_over() {
    assert_detected(HostDefect::NeverTakesOver, 7, "no recovery");
}
