//! Grouping state for `Aggregate`: the groups and their accumulators, in order of first appearance.

mod columns;
mod durable;

use std::collections::HashMap;

use kailash_core::{
    Error, ErrorKind, Map, Reservation, Result, Retry, Text, Value,
    comparison::{Comparison, SortKey},
    data_warnings::{DataWarnings, SEPARATORS},
    node::Context,
    reading::push_key_text,
};
use kailash_nodes_kit::field::{Field, at_item};

pub(super) use self::durable::DurableAggregate;
use super::{
    metric::{Accumulator, Metrics, NOT_A_NUMBER, record_passed_over},
    total_rows::TotalFinder,
};
use crate::keyed::value_bytes;

/// The grouping fields and metrics of a node. Shared between runs.
#[derive(Debug)]
pub(super) struct AggregatePlan {
    group_by: Vec<Field>,
    metrics: Vec<(Text, Option<Field>, Accumulator)>,
    max_groups: usize,
    /// Whether a metric keeps values of items. Only then can a group grow.
    keeps_values: bool,
}

impl AggregatePlan {
    /// Builds the plan from a config.
    pub(super) fn new(group_by: &[String], metrics: &Metrics, max_groups: usize) -> Self {
        let metric = |(name, metric): &(Text, super::metric::MetricConfig)| {
            (name.clone(), metric.field.as_deref().map(Field::new), Accumulator::new(metric.op))
        };
        let metrics: Vec<_> = metrics.0.iter().map(metric).collect();
        Self {
            group_by: group_by.iter().map(|name| Field::new(name)).collect(),
            keeps_values: metrics.iter().any(|(.., accumulator)| accumulator.keeps_values()),
            metrics,
            max_groups,
        }
    }

    /// Returns the fields that items must have.
    pub(super) fn fields(&self) -> impl Iterator<Item = &Field> {
        self.group_by.iter().chain(self.metrics.iter().filter_map(|(_, field, _)| field.as_ref()))
    }

    fn keys_of(&self, item: &Value) -> Vec<Value> {
        self.group_by.iter().map(|field| field.get(item).unwrap_or_default()).collect()
    }

    /// Returns by how many bytes the `accumulators` of a group grow with `item`.
    fn growth<'a>(&self, accumulators: impl Iterator<Item = &'a Accumulator>, item: &Value) -> i64 {
        if !self.keeps_values {
            return 0;
        }

        let mut growth = 0;
        for (accumulator, (_, field, _)) in accumulators.zip(&self.metrics) {
            growth += match field {
                _ if !accumulator.keeps_values() => 0,
                Some(field) => accumulator.growth_with(&field.get(item).unwrap_or_default()),
                None => accumulator.growth_with(item),
            };
        }
        growth
    }

    /// Returns a finder of the total rows to leave out.
    pub(super) fn total_finder(&self) -> TotalFinder {
        let fields = self.metrics.iter().filter_map(|(_, field, _)| field.clone()).collect();
        TotalFinder::new(fields, self.group_by.clone(), "is left out")
    }
}

struct GroupState {
    keys: Vec<Value>,
    accumulators: Vec<Accumulator>,
}

/// The groups of all items received so far.
#[derive(Default)]
pub(super) struct GroupTable {
    by_key: HashMap<Text, usize>,
    groups: Vec<GroupState>,
    items: usize,
    warnings: DataWarnings,
    /// The part of the budget that the groups take, from the first work on.
    memory: Option<Reservation>,
}

impl GroupTable {
    /// Runs `work` on the groups, and reports its warnings. Those that put the result in doubt fail a run. A flow
    /// continues, because a failure would lose its groups.
    pub(super) fn checked<T>(
        &mut self,
        cx: &Context,
        work: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.join_budget(cx);

        let mut warnings = std::mem::take(&mut self.warnings);
        let result = warnings.collect(|| work(self))?;
        if let Some(error) = warnings.find(NOT_A_NUMBER).or_else(|| warnings.find(SEPARATORS))
            && cx.flow_start().is_none()
        {
            return Err(error.clone());
        }
        warnings.report(cx, |example| example);
        self.warnings = warnings;
        Ok(result)
    }

    /// Counts the groups in the budget of `cx`, unless they count already. Restored ones are kept, however large.
    fn join_budget(&mut self, cx: &Context) {
        if self.memory.is_none() {
            let mut memory = cx.reservation("the groups");
            memory.set(self.by_key.iter().map(|(key, position)| self.groups[*position].bytes(key)).sum());
            self.memory = Some(memory);
        }
    }

    /// Reserves `bytes` more for the groups, or returns some.
    fn grow(&mut self, bytes: i64) -> Result<()> {
        let Some(memory) = &mut self.memory else { return Ok(()) };
        if bytes > 0 {
            return memory.grow(bytes.cast_unsigned());
        }

        memory.set(memory.bytes().saturating_add_signed(bytes));
        Ok(())
    }

    /// Counts an item that is left out, so that errors name the positions of later ones.
    pub(super) fn skip_item(&mut self) {
        self.items += 1;
    }

