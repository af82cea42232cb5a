//! Tests of worlds whose only fault is that writing the log outlasts the election timeout.

use kailash_cluster::coordination::Compaction;

use crate::{coverage::CoverageCounters, faults::Fault, scenario::Scenario, world};

const SEED: u64 = 1;

/// Runs a world that must have no violation, and returns its counters.
fn run(scenario: Scenario) -> CoverageCounters {
    let report = world::run(SEED, scenario);
    assert_eq!(report.violation, None, "{}", report.trace_tail);
    report.coverage
}

#[test]
fn followers_keep_their_leader_while_they_write_entries() {
    // A follower with the default settings suspects its leader after at most a second.
    let mut scenario = Scenario { faults: Vec::new(), disk_delay: 1_100, ..Scenario::short(SEED) };
    scenario.profile.compaction = Compaction::default();

    let coverage = run(scenario);

    assert_eq!(coverage.get("leaders elected"), 1);
}

#[test]
fn leader_stays_while_it_purges_its_log_on_a_stalled_disk() {
    // One disk stalls at a time, mostly the leader's. The others keep committing, so that purges become due.
    let mut scenario = Scenario {
        faults: vec![Fault::StalledDisk],
        fault_interval: (1_500, 1_600),
        fault_duration: (1_000, 1_100),
        ..Scenario::short(SEED)
    };
    scenario.profile.compaction = Compaction { changes: 2048, log: 2048, keep: 10, segment: 1024 };

    let coverage = run(scenario);

    assert!(coverage.get("logs purged") > 0, "{coverage}");
    assert_eq!(coverage.get("leaders elected"), 1);
}
