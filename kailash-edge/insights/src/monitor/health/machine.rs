//! The state of one edge over time.
//!
//! ```text
//!            worse: at once
//! healthy ──────────────────> degraded ──────────────> unhealthy
//!    ^─── better for a while ────┘^── better for a while ──┘        unknown: nothing is heard
//! ```

use serde::{Deserialize, Serialize};

use super::flapping::Flapping;

/// How an edge is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthStatus {
    /// Nothing was heard of it lately.
    #[default]
    Unknown,
    /// Nothing worse than warnings.
    Healthy,
    /// A metric is in error, or the state changes all the time.
    Degraded,
    /// A metric is critical.
    Unhealthy,
}

impl HealthStatus {
    /// The name in results.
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

/// How health is judged. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HealthSettings {
    /// How long between two checks that count for flapping.
    pub check_interval: i64,
    /// How long an edge must be better before it counts as better.
    pub dwell: i64,
    /// After which silence nothing is known any more.
    pub silence: i64,
    /// How long the load of a processor must be high before that counts.
    pub busy: i64,
}

impl Default for HealthSettings {
    fn default() -> Self {
        Self { check_interval: 30_000_000, dwell: 30_000_000, silence: 300_000_000, busy: 60_000_000 }
    }
}

/// The state of one edge.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Machine {
    status: HealthStatus,
    /// Since when.
    since: i64,
    /// Since when it was found better than it counts.
    better: Option<i64>,
    checked: Option<i64>,
    flapping: Flapping,
}

impl Machine {
    /// Takes in how the edge was found now.
    pub fn assess(&mut self, now: i64, found: HealthStatus, settings: &HealthSettings) {
        let due = |checked: i64| !(0..settings.check_interval).contains(&now.saturating_sub(checked));
        if self.checked.is_none_or(due) {
            self.checked = Some(now);
            self.flapping.check(found);
        }
        let known = found != HealthStatus::Unknown && self.status != HealthStatus::Unknown;
        if !known || found >= self.status {
            self.better = None;
        } else {
            // A time ahead of the clock is left from before it was set back.
            let since = self.better.map_or(now, |better| better.min(now));
            self.better = Some(since);
            if now.saturating_sub(since) < settings.dwell {
                return;
            }
            self.better = None;
        }
        if found != self.status {
            (self.status, self.since) = (found, now);
        }
    }

    /// How it is. One that changes all the time is degraded at best.
    #[must_use]
    pub fn status(&self) -> HealthStatus {
        if self.flaps() { self.status.max(HealthStatus::Degraded) } else { self.status }
    }

    /// Since when the state behind it holds.
    #[must_use]
    pub fn since(&self) -> i64 {
        self.since
    }

    /// Whether it changes all the time.
    #[must_use]
    pub fn flaps(&self) -> bool {
        self.flapping.flaps() && self.status != HealthStatus::Unknown
    }

    /// The weighted share of the last 21 checks that found another state than the one before.
    #[must_use]
    pub fn changes(&self) -> f64 {
        self.flapping.share()
    }
}

#[cfg(test)]
mod tests {
    use HealthStatus::{Degraded, Healthy, Unhealthy, Unknown};

    use super::*;

    const SECOND: i64 = 1_000_000;

    fn at(machine: &mut Machine, second: i64, found: HealthStatus) -> HealthStatus {
        machine.assess(second * SECOND, found, &HealthSettings::default());
        machine.status()
    }

    #[test]
    fn it_gets_worse_at_once_and_better_only_after_a_while() {
        let mut machine = Machine::default();
        assert_eq!(machine.status(), Unknown);
        assert_eq!(at(&mut machine, 0, Healthy), Healthy);
        assert_eq!(at(&mut machine, 1, Unhealthy), Unhealthy);
        assert_eq!(at(&mut machine, 5, Healthy), Unhealthy);
        assert_eq!(at(&mut machine, 20, Unhealthy), Unhealthy);
        assert_eq!(at(&mut machine, 21, Degraded), Unhealthy);
        assert_eq!(at(&mut machine, 50, Degraded), Unhealthy);
        assert_eq!(at(&mut machine, 51, Degraded), Degraded);
        assert_eq!(at(&mut machine, 52, Unknown), Unknown);
        assert_eq!(at(&mut machine, 53, Healthy), Healthy);
    }

    #[test]
    fn one_that_always_changes_is_not_healthy() {
        let mut machine = Machine::default();
        for check in 0..10 {
            at(&mut machine, check * 100, Healthy);
            at(&mut machine, check * 100 + 50, Degraded);
        }
        at(&mut machine, 1000, Healthy);
        assert_eq!(at(&mut machine, 1031, Healthy), Degraded);
        assert!(machine.flaps());
        (0..25).for_each(|check| drop(format!("{:?}", at(&mut machine, 1100 + check * 30, Healthy))));
        assert_eq!(machine.status(), Healthy);
    }

    #[test]
    fn a_clock_set_back_does_not_hold_a_state_for_ever() {
        let mut machine = Machine::default();
        at(&mut machine, 100_000, Unhealthy);
        at(&mut machine, 100_001, Healthy);
        at(&mut machine, 10, Healthy);
        assert_eq!(at(&mut machine, 41, Healthy), Healthy);
    }
}