    /// Adds an item and returns the index of its group.
    pub(super) fn add(&mut self, plan: &AggregatePlan, item: &Value) -> Result<usize> {
        let index = self.items;
        self.items += 1;
        let position = self.position(plan, item).map_err(|error| at_item(error, index))?;
        for (accumulator, (_, field, _)) in self.groups[position].accumulators.iter_mut().zip(&plan.metrics) {
            accumulator.add(field.as_ref(), item).map_err(|error| at_item(error, index))?;
        }
        Ok(position)
    }

    /// Returns the index of the group of `item`, creating the group if needed, and reserves the memory for its values.
    fn position(&mut self, plan: &AggregatePlan, item: &Value) -> Result<usize> {
        let keys = plan.keys_of(item);
        let key = encode_keys(&keys)?;
        let Some(&position) = self.by_key.get(&key) else {
            let growth = plan.growth(plan.metrics.iter().map(|(.., empty)| empty), item);
            return self.insert(plan, key, keys, growth);
        };

        if plan.keeps_values {
            self.grow(plan.growth(self.groups[position].accumulators.iter(), item))?;
        }
        Ok(position)
    }

    /// Creates the group with the encoded key `key`, whose first values take `growth` bytes. Returns its index.
    fn insert(&mut self, plan: &AggregatePlan, key: Text, keys: Vec<Value>, growth: i64) -> Result<usize> {
        if self.groups.len() >= plan.max_groups {
            let message = format!("there are more than {} groups", plan.max_groups);
            let error = Error::new(ErrorKind::Limit, "aggregate.groups", message);
            return Err(error
                .with_retry(Retry::Never)
                .with_hint("group by fewer fields, or raise `max_groups`"));
        }

        let group = GroupState { keys, accumulators: new_accumulators(plan) };
        self.grow(group.bytes(&key).cast_signed() + growth)?;

        self.groups.push(group);
        self.by_key.insert(key, self.groups.len() - 1);
        Ok(self.groups.len() - 1)
    }

    /// Returns one map per group. Without `group_by` there is always one map, even for no items.
    pub(super) fn finish(&mut self, plan: &AggregatePlan) -> Vec<Value> {
        if plan.group_by.is_empty() && self.groups.is_empty() {
            self.groups.push(GroupState { keys: Vec::new(), accumulators: new_accumulators(plan) });
        }
        for (index, (_, field, accumulator)) in plan.metrics.iter().enumerate() {
            if let (Some(field), Accumulator::Extreme { .. }) = (field, accumulator) {
                self.clear_words(index, field);
            }
        }
        std::mem::take(self).groups.into_iter().map(|group| group.finish(plan)).collect()
    }

    /// Clears the extreme `metric` of the groups that had only words, if other groups had numbers or times.
    fn clear_words(&mut self, metric: usize, field: &Field) {
        let extremes = self.groups.iter_mut().filter_map(|group| match group.accumulators.get_mut(metric) {
            Some(Accumulator::Extreme { best, .. }) => Some(best),
            _ => None,
        });
        let is_measure = |value: &Value| SortKey::new(Comparison::default(), value).is_measure();
        let (measures, words): (Vec<_>, Vec<_>) = extremes.partition(|best| best.iter().any(is_measure));
        if !measures.is_empty() {
            words.into_iter().filter_map(Option::take).for_each(|word| record_passed_over(field, &word));
        }
    }
}

impl GroupState {
    /// Estimates its memory, with that of its encoded `key` in the index.
    fn bytes(&self, key: &str) -> u64 {
        let fixed = size_of::<(Self, Text, usize)>() + size_of_val(self.accumulators.as_slice()) + key.len();
        let values = self.keys.iter().chain(self.accumulators.iter().flat_map(Accumulator::kept_values));
        fixed as u64 + values.map(value_bytes).sum::<u64>()
    }

    /// Adds all that `later` holds, a group of the same key that has begun after this one.
    fn merge(&mut self, plan: &AggregatePlan, later: Self) {
        let pairs = self.accumulators.iter_mut().zip(later.accumulators);
        for (pair, (_, field, _)) in pairs.zip(&plan.metrics) {
            match pair {
                (Accumulator::First(own @ None), Accumulator::First(value))
                | (Accumulator::Last(own), Accumulator::Last(value @ Some(_))) => *own = value,
                (own, later) => own.merge(field.as_ref(), later),
            }
        }
    }

    fn finish(self, plan: &AggregatePlan) -> Value {
        let keys = plan.group_by.iter().map(|field| Text::from(field.name())).zip(self.keys);
        let metrics = plan.metrics.iter().zip(self.accumulators);
        keys.chain(metrics.map(|((name, ..), accumulator)| (name.clone(), accumulator.finish())))
            .collect::<Map>()
            .into()
    }
}

fn new_accumulators(plan: &AggregatePlan) -> Vec<Accumulator> {
    plan.metrics.iter().map(|(_, _, accumulator)| accumulator.clone()).collect()
}

/// Encodes `keys` as text that is identical exactly for equal keys.
fn encode_keys(keys: &[Value]) -> Result<Text> {
    let mut text = String::new();
    keys.iter().try_for_each(|key| push_key_text(&mut text, key.into()))?;
    Ok(text.into())
}
