//! The durations of calls that must return 77.

use std::time::Instant;

use kailash_benches::{percentile, report};
use kailash_core::Value;
use wasmtime::{Result, ensure};

pub(crate) struct Timings {
    name: &'static str,
    micros: Vec<f64>,
}

impl Timings {
    pub(crate) fn new(name: &'static str) -> Self {
        Self { name, micros: Vec::new() }
    }

    /// Times `count` more calls.
    pub(crate) async fn add(
        &mut self,
        count: usize,
        mut call: impl AsyncFnMut() -> Result<Value>,
    ) -> Result<()> {
        self.micros.reserve(count);
        for _ in 0..count {
            let start = Instant::now();
            let output = call().await?;
            self.micros.push(start.elapsed().as_secs_f64() * 1e6);
            ensure!(output == Value::Int(77), "{} returned {output:?}", self.name);
        }
        Ok(())
    }

    pub(crate) fn report(&self) {
        report(
            self.name,
            &[("p50, µs", percentile(&self.micros, 0.5)), ("p99, µs", percentile(&self.micros, 0.99))],
        );
    }
}
