//! What judging a reading costs, and a stream, in both grades.
//!
//! `cargo bench --bench detect`; one thread. The streams are made up: a daily wave with noise, every five minutes.
#![expect(clippy::print_stdout, reason = "figures are what it is for")]

#[expect(dead_code, reason = "memory is told by the detector itself")]
mod support;

use std::hint::black_box;

use kailash_insights::anomaly::{Detector, DetectorQuality};
use support::{Noise, spent};

const STEP: i64 = 300_000_000;
const START: i64 = 1_800_000_000_000_000;
/// Readings of each stream before time is taken, and those that are timed.
const BEFORE: i64 = 600;
const TIMED: i64 = 50;

fn main() {
    // Streams take turns, as on a host: what is known of one is in no cache when its next reading comes.
    judged("fast", DetectorQuality::Fast, 100_000);
    judged("deep", DetectorQuality::Deep, 10_000);
}

fn judged(name: &str, grade: DetectorQuality, streams: usize) {
    let mut detectors: Vec<Detector> = (0..streams).map(|_| Detector::new(grade)).collect();
    let (mut noise, mut took) = (Noise(7), 0.0);
    for number in 0..BEFORE + TIMED {
        let wave = (number as f64 / 288.0 * std::f64::consts::TAU).sin() * 10.0;
        let values: Vec<f64> = (0..streams).map(|_| 50.0 + wave + noise.next()).collect();
        let begin = spent();
        for (detector, value) in detectors.iter_mut().zip(&values) {
            black_box(detector.observe(START + number * STEP, *value));
        }
        took += if number < BEFORE { 0.0 } else { spent() - begin };
    }
    let each = took / (TIMED as f64 * streams as f64);
    let bytes = detectors.first().map_or(0, Detector::bytes);
    println!(
        "{name}, {streams:>6} streams: {each:>5.0} ns a reading, {:>5.2} million /s; {bytes} bytes a stream",
        1e3 / each
    );
}
