//! What a warming decision costs, and a key, with 100,000 keys.
//!
//! `cargo bench --bench warm`; one thread, its own processor time (Linux), so that a busy machine hardly matters. The habits
//! are made up: every minute, timers with and without jitter, working hours, bursts, and keys that hardly come back.
#![expect(clippy::print_stdout, reason = "figures are what it is for")]

mod support;

use std::hint::black_box;

use kailash_insights::warm::{Config, Policy};
use support::{Noise, resident, spent};

const MINUTE: i64 = 60_000_000;
const START: i64 = 1_800_000_000_000_000;
const KEYS: u64 = 100_000;
/// Minutes that are played, and those after which time is taken.
const PLAYED: i64 = 180;
const WARMED_UP: i64 = 120;

/// Whether `key` is used in a minute: by a tenth of the keys always, by others now and then.
fn is_used(key: u64, minute: i64, noise: &mut Noise) -> bool {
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
    let mut noise = Noise(7);
    let used = |minute| -> Vec<u64> { (0..KEYS).filter(|key| is_used(*key, minute, &mut noise)).collect() };
    let minutes: Vec<Vec<u64>> = (0..PLAYED).map(used).collect();
    let before = resident();
    let Ok(mut policy) = Policy::new(Config::default()) else {
        unreachable!("the default settings are sound")
    };
    let (mut begin, mut decisions) = (0.0, 0);
    for (minute, keys) in (0..).zip(&minutes) {
        if minute == WARMED_UP {
            (begin, decisions) = (spent(), 0);
        }
        for key in keys {
            black_box(policy.used(key, START + minute * MINUTE, 1));
        }
        decisions += keys.len();
    }
    let each = (spent() - begin) / decisions as f64;
    let known = policy.metrics().keys;
    println!("{decisions} decisions, fits included: {each:.0} ns each, {:.2} million /s", 1e3 / each);
    println!("{known} keys: {:.0} bytes each", (resident() - before) as f64 / known as f64);
}
