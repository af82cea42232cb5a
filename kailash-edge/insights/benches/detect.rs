//! Benchmark of anomaly detection: time per reading and memory per stream, for the fast and the deep detector.
//!
//! Run with `cargo bench --bench detect`. It uses one thread. The streams are synthetic: a daily wave with noise,
//! sampled every five minutes.
#![expect(clippy::print_stdout, reason = "the benchmark prints its results")]

#[expect(dead_code, reason = "the detector reports its own memory use")]
mod support;

use std::hint::black_box;

use kailash_insights::anomaly::{Detector, DetectorQuality};
use support::{XorshiftRng, cpu_nanos};

const STEP: i64 = 300_000_000;
const START: i64 = 1_800_000_000_000_000;
/// Readings per stream before the measurement starts, and during it.
const WARMUP_READINGS: i64 = 1100;
const TIMED_READINGS: i64 = 200;

fn main() {
    // The streams are interleaved, as on a host, so the state of a stream is out of the CPU cache when its next reading
    // arrives.
    bench_detector("fast", DetectorQuality::Fast, 3_000);
    bench_detector("deep", DetectorQuality::Deep, 1_000);
}

fn bench_detector(name: &str, quality: DetectorQuality, streams: usize) {
    let mut detectors: Vec<Detector> = (0..streams).map(|_| Detector::new(quality)).collect();
    let mut noise = XorshiftRng(7);
    let mut elapsed = 0.0;
    for index in 0..WARMUP_READINGS + TIMED_READINGS {
        let wave = (index as f64 / 288.0 * std::f64::consts::TAU).sin() * 10.0;
        let values: Vec<f64> = (0..streams).map(|_| 50.0 + wave + noise.next()).collect();
        let started = cpu_nanos();
        for (detector, value) in detectors.iter_mut().zip(&values) {
            black_box(detector.observe(START + index * STEP, *value));
        }
        elapsed += if index < WARMUP_READINGS { 0.0 } else { cpu_nanos() - started };
    }
    let ns_per_reading = elapsed / (TIMED_READINGS as f64 * streams as f64);
    let bytes = detectors.first().map_or(0, Detector::bytes);
    println!(
        "{name}, {streams:>6} streams: {ns_per_reading:>5.0} ns per reading, {:>5.2} million /s; {bytes} bytes per stream",
        1e3 / ns_per_reading
    );
}
