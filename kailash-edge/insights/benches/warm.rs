//! Benchmark of the warming policy: time per decision and memory per key, with 100,000 keys.
//!
//! Run with `cargo bench --bench warm`. It measures the CPU time of one thread (Linux), so other load on the machine
//! has little effect. The usage patterns are synthetic: every minute, timers with and without jitter, working hours,
//! bursts, and rarely used keys.
#![expect(clippy::print_stdout, reason = "the benchmark prints its results")]

mod support;

use std::hint::black_box;

use kailash_insights::warming::{Config, Policy};
use support::{XorshiftRng, cpu_nanos, resident_bytes};

const MINUTE: i64 = 60_000_000;
const START: i64 = 1_800_000_000_000_000;
const KEYS: u64 = 100_000;
/// The length of the simulation, and the minute in which the measurement starts.
const SIMULATED_MINUTES: i64 = 180;
const WARMUP_MINUTES: i64 = 120;

/// Returns whether `key` is used in `minute`. A tenth of the keys is used every minute, the others intermittently.
fn is_used(key: u64, minute: i64, noise: &mut XorshiftRng) -> bool {
    let period = [5, 10, 15, 30, 60][(key / 10 % 5) as usize];
    let phase = (minute + key as i64 / 50) % period;
    match key % 10 {
        0 => true,
        1..=3 => phase == 0,
        4 => phase == 0 && noise.next() < 0.8 || noise.next() < 0.02,
        5 => minute / 40 % 2 == (key / 10 % 2) as i64 && noise.next() < 0.5,
        6 => phase < 3,
        7 => noise.next() < 0.1,
        _ => noise.next() < 0.01,
    }
}

fn main() {
    let mut noise = XorshiftRng(7);
    let used = |minute| -> Vec<u64> { (0..KEYS).filter(|key| is_used(*key, minute, &mut noise)).collect() };
    let minutes: Vec<Vec<u64>> = (0..SIMULATED_MINUTES).map(used).collect();
    let before = resident_bytes();
    let Ok(mut policy) = Policy::new(Config::default()) else {
        unreachable!("the default settings are valid")
    };
    let mut started = 0.0;
    let mut decisions = 0;
    for (minute, keys) in (0..).zip(&minutes) {
        if minute == WARMUP_MINUTES {
            started = cpu_nanos();
            decisions = 0;
        }
        for key in keys {
            black_box(policy.record_use(key, START + minute * MINUTE, 1));
        }
        decisions += keys.len();
    }
    let ns_per_decision = (cpu_nanos() - started) / decisions as f64;
    let tracked_keys = policy.metrics().keys;
    println!(
        "{decisions} decisions, fits included: {ns_per_decision:.0} ns each, {:.2} million /s",
        1e3 / ns_per_decision
    );
    println!(
        "{tracked_keys} keys: {:.0} bytes each",
        (resident_bytes() - before) as f64 / tracked_keys as f64
    );
}
