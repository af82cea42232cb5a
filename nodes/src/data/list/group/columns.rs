//! Grouping the rows of a batch of columns.

use std::hint::black_box;

use kailash_core::{
    Result, Text, Value,
    columns::{Column, Columns, key_numbers},
};

use super::{Groups, Plan, Tally, push_fingerprint};
use crate::data::field::{Field, at_item};

/// About how many groups stay in the cache of a core.
const CACHED_GROUPS: usize = 4096;

/// The columns of a batch that a plan reads.
pub(in crate::data::list) struct PlanColumns<'a> {
    keys: Vec<&'a Column>,
    /// For each metric its field, if it has one.
    metrics: Vec<Option<(&'a Field, &'a Column)>>,
}

impl Plan {
    /// The columns of its fields; `None` if a field is no column.
    pub(in crate::data::list) fn columns<'a>(&'a self, columns: &'a Columns) -> Option<PlanColumns<'a>> {
        let metric = |(_, field, _): &'a (Text, Option<Field>, Tally)| match field {
            Some(field) => field.column(columns).map(|column| Some((field, column))),
            None => Some(None),
        };
        Some(PlanColumns {
            keys: self.group_by.iter().map(|field| field.column(columns)).collect::<Option<_>>()?,
            metrics: self.metrics.iter().map(metric).collect::<Option<_>>()?,
        })
    }
}

impl Groups {
    /// [`Groups::add`] for each of `rows`.
    pub(in crate::data::list) fn add_rows(
        &mut self,
        plan: &Plan,
        columns: &PlanColumns<'_>,
        rows: &[u32],
    ) -> Result<()> {
        let first = self.items;
        self.items += rows.len();
        // The error of a row without a group comes last: a metric may fail in a row before it.
        let mut positions = Vec::with_capacity(rows.len());
        let found = self.find_groups(plan, &columns.keys, rows, &mut positions);
        if self.groups.len() > CACHED_GROUPS {
            self.prefetch(&positions);
        }
        for (index, (position, row)) in (first..).zip(positions.iter().zip(rows)) {
            for (tally, metric) in self.groups[*position].tallies.iter_mut().zip(&columns.metrics) {
                match metric {
                    Some((field, column)) => tally.add_value(field, column.value(*row)),
                    None => tally.add(None, &Value::Null),
                }
                .map_err(|error| at_item(error, index))?;
            }
        }
        found.map_err(|error| at_item(error, first + positions.len()))
    }

    /// Loads the tallies of groups into the cache. In a loop this short, the processor waits for many of them at once.
    fn prefetch(&self, positions: &[usize]) {
        for position in positions {
            for tally in &self.groups[*position].tallies {
                black_box(matches!(tally, Tally::Count(_)));
            }
        }
    }

    /// Adds the position of the group of each row to `positions`. Each distinct key is looked up once.
    fn find_groups(
        &mut self,
        plan: &Plan,
        keys: &[&Column],
        rows: &[u32],
        positions: &mut Vec<usize>,
    ) -> Result<()> {
        let (mut by_number, mut key) = (Vec::new(), String::new());
        for (number, row) in key_numbers(keys, rows).into_iter().zip(rows) {
            if number as usize == by_number.len() {
                key.clear();
                keys.iter().try_for_each(|column| push_fingerprint(&mut key, column.cell(*row)))?;
                by_number.push(match self.by_key.get(key.as_str()) {
                    Some(position) => *position,
                    None => self.insert(
                        plan,
                        Text::from(&key),
                        keys.iter().map(|column| column.value(*row)).collect(),
                    )?,
                });
            }
            positions.push(by_number[number as usize]);
        }
        Ok(())
    }
}
