//! Chooses a capacity from the demand quantiles and the target utilization.
//!
//! Over time, the provided capacity must not exceed `demand / target utilization`. Within that budget, capacity should
//! prevent as much shortage as possible. Each step therefore picks the capacity that maximizes `P(demand <= capacity) -
//! price * capacity`. This is the newsvendor rule, with the price of capacity as the multiplier of the constraint. The
//! price rises while the budget is exceeded and falls otherwise.

use serde::{Deserialize, Serialize};

use super::Outcome;
use super::mixture::LEVELS;

/// The limits of the price, in probability per mean demand.
const PRICE_RANGE: (f64, f64) = (0.000_5, 5.0);
/// How fast the price adapts to overspending or underspending.
const PRICE_LEARNING_RATE: f64 = 0.01;
/// Extrapolated quantiles above the highest one. Each has an assumed level and a distance, in multiples of the span
/// from the median to the highest quantile.
///
/// With calm demand, the budget allows more capacity than the highest forecast quantile.
const TAIL_QUANTILES: [(f64, f64); 5] =
    [(0.993, 0.25), (0.996, 0.6), (0.998, 1.0), (0.999, 1.6), (0.999_7, 3.0)];

/// The current price of capacity.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct CapacityBudget {
    price: f64,
}

impl Default for CapacityBudget {
    fn default() -> Self {
        Self { price: 0.05 }
    }
}

impl CapacityBudget {
    /// Returns the capacity with the highest utility at the current price, in multiples of `unit` and at least one
    /// unit.
    pub(crate) fn capacity(&self, quantiles: &[f64; LEVELS.len()], mean_demand: f64, unit: f64) -> f64 {
        let price = self.price / mean_demand.max(unit);
        let mut best = (f64::NEG_INFINITY, unit);
        let [_, _, median, .., highest] = *quantiles;
        let tail = TAIL_QUANTILES.map(|(level, distance)| (level, highest + distance * (highest - median)));
        for (level, quantile) in LEVELS.into_iter().zip(*quantiles).chain(tail) {
            let capacity = whole_units(quantile, unit);
            let utility = level - price * capacity;
            if utility > best.0 {
                best = (utility, capacity);
            }
        }
        best.1
    }

    /// Updates the price from the provided and used capacity of one step and the target utilization.
    ///
    /// The minimum of one unit never counts as overspending. Otherwise an idle night would cause a shortage the next
    /// morning.
    pub(crate) fn record_step(&mut self, provided: f64, used: f64, target: f64, mean_demand: f64, unit: f64) {
        let overspent = provided - used / target;
        let overspent = if provided <= unit { overspent.min(0.0) } else { overspent };
        let change = (PRICE_LEARNING_RATE * overspent / mean_demand.max(unit)).clamp(-0.5, 0.5);
        self.price = (self.price * change.exp()).clamp(PRICE_RANGE.0, PRICE_RANGE.1);
    }

    /// Updates the price from the outcome of a past decision. An outcome weighs as much as a dozen steps.
    pub(crate) fn record_outcome(&mut self, outcome: Outcome) {
        let change: f64 = match outcome {
            Outcome::TooLittle => -0.2,
            Outcome::Right => 0.0,
            Outcome::TooMuch => 0.2,
        };
        self.price = (self.price * change.exp()).clamp(PRICE_RANGE.0, PRICE_RANGE.1);
    }

    /// Returns whether a deserialized budget is usable.
    pub(crate) fn is_valid(&self) -> bool {
        (PRICE_RANGE.0..=PRICE_RANGE.1).contains(&self.price)
    }
}

/// Rounds `demand` up to whole units, at least one.
pub(crate) fn whole_units(demand: f64, unit: f64) -> f64 {
    // A tiny excess over a whole number is rounding error, not demand.
    ((demand / unit - 1e-9).ceil().max(1.0)) * unit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overspending_raises_the_price_and_lowers_the_capacity() {
        let quantiles = [5.0, 6.0, 7.0, 8.0, 10.0, 15.0, 30.0];
        let mut budget = CapacityBudget::default();
        let before = budget.capacity(&quantiles, 7.0, 1.0);
        (0..500).for_each(|_| budget.record_step(30.0, 7.0, 0.8, 7.0, 1.0));
        let after = budget.capacity(&quantiles, 7.0, 1.0);
        assert!(after < before, "{after} {before}");
        (0..500).for_each(|_| budget.record_step(1.0, 7.0, 0.8, 7.0, 1.0));
        assert!(budget.capacity(&quantiles, 7.0, 1.0) > after);
    }
}
