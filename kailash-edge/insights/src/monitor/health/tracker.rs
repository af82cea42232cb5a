//! The health status of one edge over time, with hysteresis.
//!
//! ```text
//!            worse: immediately
//! healthy ──────────────────> degraded ──────────────> unhealthy
//!    ^─── better for `dwell` ────┘^── better for `dwell` ──┘        unknown: no recent samples
//! ```

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::flapping::FlapDetector;

/// The health status of an edge.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HealthStatus {
    /// The edge has not reported recently.
    #[default]
    Unknown,
    /// Nothing worse than warnings.
    Healthy,
    /// A metric has error severity, or the status is flapping.
    Degraded,
    /// A metric is critical.
    Unhealthy,
}

impl HealthStatus {
    /// Returns the name used in results.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unhealthy => "unhealthy",
        }
    }
}

/// Settings for health checks. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HealthSettings {
    /// Interval between the checks that count for flap detection.
    pub check_interval: i64,
    /// Time that an improvement must last before the status changes.
    pub dwell: i64,
    /// Time without samples after which the status is unknown.
    pub silence: i64,
    /// Time that CPU load must stay high before it counts.
    pub busy: i64,
}

impl Default for HealthSettings {
    fn default() -> Self {
        Self { check_interval: 30_000_000, dwell: 30_000_000, silence: 300_000_000, busy: 60_000_000 }
    }
}

/// Tracks the health status of one edge.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HealthTracker {
    status: HealthStatus,
    /// Time of the last status change.
    since: i64,
    /// Start of the period in which the observed status has been better than `status`.
    improved_since: Option<i64>,
    last_check: Option<i64>,
    flapping: FlapDetector,
}

impl HealthTracker {
    /// Updates the status with the one `observed` at `now`.
    pub fn assess(&mut self, now: i64, observed: HealthStatus, settings: &HealthSettings) {
        let due = |last_check: i64| !(0..settings.check_interval).contains(&now.saturating_sub(last_check));
        if self.last_check.is_none_or(due) {
            self.last_check = Some(now);
            self.flapping.check(observed);
        }
        let comparable = observed != HealthStatus::Unknown && self.status != HealthStatus::Unknown;
        if !comparable || observed >= self.status {
            self.improved_since = None;
        } else {
            // A future timestamp means that the clock was set back.
            let since = self.improved_since.map_or(now, |improved_since| improved_since.min(now));
            self.improved_since = Some(since);
            if now.saturating_sub(since) < settings.dwell {
                return;
            }
            self.improved_since = None;
        }
        if observed != self.status {
            self.status = observed;
            self.since = now;
        }
    }

    /// Returns the status. A flapping edge is degraded at best.
    #[must_use]
    pub fn status(&self) -> HealthStatus {
        if self.flaps() { self.status.max(HealthStatus::Degraded) } else { self.status }
    }

    /// Returns when the underlying status last changed.
    #[must_use]
    pub fn since(&self) -> i64 {
        self.since
    }

    /// Returns whether the status is flapping.
    #[must_use]
    pub fn flaps(&self) -> bool {
        self.flapping.is_flapping() && self.status != HealthStatus::Unknown
    }

    /// Returns the weighted fraction of status changes in the last 21 checks.
    #[must_use]
    pub fn changes(&self) -> f64 {
        self.flapping.change_rate()
    }
}

#[cfg(test)]
mod tests {
    use HealthStatus::{Degraded, Healthy, Unhealthy, Unknown};

    use super::*;

    const SECOND: i64 = 1_000_000;

    fn at(tracker: &mut HealthTracker, second: i64, observed: HealthStatus) -> HealthStatus {
        tracker.assess(second * SECOND, observed, &HealthSettings::default());
        tracker.status()
    }

    #[test]
    fn status_worsens_immediately_and_improves_after_the_dwell_time() {
        let mut tracker = HealthTracker::default();
        assert_eq!(tracker.status(), Unknown);
        assert_eq!(at(&mut tracker, 0, Healthy), Healthy);
        assert_eq!(at(&mut tracker, 1, Unhealthy), Unhealthy);
        assert_eq!(at(&mut tracker, 5, Healthy), Unhealthy);
        assert_eq!(at(&mut tracker, 20, Unhealthy), Unhealthy);
        assert_eq!(at(&mut tracker, 21, Degraded), Unhealthy);
        assert_eq!(at(&mut tracker, 50, Degraded), Unhealthy);
        assert_eq!(at(&mut tracker, 51, Degraded), Degraded);
        assert_eq!(at(&mut tracker, 52, Unknown), Unknown);
        assert_eq!(at(&mut tracker, 53, Healthy), Healthy);
    }

    #[test]
    fn flapping_edge_is_not_healthy() {
        let mut tracker = HealthTracker::default();
        for check in 0..10 {
            at(&mut tracker, check * 100, Healthy);
            at(&mut tracker, check * 100 + 50, Degraded);
        }
        at(&mut tracker, 1000, Healthy);
        assert_eq!(at(&mut tracker, 1031, Healthy), Degraded);
        assert!(tracker.flaps());
        (0..25).for_each(|check| drop(format!("{:?}", at(&mut tracker, 1100 + check * 30, Healthy))));
        assert_eq!(tracker.status(), Healthy);
    }

    #[test]
    fn clock_set_back_does_not_freeze_the_status() {
        let mut tracker = HealthTracker::default();
        at(&mut tracker, 100_000, Unhealthy);
        at(&mut tracker, 100_001, Healthy);
        at(&mut tracker, 10, Healthy);
        assert_eq!(at(&mut tracker, 41, Healthy), Healthy);
    }
}
