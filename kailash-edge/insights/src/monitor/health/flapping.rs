//! Whether something changes its mind too often.
//!
//! As Nagios does it: of the last 21 checks, the share of changes from one to the next, where the latest weighs half again
//! as much as the oldest (1.2 to 0.8). It begins above a high share and ends below a low one.

use std::collections::VecDeque;

use super::HealthStatus;

const CHECKS: usize = 21;
const BEGINS: f64 = 0.2;
const ENDS: f64 = 0.05;

/// The last checks.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Flapping {
    checks: VecDeque<HealthStatus>,
    flaps: bool,
}

impl Flapping {
    pub(super) fn check(&mut self, found: HealthStatus) {
        self.checks.push_back(found);
        if self.checks.len() > CHECKS {
            self.checks.pop_front();
        }
        let share = self.share();
        self.flaps = if self.flaps { share >= ENDS } else { share >= BEGINS };
    }

    /// The weighted share of changes, 0 to 1.
    pub(super) fn share(&self) -> f64 {
        let steps = (CHECKS - 1) as f64;
        // With fewer checks the latest are there.
        let first = CHECKS - self.checks.len();
        let pairs = (first..).zip(self.checks.iter().zip(self.checks.iter().skip(1)));
        let changes = pairs.filter(|(_, (before, after))| before != after);
        changes.map(|(place, _)| 0.8 + 0.4 * place as f64 / (steps - 1.0)).sum::<f64>() / steps
    }

    pub(super) fn flaps(&self) -> bool {
        self.flaps
    }
}

#[cfg(test)]
mod tests {
    use HealthStatus::{Degraded, Healthy};

    use super::*;

    #[test]
    fn a_few_changes_are_no_flapping_and_many_are_until_it_is_calm() {
        let mut flapping = Flapping::default();
        [Healthy, Healthy, Degraded, Degraded, Healthy].into_iter().for_each(|found| flapping.check(found));
        assert!(!flapping.flaps());
        for _ in 0..11 {
            [Healthy, Degraded].into_iter().for_each(|found| flapping.check(found));
        }
        assert!(flapping.flaps() && (flapping.share() - 1.0).abs() < 1e-9);
        let calm = (0..30).take_while(|_| {
            flapping.check(Healthy);
            flapping.flaps()
        });
        assert_eq!(calm.count(), 19);
    }
}
