//! Grouping of the rows of a column batch.

use std::hint::black_box;

use kailash_core::{
    Result, Text, Value,
    columns::{Column, Columns, key_numbers},
    reading::push_key_text,
};
use kailash_nodes_kit::field::{Field, at_item};

use super::{Accumulator, AggregatePlan, GroupTable};

/// Approximate number of groups that fit in the cache of one core.
const CACHED_GROUPS: usize = 4096;

/// The columns of a batch that a plan reads.
pub(in crate::list) struct PlanColumns<'a> {
    keys: Vec<&'a Column>,
    /// The field and column of each metric, if it has a field.
    metrics: Vec<Option<(&'a Field, &'a Column)>>,
}

impl PlanColumns<'_> {
    /// Returns by how many bytes the `accumulators` of a group grow with `row`.
    fn growth(&self, accumulators: &[Accumulator], row: u32) -> i64 {
        let mut growth = 0;
        for (accumulator, metric) in accumulators.iter().zip(&self.metrics) {
            if let Some((_, column)) = metric
                && accumulator.keeps_values()
            {
                growth += accumulator.growth_with(&column.value(row));
            }
        }
        growth
    }
}

impl AggregatePlan {
    /// Returns the columns of the plan's fields, or `None` if a field is not a column.
    pub(in crate::list) fn columns<'a>(&'a self, columns: &'a Columns) -> Option<PlanColumns<'a>> {
        let metric = |(_, field, accumulator): &'a (Text, Option<Field>, Accumulator)| match field {
            Some(field) => field.column(columns).map(|column| Some((field, column))),
            // A list of whole items needs them as items.
            None => matches!(accumulator, Accumulator::Count(_)).then_some(None),
        };
        Some(PlanColumns {
            keys: self.group_by.iter().map(|field| field.column(columns)).collect::<Option<_>>()?,
            metrics: self.metrics.iter().map(metric).collect::<Option<_>>()?,
        })
    }
}

impl GroupTable {
    /// Like [`GroupTable::add`], for each of `rows`.
    pub(in crate::list) fn add_rows(
        &mut self,
        plan: &AggregatePlan,
        columns: &PlanColumns<'_>,
        rows: &[u32],
    ) -> Result<()> {
        let first = self.items;
        self.items += rows.len();
        // Report a grouping error last, because a metric may fail in an earlier row.
        let mut positions = Vec::with_capacity(rows.len());
        let lookup = self.find_groups(plan, &columns.keys, rows, &mut positions);
        if self.groups.len() > CACHED_GROUPS {
            self.prefetch(&positions);
        }
        for (index, (position, row)) in (first..).zip(positions.iter().zip(rows)) {
            if plan.keeps_values {
                let growth = columns.growth(&self.groups[*position].accumulators, *row);
                self.grow(growth).map_err(|error| at_item(error, index))?;
            }
            for (accumulator, metric) in self.groups[*position].accumulators.iter_mut().zip(&columns.metrics)
            {
                match metric {
                    Some((field, column)) => accumulator.add_cell(field, column.cell(*row)),
                    None => accumulator.add(None, &Value::Null),
                }
                .map_err(|error| at_item(error, index))?;
            }
        }
        lookup.map_err(|error| at_item(error, first + positions.len()))
    }

    /// Loads the accumulators of the groups into the cache. The loop is short, so the processor overlaps many cache
    /// misses.
    fn prefetch(&self, positions: &[usize]) {
        for position in positions {
            for accumulator in &self.groups[*position].accumulators {
                black_box(matches!(accumulator, Accumulator::Count(_)));
            }
        }
    }

    /// Appends the group index of each row to `positions`. Each distinct key is looked up once.
    fn find_groups(
        &mut self,
        plan: &AggregatePlan,
        keys: &[&Column],
        rows: &[u32],
        positions: &mut Vec<usize>,
    ) -> Result<()> {
        let mut by_number = Vec::new();
        let mut key = String::new();
        for (number, row) in key_numbers(keys, rows).into_iter().zip(rows) {
            if number as usize == by_number.len() {
                key.clear();
                keys.iter().try_for_each(|column| push_key_text(&mut key, column.cell(*row)))?;
                by_number.push(match self.by_key.get(key.as_str()) {
                    Some(position) => *position,
                    None => self.insert(
                        plan,
                        Text::from(&key),
                        keys.iter().map(|column| column.value(*row)).collect(),
                        0,
                    )?,
                });
            }
            positions.push(by_number[number as usize]);
        }
        Ok(())
    }
}
