//! How much a counter has counted between two readings, and what an odd reading means.
//!
//! ```text
//! 100  103  102.9  104        a dip: nothing is counted until the value has passed 103
//! 100  103  0      104        a wrong reading: the next one is back, so 1 is counted
//! 100  103  2      5          a restart: 2 and 3 are counted
//! 100  103  60     104        a wrong reading: 60 is too much for a restart, and waits for the next one, which is back
//! 100  103  9000   104        the same for a leap
//! ```

use kailash_core::{Value, reading::as_number};

/// The share of its value by which a counter may dip, unless a tolerance is set.
const DEFAULT_TOLERANCE: f64 = 0.1;

/// The share of its range that a counter may count across its end, for that to be believed at once. A reading of 0 is the
/// usual wrong one, so it gets less.
const PLAUSIBLE_WRAP: f64 = 0.1;
const PLAUSIBLE_WRAP_TO_ZERO: f64 = 0.01;

/// How many times its last step a counter may count at once, for that to be believed without the next reading.
const PLAUSIBLE_STEPS: f64 = 100.0;

/// How many times its last step a counter may have counted since a restart, for that to be believed at once.
const PLAUSIBLE_STEPS_SINCE_RESTART: f64 = 10.0;

/// The same limit before the counter has taken a step, as a share of its former value.
const PLAUSIBLE_SHARE_SINCE_RESTART: f64 = 0.05;

/// How many times its value a counter may count at once before it has taken a step.
const PLAUSIBLE_GROWTH: f64 = 10.0;

/// The share of a rise, and of the value before it, within which the next reading is back at that value.
const BACK_SHARE: f64 = 0.1;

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
    /// It is no smaller, or has just wrapped around.
    Forward,
    /// It is smaller within the tolerance.
    Dip,
    /// It is 0, which counts nothing whether or not the counter has restarted.
    Zero,
    /// It is so low that counting it as a restart can do little harm.
    Restart,
    /// It is a restart or a wrong reading.
    Fall,
    /// It is far higher than its earlier steps suggest, and may be a wrong reading.
    Leap,
    /// It has fallen below 0 or leapt to the highest value of a register. Many devices report a failure so.
    Failure,
}

impl Meter {
    /// Judges a `new` reading. `last_step` is the last amount that was counted, if there is one.
    pub(super) fn movement(self, old: &Value, new: &Value, last_step: Option<f64>) -> Movement {
        let change = change(old, new);
        let [old, new] = [old, new].map(size);
        if change >= 0.0 {
            return self.rise(change, new, last_step);
        }
        if -change <= self.tolerance_at(old) {
            return Movement::Dip;
        }

        let plausible = if new == 0.0 { PLAUSIBLE_WRAP_TO_ZERO } else { PLAUSIBLE_WRAP };
        if self.wraps_at.is_some_and(|range| change + range <= range * plausible) {
            Movement::Forward
        } else if new < 0.0 && old >= 0.0 && self.wraps_at.is_none() {
            Movement::Failure
        } else if new == 0.0 {
            Movement::Zero
        } else if self.wraps_at.is_none() && new > 0.0 && new <= plausible_since_restart(old, last_step) {
            Movement::Restart
        } else {
            Movement::Fall
        }
    }

    /// Returns whether the `next` reading, with its `movement` from the `trusted` one, shows that a `held` one was right.
    /// Returns `None` if it only repeats a leap, as a faulty device does.
    pub(super) fn bears_out(
        self,
        trusted: &Value,
        held: &Value,
        (next, movement): (&Value, Movement),
    ) -> Option<bool> {
        if change(trusted, held) < 0.0 {
            return Some(matches!(movement, Movement::Fall | Movement::Restart));
        }

        let further = change(held, next);
        if further == 0.0 { None } else { Some(further > 0.0) }
    }

    /// Returns whether the `next` reading is back at the `former` value, so that the `last` one was wrong.
    pub(super) fn refutes(self, former: &Value, last: &Value, next: &Value) -> bool {
        let rise = change(former, last);
        if rise < 0.0 {
            return matches!(
                self.movement(former, next, Some(size(last))),
                Movement::Forward | Movement::Dip
            );
        }

        // A counter that restarts often passes its former values too, but in steps of their size.
        let real_rise = change(former, next);
        let is_back = real_rise > 0.0 && real_rise < rise.min(size(former)) * BACK_SHARE;
        is_back && self.movement(last, next, None) != Movement::Dip
    }

    /// Returns whether the first reading of a counter is one by which devices report a failure.
    pub(super) fn starts_with_failure(self, first: &Value) -> bool {
        let first = size(first);
        self.wraps_at.is_none() && [-1.0].iter().chain(&FAILURE_CODES).any(|code| (code - first).abs() < 0.5)
    }

    /// Judges a reading that has risen by `change` to `new`.
    fn rise(self, change: f64, new: f64, last_step: Option<f64>) -> Movement {
        // If such a reading is wrong, the next ones only dip, and the sum comes out right.
        if change <= self.tolerance_at(new) {
            return Movement::Forward;
        }

        let is_leap = last_step.map(|step| change > PLAUSIBLE_STEPS * step);
        if FAILURE_CODES.contains(&new) && is_leap != Some(false) {
            Movement::Failure
        } else if is_leap
            .unwrap_or(new > change && change > PLAUSIBLE_STEPS.max(PLAUSIBLE_GROWTH * (new - change)))
        {
            Movement::Leap
        } else {
            Movement::Forward
        }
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

fn plausible_since_restart(old: f64, last_step: Option<f64>) -> f64 {
    match last_step {
        Some(step) => step * PLAUSIBLE_STEPS_SINCE_RESTART,
        None => old * PLAUSIBLE_SHARE_SINCE_RESTART,
    }
}

fn size(value: &Value) -> f64 {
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
