//! How much a counter has counted between two readings, and what a smaller reading means.
//!
//! ```text
//! 100  103  102.9  104        a dip: nothing is counted until the value has passed 103
//! 100  103  0      104        a wrong reading: the next one is back, so 1 is counted
//! 100  103  2      5          a restart: the next one is low too, so 2 and 3 are counted
//! ```

use kailash_core::{Value, comparison::as_number};

/// The share of its value by which a counter may dip, unless a tolerance is set.
const DEFAULT_TOLERANCE: f64 = 0.1;

/// The share of its range that a counter may count across its end, for that to be believed at once. A reading of 0 is the
/// usual wrong one, so it gets less.
const PLAUSIBLE_WRAP: f64 = 0.1;
const PLAUSIBLE_WRAP_TO_ZERO: f64 = 0.01;

/// The settings of a value that only counts up.
#[derive(Clone, Copy)]
pub(super) struct Meter {
    pub(super) wraps_at: Option<f64>,
    pub(super) tolerance: Option<f64>,
}

/// What a reading is, compared with the last trusted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Movement {
    /// It is no smaller, or has just wrapped around.
    Forward,
    /// It is smaller within the tolerance.
    Dip,
    /// It is 0, which counts nothing whether or not the counter has restarted.
    Zero,
    /// It is a restart or a wrong reading.
    Fall,
    /// It has fallen below 0, as the -1 by which many devices report a failure.
    Negative,
}

impl Meter {
    pub(super) fn movement(self, old: &Value, new: &Value) -> Movement {
        let change = difference(old, new, 0.0).and_then(|change| change.as_f64()).unwrap_or(0.0);
        if change >= 0.0 {
            return Movement::Forward;
        }

        let [old, new] = [old, new].map(|value| as_number(value).and_then(|n| n.as_f64()).unwrap_or(0.0));
        if -change <= self.tolerance.unwrap_or(old.abs() * DEFAULT_TOLERANCE) {
            return Movement::Dip;
        }

        let plausible = if new == 0.0 { PLAUSIBLE_WRAP_TO_ZERO } else { PLAUSIBLE_WRAP };
        if self.wraps_at.is_some_and(|range| change + range <= range * plausible) {
            Movement::Forward
        } else if new < 0.0 && old >= 0.0 && self.wraps_at.is_none() {
            Movement::Negative
        } else if new == 0.0 {
            Movement::Zero
        } else {
            Movement::Fall
        }
    }

    /// Returns what was counted from `old` to `new`, if a smaller `new` is a restart or a wrap.
    pub(super) fn counted(self, old: &Value, new: &Value) -> Option<Value> {
        let change = difference(old, new, 0.0)?;
        match self.wraps_at {
            _ if change.as_f64()? >= 0.0 => Some(change),
            Some(range) => difference(old, new, range),
            None => as_number(new),
        }
    }
}

/// Returns `new` − `old` + `carry`, if both values are numbers. It is exact if all three are whole.
pub(super) fn difference(old: &Value, new: &Value, carry: f64) -> Option<Value> {
    let old = as_number(old)?;
    let new = as_number(new)?;
    if let (Some(old), Some(new), Some(carry)) = (whole(&old), whole(&new), whole_float(carry)) {
        let exact = new - old + carry;
        if let Ok(exact) = i64::try_from(exact) {
            return Some(Value::Int(exact));
        }
        if let Ok(exact) = u64::try_from(exact) {
            return Some(Value::UInt(exact));
        }
    }

    let old = old.as_f64()?;
    let new = new.as_f64()?;
    Some(rounded(new - old + carry, new.abs().max(old.abs())).into())
}

fn whole(number: &Value) -> Option<i128> {
    number.as_i64().map(i128::from).or(number.as_u64().map(i128::from))
}

#[expect(clippy::cast_possible_truncation, reason = "the number is whole, and its size is checked")]
fn whole_float(number: f64) -> Option<i128> {
    (number.fract() == 0.0 && number.abs() < 1e30).then_some(number as i128)
}

/// Removes the noise of binary fractions, so that 20.3 − 20.1 reaches a deadband of 0.2.
fn rounded(difference: f64, magnitude: f64) -> f64 {
    let scale = 10_f64.powf(13.0 - magnitude.abs().max(1.0).log10().ceil());
    (difference * scale).round() / scale
}
