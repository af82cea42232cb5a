//! The hash join: finds matching rows and builds the result rows.

use kailash_core::{Error, ErrorKind, Result, Retry, Value, node::Context};

use super::{
    super::field::{CANCEL_CHECK_ITEMS, Field},
    JoinType,
    columns::{ColumnMapping, ColumnSet, NamingRules},
    key::KeyCheck,
    row_error,
    table::LookupTable,
};

/// The settings of a join. Shared between runs.
#[derive(Debug)]
pub(super) struct JoinPlan {
    pub(super) join_type: JoinType,
    /// The key columns of both sides, in the same order.
    pub(super) left: Vec<Field>,
    pub(super) right: Vec<Field>,
    pub(super) names: NamingRules,
    pub(super) max_right_rows: usize,
    pub(super) max_rows: usize,
}

/// Memory use of one entry of a row, excluding its text.
const CELL_BYTES: u64 = 56;

impl JoinPlan {
    /// Builds the lookup table from the rows of the right side.
    ///
    /// # Errors
    /// See [`LookupTable::new`].
    pub(super) fn build_table(&self, rows: Vec<Value>, cx: &Context) -> Result<LookupTable> {
        LookupTable::new(rows, &self.right, self.max_right_rows, cx)
    }
}

/// The state of a join: the lookup table and the column names of both sides.
pub(super) struct HashJoiner {
    pub(super) table: LookupTable,
    pub(super) naming: ColumnMapping,
    pub(super) left: ColumnSet,
    /// Which right rows have matched. Only a full join needs this.
    matched: Vec<bool>,
    /// The number of left rows without a match.
    pub(super) unmatched: u64,
}

impl HashJoiner {
    /// # Errors
    /// Kind `Invalid`, code `join.columns`, if two columns of the result would have the same name.
    pub(super) fn new(plan: &JoinPlan, table: LookupTable, left: ColumnSet) -> Result<Self> {
        let naming = ColumnMapping::new(&plan.names, &plan.right, &left, &table.columns)?;
        let matched =
            if plan.join_type == JoinType::Full { vec![false; table.rows.len()] } else { Vec::new() };
        Ok(Self { table, naming, left, matched, unmatched: 0 })
    }

    /// Returns the positions of the right rows that match `row`. An anti join needs only one match.
    pub(super) fn find(&mut self, plan: &JoinPlan, row: &Value) -> Vec<u32> {
        let limit = if plan.join_type == JoinType::Anti { 1 } else { usize::MAX };
        let positions = self.table.find(&plan.left, row, limit);
        if !self.matched.is_empty() {
            positions.iter().for_each(|position| self.matched[*position as usize] = true);
        }
        self.unmatched += u64::from(positions.is_empty());
        positions
    }

    /// Calls `emit` with each result row for `row`, which matches the right rows at `positions`.
    pub(super) fn rows(
        &self,
        join_type: JoinType,
        row: Value,
        positions: &[u32],
        mut emit: impl FnMut(Value),
    ) {
        match (join_type, positions) {
            (JoinType::Inner, []) => {}
            (JoinType::Anti, []) => emit(row),
            (JoinType::Anti, _) => {}
            (JoinType::Left | JoinType::Full, []) => {
                emit(self.naming.unmatched_left(row.into_map().unwrap_or_default()));
            }
            (JoinType::Inner | JoinType::Left | JoinType::Full, positions) => {
                let left = row.into_map().unwrap_or_default();
                let right =
                    positions.iter().filter_map(|position| self.table.rows[*position as usize].as_map());
                right.for_each(|right| emit(self.naming.join(left.clone(), right)));
            }
        }
    }

    /// Marks the right rows at `positions` as matched before a restart.
    pub(super) fn mark_matched(&mut self, positions: impl Iterator<Item = usize>) {
        for position in positions {
            self.matched.get_mut(position).into_iter().for_each(|matched| *matched = true);
        }
    }

