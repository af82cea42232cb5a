//! A threshold: the value of a metric at which the monitor raises an alert.

use serde::{Deserialize, Serialize};

use super::{MetricType, Severity};

/// The side of a threshold on which values raise an alert. The threshold itself belongs to both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Comparison {
    /// High values are the bad ones.
    AtLeast,
    /// Low values are the bad ones.
    AtMost,
}

impl Comparison {
    /// Returns the comparison that suits the metric `name`: `AtMost` for the built-in metrics whose low values are the bad
    /// ones, and `AtLeast` for all others.
    #[must_use]
    pub fn usual_for(name: &str) -> Self {
        if MetricType::from_name(name).is_some_and(MetricType::lower_is_worse) {
            Self::AtMost
        } else {
            Self::AtLeast
        }
    }
}

/// The value of a metric at which the monitor raises an alert. Its severity is `Warning` unless you set another.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Threshold {
    /// The side on which values raise the alert.
    pub comparison: Comparison,
    /// The first value that raises it.
    pub value: f64,
    /// The severity of the alert.
    pub severity: Severity,
}

impl Threshold {
    /// Returns a threshold that `value` and all beyond it reach.
    #[must_use]
    pub fn new(comparison: Comparison, value: f64) -> Self {
        Self { comparison, value, severity: Severity::Warning }
    }

    /// Returns a threshold that `value` and all higher ones reach.
    #[must_use]
    pub fn at_least(value: f64) -> Self {
        Self::new(Comparison::AtLeast, value)
    }

    /// Returns a threshold that `value` and all lower ones reach.
    #[must_use]
    pub fn at_most(value: f64) -> Self {
        Self::new(Comparison::AtMost, value)
    }

    /// Sets the severity of the alert. A metric has one threshold for each severity.
    #[must_use]
    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    /// Returns whether `value` reaches the threshold, or misses it by at most `margin`.
    #[inline]
    pub(super) fn is_reached(&self, value: f64, margin: f64) -> bool {
        match self.comparison {
            Comparison::AtLeast => value >= self.value - margin,
            Comparison::AtMost => value <= self.value + margin,
        }
    }
}
