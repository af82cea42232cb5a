//! The health gates of a rollout: they compare the calls of a new version with those of the previous one.
//!
//! While more than 5 % of the calls are running, a step waits, at most until the deadline. Then it fails if
//! their latency is above the limit, however few they are. If no previous version has a successful call to
//! compare with, the version completes as unproven, and stays so until those calls end.

use serde::{Deserialize, Serialize};

use super::RolloutOptions;

/// The calls from which a sample is representative, unless `min_calls` is set. A p95 of fewer is just the slowest call.
const REPRESENTATIVE_CALLS: u64 = 20;

/// The increase of the latency that always passes. Scheduling noise multiplies the latency of a short call.
const LATENCY_TOLERANCE_MS: f64 = 20.0;

/// The share of running calls above which a verdict waits. Fewer cannot decide a p95.
const MAX_RUNNING_SHARE: f64 = 0.05;

/// The calls of one version, on one host or on several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CallSample {
    /// The calls that have ended, including the failed ones.
    pub calls: u64,
    /// The calls that have failed.
    pub errors: u64,
    /// The calls that have not ended. Without them, a version that hangs would look like one without traffic.
    #[serde(default)]
    pub running: u64,
    /// The 95th percentile of the latency of the successful calls, and of the running ones so far. For several hosts,
    /// it is the weighted mean of theirs.
    pub p95_ms: f64,
    /// Whether the calls are the items of a flow. These count when they enter it, before they can fail or be late.
    #[serde(default)]
    pub is_stream: bool,
}

impl CallSample {
    /// Returns whether so many calls are running that their outcome could change a verdict.
    fn is_undecided(self) -> bool {
        self.running as f64 > self.calls.saturating_add(self.running) as f64 * MAX_RUNNING_SHARE
    }

    /// Returns the number of calls that the latency covers.
    fn timed_calls(self) -> u64 {
        self.calls.saturating_sub(self.errors).saturating_add(self.running)
    }

    fn error_rate(self) -> f64 {
        self.errors as f64 / self.calls.max(1) as f64
    }

    /// Returns the sum of `samples`, with the weighted mean of their latencies.
    pub fn merge(samples: impl Iterator<Item = Self>) -> Self {
        let mut total = Self::default();
        for sample in samples {
            total.calls = total.calls.saturating_add(sample.calls);
            total.errors = total.errors.saturating_add(sample.errors);
            total.running = total.running.saturating_add(sample.running);
            total.is_stream |= sample.is_stream;
            total.p95_ms += sample.p95_ms * sample.timed_calls() as f64;
        }
        Self { p95_ms: total.p95_ms / total.timed_calls().max(1) as f64, ..total }
    }
}

/// What a verdict may still wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum GatePatience {
    /// The deadline has passed.
    None,
    /// For calls to arrive and to end.
    Calls,
    /// Also for a high latency to settle, because the version is cold.
    CallsAndLatency,
}

/// Judges samples of a new version. Each check returns why the sample fails, if it does.
pub(super) struct HealthGates<'o> {
    pub(super) options: &'o RolloutOptions,
    /// The calls of the previous version. Without any, its error rate counts as 0 and latency is not judged.
    pub(super) baseline: CallSample,
    /// The items of a flow age while its host is down, so their latency then says nothing about the version.
    pub(super) had_outage: bool,
}

impl HealthGates<'_> {
    /// Returns true if `sample` passes all gates, false if it is too early to tell, and otherwise why it fails.
    pub(super) fn pass(
        &self,
        sample: CallSample,
        min_calls: u64,
        patience: GatePatience,
    ) -> Result<bool, String> {
        let has_calls = sample.calls >= min_calls;
        if has_calls && let Some(problem) = self.check_errors(sample) {
            return Err(problem);
        }
        if let Some(problem) = self.check_latency(sample) {
            return if patience == GatePatience::CallsAndLatency { Ok(false) } else { Err(problem) };
        }
        if patience != GatePatience::None {
            return Ok(has_calls && !sample.is_undecided());
        }
        if sample.is_undecided()
            && let Some(problem) = self.check_running(sample)
        {
            return Err(problem);
        }
        if !has_calls {
            return Err(format!(
                "too few calls to judge: {} arrived, and `min_calls` is {min_calls}",
                sample.calls
            ));
        }
        Ok(true)
    }

    pub(super) fn is_representative(&self, sample: CallSample) -> bool {
        sample.calls >= self.representative_calls()
    }

    /// Returns whether a `sample` that has passed proves its version. Without a baseline, calls that hang pass too.
    pub(super) fn is_proof(&self, sample: CallSample) -> bool {
        self.is_representative(sample) && (self.baseline.timed_calls() > 0 || !sample.is_undecided())
    }

    pub(super) fn representative_calls(&self) -> u64 {
        self.options.min_calls.filter(|calls| *calls > 0).unwrap_or(REPRESENTATIVE_CALLS)
    }

    pub(super) fn check_errors(&self, sample: CallSample) -> Option<String> {
        let limit = self.baseline.error_rate() + self.options.max_error_increase.unwrap_or(0.05);
        (sample.error_rate() > limit).then(|| {
            format!(
                "the error rate is {:.1}% ({} of {} calls), and the limit is {:.1}%",
                sample.error_rate() * 100.0,
                sample.errors,
                sample.calls,
                limit * 100.0
            )
        })
    }

    /// Failed calls have no latency, so a version that fails every call sets no limit for its repair.
    fn check_latency(&self, sample: CallSample) -> Option<String> {
        if self.had_outage && sample.is_stream {
            return None;
        }

        let is_comparable =
            sample.timed_calls().min(self.baseline.timed_calls()) >= self.representative_calls();
        is_comparable.then(|| self.compare_latency(sample)).flatten()
    }

    /// Judges calls that are still running at the deadline, however few they are.
    fn check_running(&self, sample: CallSample) -> Option<String> {
        let problem = (self.baseline.timed_calls() > 0).then(|| self.compare_latency(sample)).flatten()?;
        let started = sample.calls.saturating_add(sample.running);
        Some(format!("{} of {started} calls have not ended; {problem}", sample.running))
    }

    fn compare_latency(&self, sample: CallSample) -> Option<String> {
        let previous = self.baseline.p95_ms;
        let limit =
            (previous * self.options.max_latency_ratio.unwrap_or(2.0)).max(previous + LATENCY_TOLERANCE_MS);
        (sample.p95_ms > limit).then(|| {
            format!(
                "the p95 latency is {:.1} ms against {previous:.1} ms of the previous version, and the limit is {limit:.1} ms",
                sample.p95_ms
            )
        })
    }
}
