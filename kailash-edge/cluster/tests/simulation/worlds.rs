//! Tests that run many seeded worlds in sequence.

use std::time::{Duration, Instant};

use crate::{
    coverage::CoverageCounters,
    faults::{ALL, name},
    scenario::Scenario,
    world,
};

/// Number of short worlds in a default run. Together they cover every fault kind, but not every consequence of each.
const SHORT_WORLDS: u64 = 7;

/// Regression seeds: long worlds that once failed.
const REGRESSION_SEEDS: &[u64] = &[5, 7, 23, 952, 2086, 2096];

/// Maximum percentage of worlds with too few responses to be meaningful.
const MAX_LOW_LOAD_PERCENT: u64 = 10;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Runs a world, and panics with reproduction instructions on a violation.
fn run_world(seed: u64, scenario: Scenario) -> CoverageCounters {
    let report = world::run(seed, scenario);
    if let Some(violation) = report.violation {
        println!("{}", report.trace_tail);
        panic!(
            "seed {seed}: {violation}\nreproduce with: KAILASH_SEED={seed} KAILASH_SEEDS=1 KAILASH_TRACE=1"
        );
    }
    report.coverage
}

/// Asserts that every fault kind occurred.
fn check_faults(coverage: &CoverageCounters) {
    for fault in ALL {
        assert!(coverage.get(name(fault)) > 0, "no {}\n{coverage}", name(fault));
    }
    assert!(coverage.get("segments held back") > 0, "nothing was held back\n{coverage}");
}

/// Asserts that the worlds exercised the behaviors under test.
fn check_coverage(coverage: &CoverageCounters) {
    for counter in [
        "connections reset",
        "leases lapsed",
        "writes under a lease",
        "writes refused by the fence",
        "accesses with an older token refused",
        "operations of unknown outcome",
        "items found in lists at the end",
        "members joined",
        "members left",
        "snapshots made",
        "logs purged",
    ] {
        assert!(coverage.get(counter) > 0, "no {counter}\n{coverage}");
    }
    let low_load = coverage.get("worlds with too little load");
    assert!(
        low_load * 100 <= coverage.get("worlds") * MAX_LOW_LOAD_PERCENT,
        "{low_load} worlds had too little load\n{coverage}"
    );
}

/// Runs the long worlds that the environment variables select.
fn run_long_worlds(first: u64, seeds: Option<u64>, seconds: Option<u64>) -> CoverageCounters {
    let started = Instant::now();
    let mut coverage = CoverageCounters::default();
    for seed in first..first.saturating_add(seeds.unwrap_or(u64::MAX - first)) {
        if seconds.is_some_and(|seconds| started.elapsed() > Duration::from_secs(seconds)) {
            break;
        }
        coverage.merge(&run_world(seed, Scenario::long(seed)));
        println!("seed {seed} passed, {} s", started.elapsed().as_secs());
    }
    coverage
}

#[test]
fn cluster_stays_consistent_under_faults() {
    let seeds = env_number("KAILASH_SEEDS");
    let seconds = env_number("KAILASH_SECONDS");
    let mut coverage = CoverageCounters::default();
    if seeds.is_some() || seconds.is_some() {
        coverage.merge(&run_long_worlds(env_number("KAILASH_SEED").unwrap_or(1), seeds, seconds));
    } else {
        (0..SHORT_WORLDS).for_each(|seed| coverage.merge(&run_world(seed, Scenario::short(seed))));
    }
    println!("{coverage}");
    // Runs of only a few seeds are for debugging, so they skip the coverage checks.
    if seeds.is_none() && seconds.is_none() || coverage.get("worlds") >= 100 {
        check_faults(&coverage);
    }
    if coverage.get("worlds") >= 100 {
        check_coverage(&coverage);
    }
}

#[test]
fn same_seed_gives_the_same_trace() {
    let run = || world::run(2, Scenario { fault_phase: 2_500, ..Scenario::short(2) });
    let first = run();
    let second = run();
    assert!(first.coverage.get("operations answered") > 20, "{}", first.coverage);
    assert_eq!(first.hash, second.hash, "{}\n\n{}", first.trace_tail, second.trace_tail);
    assert_ne!(first.hash, world::run(3, Scenario { fault_phase: 100, ..Scenario::short(2) }).hash);
}

mod soak {
    use super::*;

    #[test]
    #[ignore = "takes a minute; tests/soak runs it"]
    fn worlds_that_once_failed_pass() {
        for seed in REGRESSION_SEEDS {
            run_world(*seed, Scenario::long(*seed));
        }
    }
}
