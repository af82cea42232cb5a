//! The durations of calls that must return 77.

use std::time::{Duration, Instant};

use kailash_core::Value;
use wasmtime::{Result, ensure};

pub(crate) struct Timings {
    name: &'static str,
    micros: Vec<f64>,
    elapsed: Duration,
}

impl Timings {
    pub(crate) fn new(name: &'static str) -> Self {
        Self { name, micros: Vec::new(), elapsed: Duration::ZERO }
    }

    /// Times `count` more calls.
    pub(crate) async fn add(
        &mut self,
        count: usize,
        mut call: impl AsyncFnMut() -> Result<Value>,
    ) -> Result<()> {
        self.micros.reserve(count);
        let begin = Instant::now();
        for _ in 0..count {
            let start = Instant::now();
            let output = call().await?;
            self.micros.push(start.elapsed().as_secs_f64() * 1e6);
            ensure!(output == Value::Int(77), "{} returned {output:?}", self.name);
        }
        self.elapsed += begin.elapsed();
        Ok(())
    }

    /// Prints one line, and returns the median in microseconds.
    pub(crate) fn report(mut self) -> f64 {
        self.micros.sort_by(f64::total_cmp);
        let count = self.micros.len();
        let p50 = self.micros[count / 2];
        let p99 = self.micros[count * 99 / 100];
        let rate = count as f64 / self.elapsed.as_secs_f64();
        println!("{:<40} p50 {p50:>10.2} µs   p99 {p99:>10.2} µs {rate:>9.0} calls/s", self.name);
        p50
    }
}
