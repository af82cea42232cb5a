//! The built-in metric types, which have units and default thresholds, and alert severities.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The quantity that a metric measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MetricType {
    /// Response time in seconds.
    Latency,
    /// Operations per second.
    Throughput,
    /// Fraction of operations that fail, 0 to 1.
    ErrorRate,
    /// Fraction of a resource in use, 0 to 1.
    ResourceUsage,
    /// Fraction of time or checks in which a service responded, 0 to 1.
    Availability,
    /// Fraction of lookups that hit a cache, 0 to 1.
    CacheHitRate,
}

impl MetricType {
    /// All metric types.
    pub const ALL: [Self; 6] = [
        Self::Latency,
        Self::Throughput,
        Self::ErrorRate,
        Self::ResourceUsage,
        Self::Availability,
        Self::CacheHitRate,
    ];

    /// Returns the name used in parameters and results.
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

    /// Returns the metric type with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|metric| metric.name() == name)
    }

    /// Returns whether low values are the bad ones.
    #[must_use]
    pub fn lower_is_worse(self) -> bool {
        matches!(self, Self::Throughput | Self::Availability | Self::CacheHitRate)
    }

    /// Formats a value with its unit.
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

/// The severity of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Needs attention soon.
    Warning,
    /// Something is malfunctioning.
    Error,
    /// Needs immediate action.
    Critical,
}

impl Severity {
    /// All severities, in ascending order.
    pub const ALL: [Self; 3] = [Self::Warning, Self::Error, Self::Critical];

    /// Returns the name used in parameters and results.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Critical => "critical",
        }
    }

    /// Returns the severity with this name.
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
