//! Flap detection: recognizes a health status that changes too often.
//!
//! The algorithm is that of Nagios: the fraction of status changes in the last 21 checks, weighted from 0.8 (oldest) to
//! 1.2 (latest). Flapping starts above a high threshold and stops below a low one.

use std::collections::VecDeque;

use super::HealthStatus;

const WINDOW_CHECKS: usize = 21;
const HIGH_THRESHOLD: f64 = 0.2;
const LOW_THRESHOLD: f64 = 0.05;

/// Holds the results of the latest checks.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct FlapDetector {
    checks: VecDeque<HealthStatus>,
    is_flapping: bool,
}

impl FlapDetector {
    pub(super) fn check(&mut self, status: HealthStatus) {
        self.checks.push_back(status);
        if self.checks.len() > WINDOW_CHECKS {
            self.checks.pop_front();
        }
        let change_rate = self.change_rate();
        self.is_flapping =
            if self.is_flapping { change_rate >= LOW_THRESHOLD } else { change_rate >= HIGH_THRESHOLD };
    }

    /// Returns the weighted fraction of changes, 0 to 1.
    pub(super) fn change_rate(&self) -> f64 {
        let steps = (WINDOW_CHECKS - 1) as f64;
        // A partly filled window uses the weights of the latest positions.
        let first = WINDOW_CHECKS - self.checks.len();
        let pairs = (first..).zip(self.checks.iter().zip(self.checks.iter().skip(1)));
        let changes = pairs.filter(|(_, (before, after))| before != after);
        changes.map(|(index, _)| 0.8 + 0.4 * index as f64 / (steps - 1.0)).sum::<f64>() / steps
    }

    pub(super) fn is_flapping(&self) -> bool {
        self.is_flapping
    }
}

#[cfg(test)]
mod tests {
    use HealthStatus::{Degraded, Healthy};

    use super::*;

    #[test]
    fn flapping_starts_with_frequent_changes_and_stops_when_stable() {
        let mut flapping = FlapDetector::default();
        [Healthy, Healthy, Degraded, Degraded, Healthy].into_iter().for_each(|status| flapping.check(status));
        assert!(!flapping.is_flapping());
        for _ in 0..11 {
            [Healthy, Degraded].into_iter().for_each(|status| flapping.check(status));
        }
        assert!(flapping.is_flapping() && (flapping.change_rate() - 1.0).abs() < 1e-9);
        let until_stable = (0..30).take_while(|_| {
            flapping.check(Healthy);
            flapping.is_flapping()
        });
        assert_eq!(until_stable.count(), 19);
    }
}
