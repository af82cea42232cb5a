//! Exports the latest samples that programs and nodes have recorded in the monitor.

use std::fmt;

use kailash_edge::monitor::{Monitoring, series::SeriesKey};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};

/// The maximum number of series that are exported.
const MAX_SERIES: usize = 1000;

/// Collects the samples at each scrape. The name of a metric is a label, so it can be any text, and clashes with no other.
pub struct SampleMetrics(Monitoring);

impl SampleMetrics {
    /// Creates a collector for the samples in `monitoring`.
    pub fn new(monitoring: Monitoring) -> Self {
        Self(monitoring)
    }

    /// Returns the series to export with their values, and the number of the others.
    fn read(&self) -> (Vec<(SeriesKey, f64)>, usize) {
        let mut samples = Vec::new();
        let mut omitted = 0;
        self.0.with(|monitor, now| {
            for (key, value) in monitor.exported(now) {
                if samples.len() < MAX_SERIES && key.tags().all(|(name, _)| fits_in_label(name)) {
                    samples.push((key.clone(), value));
                } else {
                    omitted += 1;
                }
            }
        });
        (samples, omitted)
    }
}

/// Prometheus rejects a whole scrape for one invalid label. Replacing characters could make two series equal.
fn fits_in_label(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

impl fmt::Debug for SampleMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SampleMetrics")
    }
}

impl Collector for SampleMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (samples, omitted) = self.read();

        let help =
            "Latest sample that a program or a node has recorded; each tag is a further label tag_NAME";
        let mut family = encoder.encode_descriptor("monitor_sample", help, None, MetricType::Gauge)?;
        for (key, value) in &samples {
            let labels = [("metric", key.metric()), ("edge", key.edge())];
            let mut all = Vec::from(labels.map(|(name, value)| (name.to_owned(), value)));
            all.extend(key.tags().map(|(name, value)| (format!("tag_{name}"), value)));
            ConstGauge::new(*value).encode(family.encode_family(&all)?)?;
        }

        let help = "Recorded series that kailash_monitor_sample omits";
        let gauge = encoder.encode_descriptor("monitor_samples_omitted", help, None, MetricType::Gauge)?;
        ConstGauge::new(omitted).encode(gauge)
    }
}
