//! The lookup table of a join: the right rows, indexed by key.

use std::collections::HashMap;

use kailash_core::{Error, ErrorKind, Reservation, Result, Retry, Value, node::Context};

use super::{
    super::field::{CANCEL_CHECK_ITEMS, Field},
    columns::ColumnSet,
    key::{JoinKey, KeyCheck, KeyPart, TextMask},
    row_error,
};

/// Row positions by key.
type KeyIndex = HashMap<Box<[KeyPart]>, Vec<u32>>;

/// What a row takes in an index beside the parts of its key: its entry, and its list of positions.
const INDEXED_ROW_BYTES: usize = 64;

/// The rows of the right side.
pub(super) struct LookupTable {
    pub(super) rows: Vec<Value>,
    pub(super) columns: ColumnSet,
    fields: Vec<Field>,
    /// The positions of the rows that have a key, grouped by text mask.
    keyed: Vec<(TextMask, Vec<u32>)>,
    /// One index for each pair of right and left text masks, built on demand.
    indexes: HashMap<(TextMask, TextMask), KeyIndex>,
    /// The part of the budget that the indexes take. The rows count as values.
    _memory: Reservation,
}

impl LookupTable {
    /// # Errors
    /// Kind `Limit`, code `join.table`, for more than `max_rows` rows. Kind `Invalid` for a row that is not a map
    /// (`join.row`) and for a key column that no row has (`join.key`).
    pub(super) fn new(rows: Vec<Value>, fields: Vec<Field>, max_rows: usize, cx: &Context) -> Result<Self> {
        if rows.len() > max_rows.min(u32::MAX as usize) {
            let message = format!("the table at `right` has {} rows, more than {max_rows}", rows.len());
            return Err(Error::new(ErrorKind::Limit, "join.table", message)
                .with_retry(Retry::Never)
                .with_hint("connect the larger side to `left`, or raise `max_right_rows`"));
        }

        let row_bytes = INDEXED_ROW_BYTES + fields.len() * size_of::<KeyPart>();
        let memory = cx.reserve("the index of `right`", rows.len() as u64 * row_bytes as u64)?;

        let mut check = KeyCheck::new(&fields);
        let mut columns = ColumnSet::default();
        let mut keyed: Vec<(TextMask, Vec<u32>)> = Vec::new();
        for (index, row) in rows.iter().enumerate() {
            if index.is_multiple_of(CANCEL_CHECK_ITEMS) {
                cx.check()?;
            }
            columns.add(row.as_map().ok_or_else(|| row_error(row, "right").at(format!("row {index}")))?);
            check.add(&fields, row);
            let Some(key) = JoinKey::from_row(&fields, row) else { continue };
            let texts = key.text_mask();
            #[expect(clippy::cast_possible_truncation, reason = "the row count fits in u32")]
            let position = index as u32;
            match keyed.iter_mut().find(|(mask, _)| *mask == texts) {
                Some((_, positions)) => positions.push(position),
                None => keyed.push((texts, vec![position])),
            }
        }
        check.finish(&fields, "right", columns.names())?;
        Ok(Self { rows, columns, fields, keyed, indexes: HashMap::new(), _memory: memory })
    }

    /// Returns the positions of the rows that match `key`, in row order. Each text mask contributes at most `limit`
    /// positions.
    pub(super) fn find(&mut self, key: &JoinKey, limit: usize) -> Vec<u32> {
        let left = key.text_mask();
        let mut matches = Vec::new();
        for (right, positions) in &self.keyed {
            let index = self.indexes.entry((*right, left)).or_insert_with(|| {
                let mut index = KeyIndex::with_capacity(positions.len());
                for position in positions {
                    let key = JoinKey::from_row(&self.fields, &self.rows[*position as usize]);
                    if let Some(parts) = key.and_then(|key| key.parts(left)) {
                        index.entry(parts).or_default().push(*position);
                    }
                }
                index
            });
            let positions = key.parts(*right).and_then(|parts| index.get(&parts));
            matches.extend(positions.into_iter().flatten().take(limit));
        }
        if self.keyed.len() > 1 {
            matches.sort_unstable();
        }
        matches
    }
}
