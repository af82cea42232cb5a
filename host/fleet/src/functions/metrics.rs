//! The metrics of deployed functions: calls, errors, cold starts and durations.

use std::fmt;

use kailash_functions::{CallMetrics, CallStats};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet},
    metrics::{MetricType, counter::ConstCounter},
    registry::Unit,
};

/// The bucket bounds, as powers of two of a microsecond: 16 µs to 67 s. They are bounds of [`CallStats`] too, so no
/// call is counted in a wrong bucket.
const BOUND_EXPONENTS: [u32; 12] = [4, 6, 8, 10, 12, 14, 16, 18, 20, 22, 24, 26];

/// Reads the statistics of each function at each scrape.
#[derive(Debug)]
pub(super) struct FunctionMetrics(pub(super) CallMetrics);

impl Collector for FunctionMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let series = self.0.series();
        if series.is_empty() {
            return Ok(());
        }
        let mut encode = |name, help, count: fn(&CallStats) -> u64| -> fmt::Result {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (function, _, stats) in &series {
                let labels = [("function", function.as_str())];
                ConstCounter::new(count(stats)).encode(family.encode_family(&labels)?)?;
            }
            Ok(())
        };
        encode("function_calls", "Calls of the served version, with the failed ones", |stats| stats.calls)?;
        encode("function_errors", "Failed calls of the served version", |stats| stats.errors)?;
        encode("function_cold_starts", "Calls before the version was warm", |stats| stats.cold_starts)?;
        let help = "Duration of a successful call";
        let unit = Some(&Unit::Seconds);
        let mut family = encoder.encode_descriptor("function_duration", help, unit, MetricType::Histogram)?;
        for (function, _, stats) in &series {
            let labels = [("function", function.as_str())];
            let sum = stats.success_time.as_secs_f64();
            let mut histogram = family.encode_family(&labels)?;
            histogram.encode_histogram::<NoLabelSet>(sum, stats.successes(), &buckets(stats), None)?;
        }
        Ok(())
    }
}

/// Returns the upper bound in seconds and the count of each bucket. The encoder writes `f64::MAX` as `+Inf`.
fn buckets(stats: &CallStats) -> Vec<(f64, u64)> {
    let bounds = BOUND_EXPONENTS.iter().map(|exponent| f64::from(1_u32 << exponent) / 1e6);
    let mut buckets: Vec<_> = bounds.chain([f64::MAX]).map(|bound| (bound, 0)).collect();
    for (bound, count) in stats.buckets() {
        buckets[BOUND_EXPONENTS.partition_point(|exponent| 1 << exponent < bound.as_micros())].1 += count;
    }
    buckets
}
