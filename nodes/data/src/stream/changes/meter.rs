//! How much a counter has counted between two readings, and whether that can be believed.
//!
//! ```text
//! 100  101  100.9  102        a dip: nothing is counted until the value has passed 101
//! 100  101  2      5          a restart: 2 and 3 are counted
//! 100  101  60     65         60 would count too much, and waits. 65 continues from it, and counts for both
//! 100  101  9000   102        9000 waits too. 102 does not continue from it, so it was wrong
//! ```
//! `simulation.rs` scores these rules. Run it before you change one.

use kailash_core::{Value, reading::as_number};

/// The share of its value by which a counter may dip, unless a tolerance is set.
const DEFAULT_TOLERANCE: f64 = 0.1;

/// How many times its last step a reading may count, for that to be believed without the next one.
const PLAUSIBLE_STEPS: f64 = 30.0;

/// The highest values of 16 and 32 bits, by which many devices report a failure.
const FAILURE_CODES: [f64; 4] = [32_767.0, 65_535.0, 2_147_483_647.0, 4_294_967_295.0];

/// The settings of a value that only counts up.
#[derive(Clone, Copy)]
pub(super) struct Meter {
    pub(super) wraps_at: Option<f64>,
    pub(super) tolerance: Option<f64>,
}

/// What a reading is, compared with the last trusted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Movement {
    /// It counts a plausible amount, by a rise, a restart or a wrap.
    Plausible,
    /// It is smaller within the tolerance.
    Dip,
    /// It would count so much that it may be wrong, or it is 0, the usual wrong reading.
    Doubtful,
    /// It has fallen below 0 or leapt to the highest value of a register. Many devices report a failure so.
    Failure,
}

impl Meter {
    /// Judges a `new` reading. `last_step` is the last amount that was counted, if there is one.
    pub(super) fn movement(self, old: &Value, new: &Value, last_step: Option<f64>) -> Movement {
        let change = change(old, new);
        let counted = self.counted(old, new).as_ref().map_or(0.0, size);
        let [old, new] = [old, new].map(size);
        let has_fallen = change < 0.0;

        // If such a rise is wrong, the next readings only dip, and the sum comes out right.
        if change.abs() <= self.tolerance_at(old.max(new)) {
            return if has_fallen { Movement::Dip } else { Movement::Plausible };
        }
        if has_fallen && self.wraps_at.is_none() {
            if new < 0.0 && old >= 0.0 {
                return Movement::Failure;
            }
            if new <= 0.0 {
                return Movement::Doubtful;
            }
        }

        let step = match last_step {
            Some(step) => step,
            None if has_fallen => 1.0,
            // Nothing tells the size of its steps yet.
            None if old == 0.0 => f64::INFINITY,
            None => old.abs(),
        };
        if counted <= PLAUSIBLE_STEPS * step {
            Movement::Plausible
        } else if !has_fallen && FAILURE_CODES.contains(&new) {
            Movement::Failure
        } else {
            Movement::Doubtful
        }
    }

    /// Returns whether the `next` reading is back at the `former` value, so that the `last` one was wrong.
    pub(super) fn is_back(self, former: &Value, last: &Value, next: &Value) -> bool {
        let rise = change(former, next);
        if change(former, last) < 0.0 {
            return rise >= 0.0;
        }
        // A counter that restarts often passes its former values too, but seldom closely.
        change(last, next) < 0.0 && (0.0..self.tolerance_at(size(former))).contains(&rise)
    }

    /// Returns whether the first reading of a counter is one by which devices report a failure.
    pub(super) fn starts_with_failure(self, first: &Value) -> bool {
        let first = size(first);
        self.wraps_at.is_none() && [-1.0].iter().chain(&FAILURE_CODES).any(|code| (code - first).abs() < 0.5)
    }

    fn tolerance_at(self, value: f64) -> f64 {
        self.tolerance.unwrap_or(value.abs() * DEFAULT_TOLERANCE)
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

pub(super) fn size(value: &Value) -> f64 {
    as_number(value).and_then(|number| number.as_f64()).unwrap_or(0.0)
}

/// Returns `new` − `old`, or 0 if one is no number.
pub(super) fn change(old: &Value, new: &Value) -> f64 {
    difference(old, new, 0.0).and_then(|change| change.as_f64()).unwrap_or(0.0)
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
