//! The kinds of metric that come with thresholds, and how bad a value can be.

use serde::{Deserialize, Serialize};

/// What a metric measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MetricType {
    /// How long an answer takes, in seconds.
    Latency,
    /// Pieces of work per second.
    Throughput,
    /// The share of failures, 0 to 1.
    ErrorRate,
    /// The share of a resource that is used, 0 to 1.
    ResourceUsage,
    /// The share of time or checks in which it answered, 0 to 1.
    Availability,
    /// The share of look-ups that a cache answered, 0 to 1.
    CacheHitRate,
}

impl MetricType {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Latency,
        Self::Throughput,
        Self::ErrorRate,
        Self::ResourceUsage,
        Self::Availability,
        Self::CacheHitRate,
    ];

    /// The name in parameters and results.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Latency => "latency",
            Self::Throughput => "throughput",
            Self::ErrorRate => "error_rate",
            Self::ResourceUsage => "resource_usage",
            Self::Availability => "availability",
            Self::CacheHitRate => "cache_hit_rate",
        }
    }

    /// The kind with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|metric| metric.name() == name)
    }

    /// Whether a low value is the bad one.
    #[must_use]
    pub fn lower_is_worse(self) -> bool {
        matches!(self, Self::Throughput | Self::Availability | Self::CacheHitRate)
    }

    /// The value as a person reads it.
    #[must_use]
    pub fn show(self, value: f64) -> String {
        match self {
            Self::Latency => format!("{value:.3} s"),
            Self::Throughput => format!("{value:.1}/s"),
            _ => format!("{:.1} %", value * 100.0),
        }
    }
}

impl std::fmt::Display for MetricType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Look at it in time.
    Warning,
    /// Something doesn't work as it should.
    Error,
    /// Act now.
    Critical,
}

impl Severity {
    /// From mild to bad.
    pub const ALL: [Self; 3] = [Self::Warning, Self::Error, Self::Critical];

    /// The name in parameters and results.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Critical => "critical",
        }
    }

    /// The severity with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|severity| severity.name() == name)
    }
}

impl std::fmt::Display for Severity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}
