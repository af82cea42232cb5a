//! Groups of items with their metrics, in the order in which they were first seen.

mod columns;
mod durable;

use std::collections::HashMap;

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, Value, columns::Cell};

pub(super) use self::durable::DurableAggregate;
use super::metric::{Metrics, Tally};
use crate::data::field::{Field, at_item};

/// What is grouped by and computed; shared by runs.
#[derive(Debug)]
pub(super) struct Plan {
    group_by: Vec<Field>,
    metrics: Vec<(Text, Option<Field>, Tally)>,
    max_groups: usize,
}

impl Plan {
    /// The plan of a config.
    pub(super) fn new(group_by: &[String], metrics: &Metrics, max_groups: usize) -> Self {
        let metric = |(name, metric): &(Text, super::metric::Metric)| {
            (name.clone(), metric.field.as_deref().map(Field::new), Tally::new(metric.op))
        };
        Self {
            group_by: group_by.iter().map(|name| Field::new(name)).collect(),
            metrics: metrics.0.iter().map(metric).collect(),
            max_groups,
        }
    }

    /// The fields that items are to have.
    pub(super) fn fields(&self) -> impl Iterator<Item = &Field> {
        self.group_by.iter().chain(self.metrics.iter().filter_map(|(_, field, _)| field.as_ref()))
    }
}

struct Group {
    keys: Vec<Value>,
    tallies: Vec<Tally>,
}

/// The groups of the items so far.
#[derive(Default)]
pub(super) struct Groups {
    by_key: HashMap<Text, usize>,
    groups: Vec<Group>,
    items: usize,
}

impl Groups {
    /// Takes the next item, and returns the position of its group.
    pub(super) fn add(&mut self, plan: &Plan, item: &Value) -> Result<usize> {
        let index = self.items;
        self.items += 1;
        let position = self.position(plan, item).map_err(|error| at_item(error, index))?;
        for (tally, (_, field, _)) in self.groups[position].tallies.iter_mut().zip(&plan.metrics) {
            tally.add(field.as_ref(), item).map_err(|error| at_item(error, index))?;
        }
        Ok(position)
    }

    /// The position of the group of `item`, which is created if it is new.
    fn position(&mut self, plan: &Plan, item: &Value) -> Result<usize> {
        let keys: Vec<Value> = plan.group_by.iter().map(|field| field.of(item).unwrap_or_default()).collect();
        let key = fingerprint(&keys)?;
        match self.by_key.get(&key) {
            Some(position) => Ok(*position),
            None => self.insert(plan, key, keys),
        }
    }

    /// Starts the group with the fingerprint `key`, and returns its position.
    fn insert(&mut self, plan: &Plan, key: Text, keys: Vec<Value>) -> Result<usize> {
        if self.groups.len() >= plan.max_groups {
            let message = format!("there are more than {} groups", plan.max_groups);
            let error = Error::new(ErrorKind::Limit, "aggregate.groups", message);
            return Err(error
                .with_retry(Retry::Never)
                .with_hint("group by fewer fields, or raise `max_groups`"));
        }
        self.groups.push(Group { keys, tallies: fresh(plan) });
        self.by_key.insert(key, self.groups.len() - 1);
        Ok(self.groups.len() - 1)
    }

    /// One map for each group; without `group_by` one map, also of no items.
    pub(super) fn finish(mut self, plan: &Plan) -> Vec<Value> {
        if plan.group_by.is_empty() && self.groups.is_empty() {
            self.groups.push(Group { keys: Vec::new(), tallies: fresh(plan) });
        }
        self.groups.into_iter().map(|group| group.finish(plan)).collect()
    }
}

impl Group {
    fn finish(self, plan: &Plan) -> Value {
        let keys = plan.group_by.iter().map(|field| Text::from(field.name())).zip(self.keys);
        let metrics = plan.metrics.iter().zip(self.tallies);
        keys.chain(metrics.map(|((name, ..), tally)| (name.clone(), tally.finish()))).collect::<Map>().into()
    }
}

fn fresh(plan: &Plan) -> Vec<Tally> {
    plan.metrics.iter().map(|(_, _, tally)| tally.clone()).collect()
}

/// A text that two lists of keys share exactly if they are equal; 1 and 1.0 are.
fn fingerprint(keys: &[Value]) -> Result<Text> {
    let mut text = String::new();
    keys.iter().try_for_each(|key| push_fingerprint(&mut text, key.into()))?;
    Ok(text.into())
}

fn push_fingerprint(text: &mut String, key: Cell<'_>) -> Result<()> {
    match key {
        Cell::Float(x) => Value::Float(x).as_i64().map_or(key, Cell::Int).push_json(text)?,
        _ => key.push_json(text)?,
    }
    text.push(',');
    Ok(())
}
