//! Throughput and latency of the items that arrive from the sender process.

use std::time::{Duration, Instant};

use kailash_core::exec::{Clock, SystemClock, Timestamp};

use super::{BenchResult, Workload};

/// How long items flow before the measurement starts. Items that waited for the connection would distort the latency.
pub(super) const WARM_UP: Duration = Duration::from_millis(300);

/// The throughput and latency of one measurement.
pub(super) struct ArrivalStats {
    /// Items per second.
    pub(super) rate: f64,
    /// The p50 and p99 of the item age in µs, if the items were paced.
    pub(super) ages: [f64; 2],
}

/// Records arriving items.
pub(super) struct ArrivalRecorder {
    started: Instant,
    clock: SystemClock,
    is_paced: bool,
    items: usize,
    ages: Vec<f64>,
}

impl ArrivalRecorder {
    pub(super) fn new(load: Workload) -> Self {
        let started = Instant::now();
        let clock = SystemClock::default();
        Self { started, clock, is_paced: !load.pause.is_zero(), items: 0, ages: Vec::new() }
    }

    /// Records a number of `items` and their creation times.
    pub(super) fn record(&mut self, items: usize, created: impl Iterator<Item = Timestamp>) {
        self.items += items;
        // Without pacing, ages are meaningless and recording them would cost time.
        if self.is_paced {
            let now = self.clock.now();
            self.ages.extend(created.map(|created| now.saturating_since(created).as_secs_f64() * 1e6));
        }
    }

    /// Returns the statistics so far.
    ///
    /// # Errors
    /// No item has arrived.
    pub(super) fn stats(&mut self) -> BenchResult<ArrivalStats> {
        if self.items == 0 {
            return Err("no item arrived from the sender process".into());
        }
        #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
        let rate = self.items as f64 / self.started.elapsed().as_secs_f64();
        self.ages.sort_by(f64::total_cmp);
        let percentile =
            |percent: usize| self.ages.get(self.ages.len() * percent / 100).copied().unwrap_or(f64::NAN);
        Ok(ArrivalStats { rate, ages: [percentile(50), percentile(99)] })
    }
}