    /// Warns that no row has matched. `left` serves as the example.
    pub(super) fn warn_no_match(&self, plan: &JoinPlan, left: Option<&Value>, cx: &Context) {
        let Some((left, right)) = left.zip(self.table.rows.first()) else { return };
        let key = |fields: &[Field], row: &Value| {
            let values = fields.iter().filter_map(|field| field.get(row)?.to_json().ok());
            values.collect::<Vec<_>>().join(", ")
        };
        cx.warn("join.key", 1, || {
            let left = key(&plan.left, left);
            let right = key(&plan.right, right);
            let message =
                format!("no keys match: `left` starts with {left:.60}, and `right` with {right:.60}");
            Error::invalid("join.key", message).with_hint(
                "texts must be identical: give the keys a type in the reader, or convert them with `Map`",
            )
        });
    }

    /// Returns the unmatched right rows, if the join type includes them.
    pub(super) fn unmatched_right_rows(&self, plan: &JoinPlan) -> impl Iterator<Item = Value> {
        let unmatched = self.matched.iter().zip(&self.table.rows).filter(|(is_matched, _)| !**is_matched);
        unmatched.map(|(_, row)| self.naming.unmatched_right(&self.left, (&plan.left, &plan.right), row))
    }
}

/// Joins two lists. Returns the result rows and the number of unmatched rows of `left`.
///
/// # Errors
/// Kind `Invalid`: codes `join.row`, `join.key`, `join.columns`; kind `Limit`: codes `join.table`, `join.rows`.
pub(super) fn join(
    plan: &JoinPlan,
    left: Vec<Value>,
    right: Vec<Value>,
    cx: &Context,
) -> Result<(Value, u64)> {
    let table = plan.build_table(right, cx)?;
    let mut columns = ColumnSet::default();
    let mut check = KeyCheck::new(&plan.left);
    for (index, row) in left.iter().enumerate() {
        if index.is_multiple_of(CANCEL_CHECK_ITEMS) {
            cx.check()?;
        }
        columns.add(row.as_map().ok_or_else(|| row_error(row, "left").at(format!("row {index}")))?);
        check.add(&plan.left, row);
    }
    check.finish(&plan.left, "left", columns.names())?;
    let row_bytes = CELL_BYTES * (columns.names().len() + table.columns.names().len()) as u64;
    let mut joiner = HashJoiner::new(plan, table, columns)?;

    // Count before building rows: keys that repeat on both sides can produce more rows than fit in memory.
    let mut matches = Vec::with_capacity(left.len());
    let mut count = 0;
    for (index, row) in left.iter().enumerate() {
        if index.is_multiple_of(CANCEL_CHECK_ITEMS) {
            cx.check()?;
        }
        let positions = joiner.find(plan, row);
        count += positions.len();
        if count > plan.max_rows && plan.join_type != JoinType::Anti {
            return Err(too_many_rows_error(plan.max_rows, index + 1, left.len()));
        }
        let bytes_per_match =
            if plan.join_type == JoinType::Anti { size_of::<u32>() as u64 } else { row_bytes };
        cx.check_value_bytes("the joined rows", (count as u64).saturating_mul(bytes_per_match))?;
        matches.push(positions);
    }
    if count == 0 {
        joiner.warn_no_match(plan, left.first(), cx);
    }
    let mut rows = Vec::new();
    for (index, (row, positions)) in left.into_iter().zip(matches).enumerate() {
        if index.is_multiple_of(CANCEL_CHECK_ITEMS) {
            cx.check()?;
        }
        joiner.rows(plan.join_type, row, &positions, |row| rows.push(row));
    }
    rows.extend(joiner.unmatched_right_rows(plan));
    Ok((Value::list(rows), joiner.unmatched))
}

fn too_many_rows_error(limit: usize, processed: usize, total: usize) -> Error {
    let message =
        format!("the result has more than {limit} rows after {processed} of {total} rows of `left`");
    Error::new(ErrorKind::Limit, "join.rows", message).with_retry(Retry::Never).with_hint(
        "join by columns that are unique in `right`, connect `joined_data` as a stream, or raise `max_rows`",
    )
}
