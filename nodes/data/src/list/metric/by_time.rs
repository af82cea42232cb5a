//! What windows need of an accumulator, because their items come out of order and sessions unite.

use kailash_core::{Result, Value};
use kailash_nodes_kit::field::Field;

use super::{Accumulator, MetricConfig, MetricOp, Weighted, as_f64, is_empty, is_gap, skip, to_number};

impl Accumulator {
    /// Creates an empty accumulator whose first and last value are those with the earliest and the latest time.
    pub(in crate::list) fn by_time(metric: &MetricConfig) -> Self {
        match metric.op {
            op if op.is_weighted() => Self::Weighted(Box::new(Weighted::new(metric))),
            op @ (MetricOp::First | MetricOp::Last) => {
                Self::ByTime { value: Value::Null, at: 0, is_last: op == MetricOp::Last }
            }
            op => Self::new(op),
        }
    }

    /// Fails if [`Accumulator::add_value`] would.
    pub(in crate::list) fn check(&self, field: &Field, value: &Value) -> Result<()> {
        let is_numeric = matches!(self, Self::Sum { .. } | Self::Moments { .. });
        if is_numeric && to_number(value).is_none() && !is_empty(value) && !is_gap(value) {
            skip(field, value)
        } else {
            Ok(())
        }
    }

    /// Adds the `new` value that an item has in `field`, or the item itself, at `time`.
    pub(in crate::list) fn add_at(&mut self, field: Option<&Field>, new: &Value, time: i64) -> Result<()> {
        match (self, field) {
            (Self::ByTime { value, at, is_last }, _) => {
                if !is_empty(new) && (value.is_null() || (time >= *at) == *is_last) {
                    *value = new.clone();
                    *at = time;
                }
                Ok(())
            }
            (other, Some(field)) => other.add_value(field, new.clone()),
            (other, None) => other.add(None, new),
        }
    }

    /// Adds all that `later` holds. Moments unite as in T. F. Chan, G. H. Golub and R. J. LeVeque, "Updating formulae and
    /// a pairwise algorithm for computing sample variances", 1979.
    pub(in crate::list) fn merge(&mut self, field: Option<&Field>, later: Self) {
        match (self, later) {
            (own, Self::Unknown) => *own = Self::Unknown,
            (Self::Count(n), Self::Count(more)) => *n += more,
            (own @ Self::Sum { .. }, Self::Sum { integer_sum: more, sum, correction }) => {
                let exact =
                    if let Self::Sum { integer_sum, .. } = own { integer_sum.zip(more) } else { None };
                [sum, correction]
                    .into_iter()
                    .filter(|part| !part.is_nan())
                    .for_each(|part| own.add_number(&part.into()));
                if let Self::Sum { integer_sum, .. } = own {
                    *integer_sum = exact.and_then(|(own, more)| own.checked_add(more));
                }
            }
            (
                Self::Moments { n, mean, squares, .. },
                Self::Moments { n: more, mean: other, squares: added, .. },
            ) if more > 0 => {
                let delta = other - *mean;
                let share = as_f64(more) / as_f64(*n + more);
                *squares += added + delta * delta * as_f64(*n) * share;
                *mean += delta * share;
                *n += more;
            }
            (Self::List(values), Self::List(more)) => values.extend(more),
            // Two spellings of one key have each held a value for the same time.
            (own @ Self::Weighted(_), _) => *own = Self::Unknown,
            // Neither kind refuses a value.
            (own, Self::Extreme { best: Some(best), .. }) => drop(own.add_at(field, &best, 0)),
            (own, Self::ByTime { value, at, .. }) => drop(own.add_at(field, &value, at)),
            _ => {}
        }
    }
}
