//! Follows the readings of a counter: which count at once, which wait for the next one, and which are taken back.

use kailash_core::{Error, Value, comparison::display_value, data_warnings};

use super::{
    ChangeLogic, HeldReading, LastValue, Reading,
    meter::{Meter, Movement, change, difference},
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
        last.review_last_reading(meter, key, reading.value);

        let movement = meter.movement(&last.value, reading.value, last.step);
        let mut is_confirmed = !self.config.confirm_restart
            || last.has_read_zero && matches!(movement, Movement::Fall | Movement::Restart);
        if let Some(held) = last.held.take_if(|_| movement != Movement::Failure) {
            match meter.bears_out(&last.value, &held.value, (reading.value, movement)) {
                // This reading counts for both. The held one would come too late for the windows behind the node.
                Some(true) if movement == Movement::Leap => is_confirmed = true,
                Some(true) => {
                    warn_of_restart(key, &held.value, &last.value);
                    is_confirmed = true;
                }
                Some(false) => warn_of_wrong_reading(key, &held.value, &last.value),
                None => {}
            }
        }

        let is_wrap = change(&last.value, reading.value) < 0.0;
        match movement {
            Movement::Forward if !self.config.confirm_restart || is_wrap => self.compare(last, reading, out),
            Movement::Restart | Movement::Fall | Movement::Leap | Movement::Zero if is_confirmed => {
                self.compare(last, reading, out);
            }
            Movement::Forward | Movement::Restart => self.count_for_now(last, reading, out),
            Movement::Fall | Movement::Leap => {
                let item = reading.item.value.clone();
                last.held =
                    Some(Box::new(HeldReading { item, value: reading.value.clone(), at: reading.at }));
            }
            Movement::Failure => warn_of_wrong_reading(key, reading.value, &last.value),
            Movement::Dip | Movement::Zero => {
                let is_zero = movement == Movement::Zero;
                let is_change = is_zero && !last.has_read_zero && self.config.deadband.is_none();
                last.has_read_zero = is_zero;
                if is_change || self.passes_unchanged(last, reading.at) {
                    self.emit(reading, Some(last), Some(Value::Int(0)), out);
                    last.passed_at = Some(reading.at);
                }
            }
        }
    }

    /// Counts a `reading` so that the next one can take it back.
    fn count_for_now(&self, last: &mut LastValue, reading: Reading<'_>, out: &mut Emitted) {
        let former = last.value.clone();
        self.compare(last, reading, out);

        // Below the deadband, nothing has been counted yet.
        if last.value != former {
            last.former = Some(Box::new(former));
        }
    }
}

impl LastValue {
    /// Lets the `next` reading refute the last one, which has been counted already.
    fn review_last_reading(&mut self, meter: Meter, key: &Key, next: &Value) {
        if meter.movement(&self.value, next, self.step) == Movement::Failure {
            return;
        }
        let Some(former) = self.former.take() else { return };

        if meter.refutes(&former, &self.value, next) {
            warn_of_wrong_reading(key, &self.value, &former);
            self.take_back(meter, *former);
        } else if change(&former, &self.value) < 0.0 {
            warn_of_restart(key, &self.value, &former);
        }
    }

    /// Returns to the `former` value, because the last reading was wrong.
    fn take_back(&mut self, meter: Meter, former: Value) {
        let mut counted = meter.counted(&former, &self.value);
        if let Some(earlier) = self.excess.take() {
            counted = counted.and_then(|counted| difference(&Value::Int(0), &counted, earlier.as_f64()?));
        }
        self.excess = counted.map(Box::new);
        self.value = former;
        self.step = None;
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
