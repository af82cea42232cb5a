//! The health gates of a rollout: they compare the calls of a new version with those of the previous one.

use serde::{Deserialize, Serialize};

use super::RolloutOptions;

/// The calls from which a sample is representative, unless `min_calls` is set. A p95 of fewer is just the slowest call.
const REPRESENTATIVE_CALLS: u64 = 20;

/// The increase of the latency that always passes. Scheduling noise multiplies the latency of a short call.
const LATENCY_TOLERANCE_MS: f64 = 20.0;

/// The calls of one version, on one host or on several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CallSample {
    /// The calls that have ended, including the failed ones.
    pub calls: u64,
    /// The calls that have failed.
    pub errors: u64,
    /// The 95th percentile of the latency of the others. For several hosts, it is the weighted mean of theirs.
    pub p95_ms: f64,
}

impl CallSample {
    fn successes(self) -> u64 {
        self.calls.saturating_sub(self.errors)
    }

    fn error_rate(self) -> f64 {
        self.errors as f64 / self.calls.max(1) as f64
    }

    pub(super) fn merge(samples: impl Iterator<Item = Self>) -> Self {
        let mut total = Self::default();
        for sample in samples {
            total.calls = total.calls.saturating_add(sample.calls);
            total.errors = total.errors.saturating_add(sample.errors);
            total.p95_ms += sample.p95_ms * sample.successes() as f64;
        }
        Self { p95_ms: total.p95_ms / total.successes().max(1) as f64, ..total }
    }
}

/// Judges samples of a new version. Each check returns why the sample fails, if it does.
pub(super) struct HealthGates<'o> {
    pub(super) options: &'o RolloutOptions,
    /// The calls of the previous version. Without any, its error rate counts as 0 and latency is not judged.
    pub(super) baseline: CallSample,
}

impl HealthGates<'_> {
    pub(super) fn is_representative(&self, sample: CallSample) -> bool {
        sample.calls >= self.options.min_calls.filter(|calls| *calls > 0).unwrap_or(REPRESENTATIVE_CALLS)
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

    pub(super) fn check_latency(&self, sample: CallSample) -> Option<String> {
        let previous = self.baseline.p95_ms;
        let limit =
            (previous * self.options.max_latency_ratio.unwrap_or(2.0)).max(previous + LATENCY_TOLERANCE_MS);
        let is_comparable = self.is_representative(sample) && self.is_representative(self.baseline);
        (is_comparable && sample.p95_ms > limit).then(|| {
            format!(
                "the p95 latency is {:.1} ms against {previous:.1} ms of the previous version, and the limit is {limit:.1} ms",
                sample.p95_ms
            )
        })
    }
}
