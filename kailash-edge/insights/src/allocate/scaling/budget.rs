//! How much capacity to provide, given quantiles of demand and a wish for utilisation.
//!
//! Over time, capacity may cost `demand / target utilisation` and no more. Within that, it should go where it prevents
//! most shortage: at every step the capacity is taken that maximises `P(demand <= capacity) - price * capacity`. That
//! is the newsvendor rule, with the price of capacity as the multiplier of the constraint. The price rises while more
//! is spent than allowed, and falls while less is.

use serde::{Deserialize, Serialize};

use super::Outcome;
use super::mixture::LEVELS;

/// The price's limits, in probability per usual demand.
const PRICES: (f64, f64) = (0.000_5, 5.0);
/// How fast the price follows what is spent.
const PACE: f64 = 0.01;
/// Beyond the highest quantile: an assumed level, and the distance in multiples of that from the median to the highest.
///
/// Where demand is calm, the budget pays for more than the forecast can tell apart.
const TAIL: [(f64, f64); 5] = [(0.993, 0.25), (0.996, 0.6), (0.998, 1.0), (0.999, 1.6), (0.999_7, 3.0)];

/// The running price of capacity.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Budget {
    price: f64,
}

impl Default for Budget {
    fn default() -> Self {
        Self { price: 0.05 }
    }
}

impl Budget {
    /// The capacity, in multiples of `unit`, that is worth its price; at least one unit.
    pub(crate) fn capacity(&self, quantiles: &[f64; LEVELS.len()], usual: f64, unit: f64) -> f64 {
        let price = self.price / usual.max(unit);
        let mut best = (f64::NEG_INFINITY, unit);
        let [_, _, median, .., highest] = *quantiles;
        let tail = TAIL.map(|(level, distance)| (level, highest + distance * (highest - median)));
        for (level, quantile) in LEVELS.into_iter().zip(*quantiles).chain(tail) {
            let capacity = whole_units(quantile, unit);
            let worth = level - price * capacity;
            if worth > best.0 {
                best = (worth, capacity);
            }
        }
        best.1
    }

    /// Learns from a step: what was provided and what was used, with the target utilisation.
    ///
    /// One unit is always there, and no overspending: else an idle night would make the next morning short.
    pub(crate) fn settle(&mut self, provided: f64, used: f64, target: f64, usual: f64, unit: f64) {
        let overspent = provided - used / target;
        let overspent = if provided <= unit { overspent.min(0.0) } else { overspent };
        let change = (PACE * overspent / usual.max(unit)).clamp(-0.5, 0.5);
        self.price = (self.price * change.exp()).clamp(PRICES.0, PRICES.1);
    }

    /// Learns from a verdict on a past decision, as much as from a dozen steps.
    pub(crate) fn judge(&mut self, outcome: Outcome) {
        let change: f64 = match outcome {
            Outcome::TooLittle => -0.2,
            Outcome::Right => 0.0,
            Outcome::TooMuch => 0.2,
        };
        self.price = (self.price * change.exp()).clamp(PRICES.0, PRICES.1);
    }

    /// Whether what was read back can be used.
    pub(crate) fn is_sound(&self) -> bool {
        (PRICES.0..=PRICES.1).contains(&self.price)
    }
}

/// `demand` rounded up to whole units, at least one.
pub(crate) fn whole_units(demand: f64, unit: f64) -> f64 {
    // A hair above a whole number is rounding, not demand.
    ((demand / unit - 1e-9).ceil().max(1.0)) * unit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overspending_makes_capacity_dearer_and_smaller() {
        let quantiles = [5.0, 6.0, 7.0, 8.0, 10.0, 15.0, 30.0];
        let mut budget = Budget::default();
        let before = budget.capacity(&quantiles, 7.0, 1.0);
        (0..500).for_each(|_| budget.settle(30.0, 7.0, 0.8, 7.0, 1.0));
        let after = budget.capacity(&quantiles, 7.0, 1.0);
        assert!(after < before, "{after} {before}");
        (0..500).for_each(|_| budget.settle(1.0, 7.0, 0.8, 7.0, 1.0));
        assert!(budget.capacity(&quantiles, 7.0, 1.0) > after);
    }
}
