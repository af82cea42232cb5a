//! Snapshot types of the metrics registry: families, series and samples.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The type of a metric.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MetricKind {
    /// A value that only increases, such as requests or errors.
    #[default]
    Counter,
    /// A value that can increase and decrease, such as a temperature or a queue length.
    Gauge,
    /// A distribution of values over buckets, such as latencies or sizes.
    Histogram,
}

impl MetricKind {
    /// The stable lower-case name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// A metric with all its series.
#[derive(Clone, Debug, PartialEq)]
pub struct Family {
    /// The metric name.
    pub name: String,
    /// The metric type.
    pub kind: MetricKind,
    /// The help text; may be empty.
    pub help: String,
    /// A series for each set of labels, in order of the labels.
    pub series: Vec<Series>,
}

/// The metric with one set of labels.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// The labels by name, sorted.
    pub labels: Vec<(String, String)>,
    /// The current value.
    pub sample: Sample,
}

/// The current value of a series.
#[derive(Clone, Debug, PartialEq)]
pub enum Sample {
    /// The total of a counter or the value of a gauge.
    Number(f64),
    /// The state of a histogram.
    Histogram {
        /// The upper bound and cumulative count of each bucket. The last bound is infinite.
        buckets: Vec<(f64, u64)>,
        /// The sum of all values.
        sum: f64,
        /// The number of observations.
        count: u64,
    },
}
