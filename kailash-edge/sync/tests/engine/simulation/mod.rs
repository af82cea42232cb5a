//! Seeded simulations of 2 to 5 replicas under faults. A world is one run, determined by its seed.
//!
//! The replicas, their records and their messages are real. The network, the disks and the clocks are models.
//!
//! After the last fault, all replicas must agree within one *sync interval*: the time in which each replica completes
//! one round with each peer. These rounds run at the same time, and their batches interleave at random. A delayed
//! message counts as a fault until it arrives; wrong clocks stay wrong. A replica that demotes a version from the future
//! in that interval makes a new write, which its peers fetch at once, as they do with their open long polls.

mod clients;
mod faults;
mod garbage;
mod network;
mod oracle;
mod world;

use std::{num::NonZero, thread};

use self::{
    faults::{FAULTS, HostDefect},
    world::{Coverage, World},
};
use crate::site::MERGE_TYPES;

const DEFAULT_SEEDS: u64 = 630;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Returns the counters that show that the worlds exercised each behavior under test.
fn required_counters() -> Vec<String> {
    let mut names = Vec::from(
        [
            "batches in mid-round",
            "batches out of order",
            "batches for an earlier session",
            "causal reads",
            "causal reads refused",
            "conflicts resolved",
            "conflicts at the end",
            "deleted entries at the end",
            "batches of a copy",
            "batches of an earlier release",
            "demotions",
            "messages cut off by a partition",
            "restores of both sides",
            "writes lost with a restored disk",
            "writes that outlived a restore of their host",
        ]
        .map(String::from),
    );
    names.extend(FAULTS.map(|fault| format!("{fault:?}")));
    names.extend((2..=5).map(|replicas| format!("worlds of {replicas} replicas")));
    names.extend(MERGE_TYPES.map(|merge| format!("collections of {merge:?}")));
    for strategy in world::STRATEGIES {
        names.extend(MERGE_TYPES.map(|merge| format!("worlds of {merge:?}, {strategy:?}")));
    }
    names
}

#[test]
fn replicas_converge_and_keep_acknowledged_writes() {
    let first = env_number("KAILASH_SEED").unwrap_or(0);
    let seeds = env_number("KAILASH_SEEDS").unwrap_or(DEFAULT_SEEDS);
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let run_share = |share: usize| {
        let mut coverage = Coverage::new();
        let mut failures = Vec::new();
        for seed in (first..first.saturating_add(seeds)).skip(share).step_by(threads) {
            let mut world = World::new(seed, None);
            if let Err(violation) = world.run() {
                failures.push((seed, format!("seed {seed}: {violation}"), world.trace.join("\n")));
            }
            add_counts(&mut coverage, world.coverage);
            if failures.len() == 10 {
                break;
            }
        }
        (coverage, failures)
    };
    let mut coverage = Coverage::new();
    let mut failures = Vec::new();
    thread::scope(|scope| {
        let shares: Vec<_> = (0..threads).map(|share| scope.spawn(move || run_share(share))).collect();
        for (counts, found) in shares.into_iter().map(|share| share.join().expect("no panic")) {
            add_counts(&mut coverage, counts);
            failures.extend(found);
        }
    });
    failures.sort();
    if let Some((seed, _, trace)) = failures.first() {
        let list: Vec<_> = failures.iter().map(|(_, violation, _)| violation.as_str()).collect();
        println!("{trace}");
        panic!("{}\nreproduce with: KAILASH_SEED={seed} KAILASH_SEEDS=1 KAILASH_TRACE=1", list.join("\n"));
    }
    coverage.iter().for_each(|(name, count)| println!("{count:>10}  {name}"));
    if seeds >= DEFAULT_SEEDS {
        let mut missing = required_counters();
        missing.retain(|name| coverage.get(name.as_str()).is_none_or(|count| *count == 0));
        assert!(missing.is_empty(), "no world had: {missing:#?}");
    }
}

fn add_counts(total: &mut Coverage, counts: Coverage) {
    counts.into_iter().for_each(|(name, count)| *total.entry(name).or_default() += count);
}

#[test]
fn seed_determines_the_world() {
    let outcome = |seed| {
        let mut world = World::new(seed, None);
        (world.run(), world.hosts[0].site.replica.digest(), world.trace)
    };
    assert_eq!(outcome(3), outcome(3));
    assert_ne!(outcome(3), outcome(9));
}

/// Asserts that `defect` causes a violation with the text `expected` in a world that passes without it.
fn assert_detected(defect: HostDefect, expected: &str) {
    let is_detected =
        |seed: &u64| World::new(*seed, Some(defect)).run().is_err_and(|it| it.contains(expected));
    let seed = (0..DEFAULT_SEEDS).find(is_detected).expect("a world that detects the defect");
    assert_eq!(World::new(seed, None).run(), Ok(()));
}

#[test]
fn oracle_detects_a_host_that_does_not_store_what_it_acknowledges() {
    assert_detected(HostDefect::IgnoresFullDisk, "has lost");
}

#[test]
fn oracle_detects_a_host_that_settles_conflicts_unseen() {
    assert_detected(HostDefect::ResolvesUnseen, "has lost");
}

#[test]
fn oracle_detects_a_host_that_does_not_check_causal_reads() {
    assert_detected(HostDefect::SkipsCausalCheck, "an effect without its cause");
}
