//! The lookup table of a join: the right rows, indexed by key.

use std::collections::HashMap;

use kailash_core::{Error, ErrorKind, Reservation, Result, Retry, Text, Value, node::Context};

use super::{
    super::field::{CANCEL_CHECK_ITEMS, Field},
    columns::ColumnSet,
    key::{KeyCheck, join_key},
    row_error,
};

/// What a row takes in the index beside the parts of its key: its entry, and its list of positions.
const INDEXED_ROW_BYTES: usize = 64;
/// An estimate for one part of a key.
const KEY_PART_BYTES: usize = 32;

/// The rows of the right side.
pub(super) struct LookupTable {
    pub(super) rows: Vec<Value>,
    pub(super) columns: ColumnSet,
    /// The positions of the rows by their key.
    by_key: HashMap<Text, Vec<u32>>,
    /// The buffer in which a key is built.
    key: String,
    /// The part of the budget that the index takes. The rows count as values.
    _memory: Reservation,
}

impl LookupTable {
    /// # Errors
    /// Kind `Limit`, code `join.table`, for more than `max_rows` rows. Kind `Invalid` for a row that is not a map
    /// (`join.row`) and for a key column that no row has (`join.key`).
    pub(super) fn new(rows: Vec<Value>, fields: &[Field], max_rows: usize, cx: &Context) -> Result<Self> {
        if rows.len() > max_rows.min(u32::MAX as usize) {
            let message = format!("the table at `right` has {} rows, more than {max_rows}", rows.len());
            return Err(Error::new(ErrorKind::Limit, "join.table", message)
                .with_retry(Retry::Never)
                .with_hint("connect the larger side to `left`, or raise `max_right_rows`"));
        }

        let row_bytes = INDEXED_ROW_BYTES + fields.len() * KEY_PART_BYTES;
        let memory = cx.reserve("the index of `right`", rows.len() as u64 * row_bytes as u64)?;

        let mut check = KeyCheck::new(fields);
        let mut columns = ColumnSet::default();
        let mut by_key: HashMap<Text, Vec<u32>> = HashMap::with_capacity(rows.len());
        let mut key = String::new();
        for (index, row) in rows.iter().enumerate() {
            if index.is_multiple_of(CANCEL_CHECK_ITEMS) {
                cx.check()?;
            }
            columns.add(row.as_map().ok_or_else(|| row_error(row, "right").at(format!("row {index}")))?);
            check.add(fields, row);
            if let Some(key) = join_key(fields, row, &mut key) {
                #[expect(clippy::cast_possible_truncation, reason = "the row count fits in u32")]
                let position = index as u32;
                by_key.entry(key.into()).or_default().push(position);
            }
        }
        check.finish(fields, "right", columns.names())?;
        Ok(Self { rows, columns, by_key, key, _memory: memory })
    }

    /// Returns the positions of the first `limit` rows whose key is that of `row` in its `fields`.
    pub(super) fn find(&mut self, fields: &[Field], row: &Value, limit: usize) -> Vec<u32> {
        let positions = join_key(fields, row, &mut self.key).and_then(|key| self.by_key.get(key));
        positions.into_iter().flatten().take(limit).copied().collect()
    }
}
