//! The metrics in which a value counts for as long as it holds.
//!
//! ```text
//! kW     2 ──────────┐               time_mean  (2 * 45 + 6 * 15) / 60 = 3
//!                    └ 6 ───         integral   2 * 0.75 + 6 * 0.25 = 3 kWh
//!        8:00       8:45    9:00
//! ```

use kailash_core::{Error, Map, Result, Text, Value, comparison::display_value, data_warnings, value};
use kailash_nodes_kit::{field::Field, seconds::SECOND};

use super::{MetricConfig, MetricOp, is_empty, is_gap, skip, to_number};
use crate::keyed::Micros;

/// The limits on the values whose times one window keeps apart.
const MAX_STATES: usize = 64;
const MAX_STATE_BYTES: usize = 128;
/// The name under which further values are counted together.
const OTHER_STATES: &str = "(other)";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WeightedKind {
    Mean,
    Integral,
    /// The time for which a condition holds.
    Condition,
    /// The time for which each value holds.
    States,
}

/// The running state of such a metric in one window.
#[derive(Clone, Debug)]
pub(in crate::list) struct Weighted {
    kind: WeightedKind,
    /// The time that counts as 1. It is not stored, so it can change at any moment.
    unit: Micros,
    /// For how long any value has held.
    covered: Micros,
    /// The sum of each number times the microseconds for which it has held.
    area: f64,
    by_state: Vec<(Text, Micros)>,
}

#[expect(clippy::cast_precision_loss, reason = "2^53 microseconds are 285 years")]
fn as_f64(time: Micros) -> f64 {
    time as f64
}

impl Weighted {
    pub(super) fn new(metric: &MetricConfig) -> Self {
        let kind = match metric.op {
            MetricOp::TimeMean => WeightedKind::Mean,
            MetricOp::Integral => WeightedKind::Integral,
            _ if metric.when.is_some() => WeightedKind::Condition,
            _ => WeightedKind::States,
        };
        let unit = metric.unit.map_or(SECOND, |unit| unit.0);
        Self { kind, unit, covered: 0, area: 0.0, by_state: Vec::new() }
    }

    /// Returns what holds from an item on that has `value` in `field`. A gap gives null.
    pub(in crate::list) fn read(&self, field: &Field, value: &Value) -> Result<Value> {
        if is_empty(value) {
            return Ok(Value::Null);
        }
        if self.kind != WeightedKind::States {
            return match to_number(value) {
                Some(number) => Ok(number),
                None => skip(field, value).map(|()| Value::Null),
            };
        }

        let name = match value {
            Value::Str(text) => text.trim().to_owned(),
            Value::Float(_) if is_gap(value) => return Ok(Value::Null),
            // A sender may write one state as 1 and as 1.0.
            Value::Float(number) => number.to_string(),
            other => other.to_json()?,
        };
        if name.len() > MAX_STATE_BYTES {
            let message = format!(
                "field `{}` is {}, which is too long for the name of a state",
                field.name(),
                display_value(value)
            );
            return Err(Error::invalid("aggregate.states", message));
        }
        Ok(name.into())
    }

    /// Counts a `value` from [`Weighted::read`], or the truth of a condition, for a span of `length`.
    pub(in crate::list) fn add_span(&mut self, value: &Value, length: Micros) {
        self.covered += length;
        match (self.kind, value) {
            (WeightedKind::States, Value::Str(name)) => self.add_state(name, length),
            (WeightedKind::Condition, holds) if holds.is_truthy() => self.area += as_f64(length),
            (WeightedKind::Mean | WeightedKind::Integral, number) => {
                self.area += number.as_f64().unwrap_or_default() * as_f64(length);
            }
            _ => {}
        }
    }

    fn add_state(&mut self, name: &str, length: Micros) {
        if let Some((_, time)) = self.by_state.iter_mut().find(|(known, _)| known == name) {
            *time += length;
        } else if self.by_state.len() < MAX_STATES || name == OTHER_STATES {
            self.by_state.push((name.into(), length));
        } else {
            data_warnings::record("aggregate.states", || {
                let message = format!(
                    "a window has more than {MAX_STATES} states, and counts the others as `{OTHER_STATES}`"
                );
                Error::invalid("aggregate.states", message)
                    .with_hint("for a measured value, use `when`, as in `amps > 2`")
            });
            self.add_state(OTHER_STATES, length);
        }
    }

    /// Estimates its memory.
    pub(in crate::list) fn bytes(&self) -> u64 {
        let states: usize =
            self.by_state.iter().map(|(name, _)| name.len() + size_of::<(Text, Micros)>()).sum();
        (size_of::<Self>() + states) as u64
    }

    /// Returns the value of the metric, which is null if no value has held in the window.
    pub(super) fn finish(self) -> Value {
        let in_units = |amount: f64| Value::Float(amount / as_f64(self.unit));
        match self.kind {
            _ if self.covered == 0 => Value::Null,
            WeightedKind::Mean => Value::Float(self.area / as_f64(self.covered)),
            WeightedKind::Integral | WeightedKind::Condition => in_units(self.area),
            WeightedKind::States => self
                .by_state
                .iter()
                .map(|(name, time)| (name.clone(), in_units(as_f64(*time))))
                .collect::<Map>()
                .into(),
        }
    }

    pub(super) fn encode(&self) -> Vec<Value> {
        let kind = match self.kind {
            WeightedKind::Mean => "time_mean",
            WeightedKind::Integral => "integral",
            WeightedKind::Condition | WeightedKind::States => "duration",
        };
        let by_state = self.by_state.iter().map(|(name, time)| value!([(name.clone()), (*time)])).collect();
        vec![kind.into(), self.covered.into(), self.area.to_bits().into(), by_state]
    }

    pub(super) fn decode(&self, stored: &[Value]) -> Option<Self> {
        let [_, covered, area, by_state] = stored else { return None };
        let by_state = kailash_core::from_value(by_state).ok()?;
        Some(Self { covered: covered.as_i64()?, area: f64::from_bits(area.as_u64()?), by_state, ..*self })
    }
}
