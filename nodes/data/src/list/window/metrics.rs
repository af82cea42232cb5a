//! The metrics of a window: those of `Aggregate`, with `first` and `last` by the time of the items.

use kailash_core::{Result, Text, Value};
use kailash_nodes_kit::field::Field;
use smallvec::SmallVec;

use crate::{
    keyed::{is_bad_reading, is_spoiled, value_bytes},
    list::metric::{Accumulator, Metrics},
};

/// Each metric with its name, its field and its empty accumulator.
pub(super) struct WindowMetrics(Vec<(Text, Option<Field>, Accumulator)>);

impl WindowMetrics {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let metrics = metrics.0.iter().map(|(name, metric)| {
            (name.clone(), metric.field.as_deref().map(Field::new), Accumulator::by_time(metric.op))
        });
        Self(metrics.collect())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns those of an item's `values` that a `list` metric keeps.
    pub(super) fn listed<'v>(&self, values: &'v [Value]) -> impl Iterator<Item = &'v Value> {
        let pairs = self.0.iter().zip(values);
        pairs
            .filter(|((.., empty), value)| matches!(empty, Accumulator::List(_)) && !value.is_null())
            .map(|(_, value)| value)
    }

    /// Returns the memory of those of an item's `values` that the `first` metrics keep, and that for the `last` metrics.
    pub(super) fn first_and_last_bytes(&self, values: &[Value]) -> (u64, u64) {
        let mut first = 0;
        let mut last = 0;
        for ((.., empty), value) in self.0.iter().zip(values) {
            match empty {
                Accumulator::ByTime { is_last: false, .. } => first += value_bytes(value),
                Accumulator::ByTime { is_last: true, .. } => last += value_bytes(value),
                _ => {}
            }
        }
        (first, last)
    }

    pub(super) fn fields(&self) -> Vec<Field> {
        self.0.iter().filter_map(|(_, field, _)| field.clone()).collect()
    }

    /// Returns what stored accumulators depend on. Result names may change.
    pub(super) fn settings(&self) -> Value {
        let metrics = self.0.iter().map(|(_, field, empty)| {
            Value::list(vec![field.as_ref().map(Field::name).into(), empty.encode()])
        });
        metrics.collect()
    }

    pub(super) fn empty(&self) -> Box<[Accumulator]> {
        self.0.iter().map(|(.., empty)| empty.clone()).collect()
    }

    /// Returns the value of `item` for each metric.
    ///
    /// # Errors
    /// A value that [`WindowMetrics::add`] would refuse, so that an item counts in all metrics or in none.
    pub(super) fn read(&self, item: &Value) -> Result<SmallVec<[Value; 4]>> {
        let is_bad = is_bad_reading(item);
        let mut values = SmallVec::new();
        for (_, field, empty) in &self.0 {
            let value = match field {
                None => item.clone(),
                Some(field) if is_bad && is_spoiled(item, field.name()) => Value::Null,
                Some(field) => {
                    let value = field.get(item).unwrap_or_default();
                    empty.check(field, &value)?;
                    value
                }
            };
            values.push(value);
        }
        Ok(values)
    }

    /// Returns whether the metrics have fields, and `item` has a value in none of them.
    pub(super) fn lacks_all_fields(&self, item: &Value) -> bool {
        let mut fields = self.0.iter().filter_map(|(_, field, _)| field.as_ref()).peekable();
        fields.peek().is_some() && fields.all(|field| field.get(item).is_none_or(|value| value.is_null()))
    }

    pub(super) fn add(&self, accumulators: &mut [Accumulator], values: &[Value], time: i64) -> Result<()> {
        for ((accumulator, value), (_, field, _)) in accumulators.iter_mut().zip(values).zip(&self.0) {
            accumulator.add_at(field.as_ref(), value, time)?;
        }
        Ok(())
    }

    /// Adds the accumulators of a `later` window.
    pub(super) fn merge(&self, accumulators: &mut [Accumulator], later: Box<[Accumulator]>) {
        for ((accumulator, later), (_, field, _)) in accumulators.iter_mut().zip(later).zip(&self.0) {
            accumulator.merge(field.as_ref(), later);
        }
    }

    pub(super) fn results(&self, accumulators: Box<[Accumulator]>) -> impl Iterator<Item = (Text, Value)> {
        self.0.iter().zip(accumulators).map(|((name, ..), accumulator)| (name.clone(), accumulator.finish()))
    }
}
