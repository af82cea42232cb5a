//! The metrics of a window: those of `Aggregate`, with `first` and `last` by the time of the items.

use std::collections::BTreeMap;

use kailash_core::{
    Result, Text, Value,
    expr::PartialExpr,
    reading::{Quality, is_gap},
};
use kailash_nodes_kit::field::{Field, ITEM};
use smallvec::SmallVec;

use super::held::end_of_value;
use crate::{
    keyed::{eval_unless_absent, is_spoiled, meets_gap, reading_around, value_bytes},
    list::metric::{Accumulator, Metrics, Weighted},
};

pub(super) struct WindowMetrics {
    /// Each metric with its name, its field and its empty accumulator.
    metrics: Vec<(Text, Option<Field>, Accumulator)>,
    /// The conditions of the metrics that have `when`, by their position.
    conditions: BTreeMap<usize, PartialExpr>,
    /// The readings of the metrics with a field such as `boiler.value`, by their position.
    readings: BTreeMap<usize, Field>,
}

impl WindowMetrics {
    pub(super) fn new(metrics: &Metrics) -> Result<Self> {
        let mut all = Self { metrics: Vec::new(), conditions: BTreeMap::new(), readings: BTreeMap::new() };
        for (position, (name, metric)) in metrics.0.iter().enumerate() {
            let field = metric.field.as_deref().map(Field::new);
            if let Some(reading) = field.as_ref().and_then(reading_around) {
                all.readings.insert(position, reading);
            }
            all.metrics.push((name.clone(), field, Accumulator::by_time(metric)));
            if let Some(when) = &metric.when {
                let condition =
                    PartialExpr::condition(when).map_err(|error| error.at(format!("metrics.{name}.when")))?;
                all.conditions.insert(position, condition);
            }
        }
        Ok(all)
    }

    /// Returns for each metric whether it is weighted by time.
    pub(super) fn weighted(&self) -> impl Iterator<Item = bool> {
        self.metrics.iter().map(|(.., empty)| matches!(empty, Accumulator::Weighted(_)))
    }

    pub(super) fn len(&self) -> usize {
        self.metrics.len()
    }

