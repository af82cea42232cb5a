//! The join itself: which rows match, and the rows that they give.

use kailash_core::{Error, ErrorKind, Result, Retry, Value, node::Context};

use super::{
    super::field::{CHECK_EVERY, Field},
    How,
    columns::{Columns, Names, Naming},
    key::{Key, KeyCheck},
    row_error,
    table::Table,
};

/// What a config asks for; runs share it.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) how: How,
    /// The key columns of both sides, in the same order.
    pub(super) left: Vec<Field>,
    pub(super) right: Vec<Field>,
    pub(super) names: Names,
    pub(super) max_right_rows: usize,
    pub(super) max_rows: usize,
}

/// The memory of one entry of a row, without the text in it.
const CELL_BYTES: u64 = 56;

impl Plan {
    /// The right side, ready to be looked up.
    ///
    /// # Errors
    /// As [`Table::new`].
    pub(super) fn table(&self, rows: Vec<Value>, cx: &Context) -> Result<Table> {
        Table::new(rows, self.right.clone(), self.max_right_rows, cx)
    }
}

/// The rows of both sides with the names of their columns.
pub(super) struct Joiner {
    pub(super) table: Table,
    pub(super) naming: Naming,
    pub(super) left: Columns,
    /// Which rows of the right side matched; only a full join needs it.
    matched: Vec<bool>,
    /// How many rows of the left side matched nothing.
    pub(super) unmatched: u64,
}

impl Joiner {
    /// # Errors
    /// Kind `Invalid`, code `join.columns`, if two columns of the result would have the same name.
    pub(super) fn new(plan: &Plan, table: Table, left: Columns) -> Result<Self> {
        let naming = Naming::new(&plan.names, &plan.right, &left, &table.columns)?;
        let matched = if plan.how == How::Full { vec![false; table.rows.len()] } else { Vec::new() };
        Ok(Self { table, naming, left, matched, unmatched: 0 })
    }

    /// The positions of the right rows that match `row`; an anti join needs one of them.
    pub(super) fn find(&mut self, plan: &Plan, row: &Value) -> Vec<u32> {
        let most = if plan.how == How::Anti { 1 } else { usize::MAX };
        let found = Key::of(&plan.left, row).map(|key| self.table.find(&key, most)).unwrap_or_default();
        if !self.matched.is_empty() {
            found.iter().for_each(|position| self.matched[*position as usize] = true);
        }
        self.unmatched += u64::from(found.is_empty());
        found
    }

    /// Gives `emit` the rows that `row` becomes, which matches those at `found`.
    pub(super) fn rows(&self, how: How, row: Value, found: &[u32], mut emit: impl FnMut(Value)) {
        match (how, found) {
            (How::Inner, []) => {}
            (How::Anti, []) => emit(row),
            (How::Anti, _) => {}
            (How::Left | How::Full, []) => emit(self.naming.left_alone(row.into_map().unwrap_or_default())),
            (How::Inner | How::Left | How::Full, found) => {
                let left = row.into_map().unwrap_or_default();
                let right = found.iter().filter_map(|position| self.table.rows[*position as usize].as_map());
                right.for_each(|right| emit(self.naming.join(left.clone(), right)));
            }
        }
    }

    /// The rows of the right side that nothing matched, if the result has them.
    pub(super) fn rest(&self, plan: &Plan) -> impl Iterator<Item = Value> {
        let alone = self.matched.iter().zip(&self.table.rows).filter(|(is_matched, _)| !**is_matched);
        alone.map(|(_, row)| self.naming.right_alone(&self.left, (&plan.left, &plan.right), row))
    }
}

/// Joins two lists. Gives the rows, and how many of `left` matched nothing.
///
/// # Errors
/// Kind `Invalid`: codes `join.row`, `join.key`, `join.columns`; kind `Limit`: codes `join.table`, `join.rows`.
pub(super) fn join(plan: &Plan, left: Vec<Value>, right: Vec<Value>, cx: &Context) -> Result<(Value, u64)> {
    let table = plan.table(right, cx)?;
    let (mut columns, mut check) = (Columns::default(), KeyCheck::new(&plan.left));
    for (index, row) in left.iter().enumerate() {
        if index.is_multiple_of(CHECK_EVERY) {
            cx.check()?;
        }
        columns.add(row.as_map().ok_or_else(|| row_error(row, "left").at(format!("row {index}")))?);
        check.add(&plan.left, row);
    }
    check.finish(&plan.left, "left", columns.names())?;
    let row_bytes = CELL_BYTES * (columns.names().len() + table.columns.names().len()) as u64;
    let mut joiner = Joiner::new(plan, table, columns)?;

    // Counted before any row is made: keys that stand often on both sides give more rows than any memory holds.
    let (mut matches, mut count) = (Vec::with_capacity(left.len()), 0);
    for (index, row) in left.iter().enumerate() {
        if index.is_multiple_of(CHECK_EVERY) {
            cx.check()?;
        }
        let found = joiner.find(plan, row);
        count += found.len();
        if count > plan.max_rows && plan.how != How::Anti {
            return Err(too_many(plan.max_rows, index + 1, left.len()));
        }
        let each = if plan.how == How::Anti { size_of::<u32>() as u64 } else { row_bytes };
        cx.check_value_bytes("the joined rows", (count as u64).saturating_mul(each))?;
        matches.push(found);
    }
    let mut rows = Vec::new();
    for (index, (row, found)) in left.into_iter().zip(matches).enumerate() {
        if index.is_multiple_of(CHECK_EVERY) {
            cx.check()?;
        }
        joiner.rows(plan.how, row, &found, |row| rows.push(row));
    }
    rows.extend(joiner.rest(plan));
    Ok((Value::list(rows), joiner.unmatched))
}

fn too_many(most: usize, at: usize, all: usize) -> Error {
    let message = format!("the result has more than {most} rows after {at} of {all} rows of `left`");
    Error::new(ErrorKind::Limit, "join.rows", message).with_retry(Retry::Never).with_hint(
        "join by columns that name one row of `right`, connect `joined_data` as a stream, or raise `max_rows`",
    )
}
