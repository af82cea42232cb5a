//! Follows the readings of a counter: which count at once, which wait for the next one, and which are taken back.

use kailash_core::{Error, Value, comparison::display_value, data_warnings};

use super::{
    ChangeLogic, HeldReading, LastValue, Reading,
    meter::{Meter, Movement, change, difference, size},
};
use crate::keyed::{Emitted, Key, an_item_of};

impl ChangeLogic {
    /// Takes the `reading` of a counter, which may be a dip or a wrong one.
    pub(super) fn count(
        &self,
        meter: Meter,
        last: &mut LastValue,
        (key, reading): (&Key, Reading<'_>),
        out: &mut Emitted,
    ) {
        let mut movement = meter.movement(&last.value, reading.value, last.step);
        if matches!(movement, Movement::Plausible | Movement::Doubtful)
            && let Some(former) =
                last.former.take_if(|former| meter.is_back(former, &last.value, reading.value))
        {
            warn_of_wrong_reading(key, &last.value, &former);
            last.take_back(meter, *former);
            movement = meter.movement(&last.value, reading.value, last.step);
        }
        if movement == Movement::Failure {
            warn_of_wrong_reading(key, reading.value, &last.value);
            return;
        }

        let held = last.held.take();
        let is_repeat = held.as_ref().is_some_and(|held| change(&held.value, reading.value) == 0.0);
        let is_confirmed = held.as_ref().is_some_and(|held| held.is_continued_by(reading.value, &last.value));
        if let Some(held) = held.filter(|_| !is_repeat && !is_confirmed) {
            warn_of_wrong_reading(key, &held.value, &last.value);
        }

        match movement {
            Movement::Dip => self.count_nothing(last, reading, false, out),
            _ if !self.config.confirm_restart => self.compare(last, reading, out),
            Movement::Doubtful if !is_confirmed => {
                if size(reading.value) == 0.0 {
                    self.count_nothing(last, reading, !is_repeat && self.config.deadband.is_none(), out);
                }
                let item = reading.item.value.clone();
                last.held =
                    Some(Box::new(HeldReading { item, value: reading.value.clone(), at: reading.at }));
            }
            // It also counts for a held reading, which would come too late for the windows behind the node.
            _ => {
                let is_usual_wrap = meter.wraps_at.is_some() && movement == Movement::Plausible;
                if change(&last.value, reading.value) < 0.0 && !is_usual_wrap {
                    warn_of_restart(key, reading.value, &last.value);
                }
                if is_confirmed {
                    last.former = None;
                    self.compare(last, reading, out);
                } else {
                    self.count_for_now(meter, last, reading, out);
                }
            }
        }
    }

    /// Passes a `reading` with the difference 0, if it `is_change` or unchanged ones pass too.
    fn count_nothing(&self, last: &mut LastValue, reading: Reading<'_>, is_change: bool, out: &mut Emitted) {
        if is_change || self.passes_unchanged(last, reading.at) {
            self.emit(reading, Some(last), Some(Value::Int(0)), out);
            last.passed_at = Some(reading.at);
        }
    }

    /// Counts a `reading` so that the next one can take it back.
    fn count_for_now(&self, meter: Meter, last: &mut LastValue, reading: Reading<'_>, out: &mut Emitted) {
        let before = last.value.clone();
        let former = last.former.take();
        self.compare(last, reading, out);

        // A faulty device repeats its reading. But so does a counter that rests after a restart, and may then leap past
        // its former value.
        let is_restart = |former: &Value| meter.wraps_at.is_none() && change(former, &before) < 0.0;
        last.former = if last.value == before {
            former.filter(|former| !is_restart(former))
        } else {
            Some(Box::new(before))
        };
    }
}

impl HeldReading {
    /// Returns whether the `next` reading has risen from this one, and is on the same side of the `trusted` value.
    fn is_continued_by(&self, next: &Value, trusted: &Value) -> bool {
        change(&self.value, next) > 0.0
            && (change(trusted, &self.value) < 0.0) == (change(trusted, next) < 0.0)
    }
}

impl LastValue {
    /// Returns to the `former` value, because the last reading was wrong.
    fn take_back(&mut self, meter: Meter, former: Value) {
        let mut counted = meter.counted(&former, &self.value);
        if let Some(earlier) = self.excess.take() {
            counted = counted.and_then(|counted| difference(&Value::Int(0), &counted, earlier.as_f64()?));
        }
        self.excess = counted.map(Box::new);
        self.value = former;
    }

    /// Returns the part of an `amount` that has not been counted already.
    pub(super) fn deduct_excess(&mut self, amount: Value) -> Value {
        let Some(excess) = self.excess.take() else { return amount };
        if excess.as_f64() <= amount.as_f64() {
            return difference(&excess, &amount, 0.0).unwrap_or(amount);
        }
        self.excess = difference(&amount, &excess, 0.0).map(Box::new);
        Value::Int(0)
    }
}

/// A wrong reading that was too high, and has been counted, looks like a restart at the next one, so the user must hear of each.
fn warn_of_restart(key: &Key, low: &Value, last: &Value) {
    data_warnings::record("state.restart", || {
        let values = format!("{} after {}", display_value(low), display_value(last));
        let message = format!("{} has read {values}, which counts as a restart or a wrap", an_item_of(key));
        Error::invalid("state.restart", message)
            .with_hint("if the higher reading was wrong, correct the sums, and filter such readings out")
    });
}

pub(super) fn warn_of_wrong_reading(key: &Key, wrong: &Value, last: &Value) {
    data_warnings::record("state.reading", || {
        let mut values = display_value(wrong);
        if !last.is_null() {
            values = format!("{values} after {}", display_value(last));
        }
        let message =
            format!("{} has read {values}, which does not count: it is a wrong reading", an_item_of(key));
        Error::invalid("state.reading", message)
            .with_hint("if the counter really restarts or leaps that quickly, set `confirm_restart: false`")
    });
}