    /// Returns those of an item's `values` that a `list` metric keeps.
    pub(super) fn listed<'v>(&self, values: &'v [Value]) -> impl Iterator<Item = &'v Value> {
        let pairs = self.metrics.iter().zip(values);
        pairs
            .filter(|((.., empty), value)| matches!(empty, Accumulator::List(_)) && !value.is_null())
            .map(|(_, value)| value)
    }

    /// Returns the memory of those of an item's `values` that the `first` metrics keep, and that for the `last` metrics.
    pub(super) fn first_and_last_bytes(&self, values: &[Value]) -> (u64, u64) {
        let mut first = 0;
        let mut last = 0;
        for ((.., empty), value) in self.metrics.iter().zip(values) {
            match empty {
                Accumulator::ByTime { is_last: false, .. } => first += value_bytes(value),
                Accumulator::ByTime { is_last: true, .. } => last += value_bytes(value),
                _ => {}
            }
        }
        (first, last)
    }

    pub(super) fn fields(&self) -> Vec<Field> {
        let mut fields: Vec<Field> = self.metrics.iter().filter_map(|(_, field, _)| field.clone()).collect();
        for lookup in self.conditions.values().flat_map(PartialExpr::needs) {
            fields.extend(lookup.iter().find(|step| *step != ITEM).map(|name| Field::new(name)));
        }
        fields
    }

    /// Returns what stored accumulators depend on. Result names may change.
    pub(super) fn settings(&self) -> Value {
        let metrics = self.metrics.iter().enumerate().map(|(position, (_, field, empty))| {
            let source = match self.conditions.get(&position) {
                Some(when) => Value::list(vec![when.expression().source().clone().into()]),
                None => field.as_ref().map(Field::name).into(),
            };
            Value::list(vec![source, empty.encode()])
        });
        metrics.collect()
    }

    pub(super) fn empty(&self) -> Box<[Accumulator]> {
        self.metrics.iter().map(|(.., empty)| empty.clone()).collect()
    }

    /// Returns the value of `item` for each metric.
    ///
    /// # Errors
    /// A value that [`WindowMetrics::add`] would refuse, so that an item counts in all metrics or in none.
    pub(super) fn read(&self, item: &Value) -> Result<SmallVec<[Value; 4]>> {
        let mut values = SmallVec::new();
        for (position, (_, field, empty)) in self.metrics.iter().enumerate() {
            let value = match (field, empty) {
                (None, Accumulator::Weighted(_)) => held_truth(&self.conditions[&position], item)?,
                (None, _) => item.clone(),
                (Some(field), Accumulator::Weighted(weighted)) => {
                    match self.value_in(item, position, field) {
                        Some(value) => held_value(weighted, field, &value)?,
                        None => Value::Null,
                    }
                }
                (Some(field), _) => {
                    let mut value = self.value_in(item, position, field).unwrap_or_default();
                    if Quality::of(&value) == Quality::Bad {
                        value = Value::Null;
                    }
                    empty.check(field, &value)?;
                    value
                }
            };
            values.push(value);
        }
        Ok(values)
    }

    /// Returns what `item` has in the `field` of the metric at `position`. The value of a bad reading is null.
    fn value_in(&self, item: &Value, position: usize, field: &Field) -> Option<Value> {
        let is_bad = match self.readings.get(&position).and_then(|reading| reading.get(item)) {
            Some(reading) => Quality::of(&reading) == Quality::Bad,
            None => is_spoiled(item, field.name()),
        };
        if is_bad { Some(Value::Null) } else { field.get(item) }
    }

    /// Returns whether the metrics have fields, and `item` has a value in none of them.
    pub(super) fn lacks_all_fields(&self, item: &Value) -> bool {
        let mut fields = self.metrics.iter().filter_map(|(_, field, _)| field.as_ref()).peekable();
        let has_any = fields.peek().is_some() || !self.conditions.is_empty();
        let mut needed = self.conditions.values().flat_map(PartialExpr::needs);
        has_any
            && fields.all(|field| field.get(item).is_none_or(|value| value.is_null()))
            && needed.all(|lookup| item.get(&lookup[0]).is_none_or(Value::is_null))
    }

    pub(super) fn add(&self, accumulators: &mut [Accumulator], values: &[Value], time: i64) -> Result<()> {
        for ((accumulator, value), (_, field, _)) in accumulators.iter_mut().zip(values).zip(&self.metrics) {
            accumulator.add_at(field.as_ref(), value, time)?;
        }
        Ok(())
    }

    /// Adds the accumulators of a `later` window.
    pub(super) fn merge(&self, accumulators: &mut [Accumulator], later: Box<[Accumulator]>) {
        for ((accumulator, later), (_, field, _)) in accumulators.iter_mut().zip(later).zip(&self.metrics) {
            accumulator.merge(field.as_ref(), later);
        }
    }

    pub(super) fn results(&self, accumulators: Box<[Accumulator]>) -> impl Iterator<Item = (Text, Value)> {
        self.metrics
            .iter()
            .zip(accumulators)
            .map(|((name, ..), accumulator)| (name.clone(), accumulator.finish()))
    }
}

/// Returns what holds from an item on that has `value` in the `field` of a weighted metric.
fn held_value(metric: &Weighted, field: &Field, value: &Value) -> Result<Value> {
    let held = if is_gap(value) { Value::Null } else { metric.read(field, value)? };
    Ok(if held.is_null() { end_of_value() } else { held })
}

/// Returns what holds for a `condition` from `item` on, or null if the item is not about its fields.
fn held_truth(condition: &PartialExpr, item: &Value) -> Result<Value> {
    Ok(match eval_unless_absent(condition, item)? {
        Some(holds) => holds.is_truthy().into(),
        None if meets_gap(condition, item) => end_of_value(),
        None => Value::Null,
    })
}
