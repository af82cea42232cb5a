//! Batches of typed columns: the columnar representation of the rows that stream connections carry.
//!
//! ```text
//! Columns ── "city"  ─> Text:    one buffer and an offset for each row
//!         ├─ "price" ─> Scalars: a tag and eight bytes for each row
//!         └─ "tags"  ─> Values:  anything else
//! ```
//! A batch is equivalent to its rows, each a map with the same keys. It is never a variant of [`Value`]. Code without
//! column support receives [items](Columns::items); a list holds [maps that read from the batch](Columns::shared_rows).
//!
//! `segments` recovers the batches of such a list, so lists and streams use the same fast paths.

mod cell;
mod column;
mod decimal;
mod distinct;
mod segment;
#[cfg(test)]
mod tests;

use std::{fmt, sync::Arc};

pub use self::{
    cell::Cell,
    column::Column,
    decimal::Decimal,
    distinct::key_numbers,
    segment::{Segment, segments},
};
use crate::{Error, Map, Result, Size, Text, Value, node::Item};

/// The maximum number of items in a batch that is converted from columns.
const ITEMS_PER_BATCH: usize = 1024;

/// Rows with the same keys, stored by column. Cloning shares them.
///
/// Methods that take a row index panic if it is out of bounds.
#[derive(Clone)]
pub struct Columns(Arc<ColumnsInner>);

struct ColumnsInner {
    /// A row of nulls. It maps names to column positions and is the template for new rows.
    names: Map,
    columns: Vec<Arc<Column>>,
    len: u32,
    /// The [`Size`] of `names`, which equals that of a row without long strings; `None` if a column may hold lists or
    /// maps.
    flat_row_bytes: Option<u64>,
}

impl Columns {
    /// Creates a batch of named columns. If two columns have the same name, the second replaces the first, as in a map.
    ///
    /// # Errors
    /// Kind `Invalid`, code `columns.length`, if there is no column or the columns differ in length.
    pub fn new(named: Vec<(Text, Arc<Column>)>) -> Result<Self> {
        let len = named.first().map(|(_, column)| column.len());
        let len = len.filter(|len| named.iter().all(|(_, column)| column.len() == *len));
        let Some(len) = len.and_then(|len| u32::try_from(len).ok()) else {
            return Err(Error::invalid(
                "columns.length",
                "a batch needs one or more columns of equal length",
            ));
        };
        let mut names = Map::with_capacity(named.len());
        let mut columns = Vec::with_capacity(named.len());
        for (name, column) in named {
            match names.position(&name) {
                Some(position) => columns[position] = column,
                None => {
                    names.insert(name, Value::Null);
                    columns.push(column);
                }
            }
        }
        Ok(Self::from_parts(names, columns, len))
    }

    fn from_parts(names: Map, columns: Vec<Arc<Column>>, len: u32) -> Self {
        let is_flat = columns.iter().all(|column| column.is_flat());
        let flat_row_bytes = is_flat.then(|| Size::of_nulls(&names));
        Self(Arc::new(ColumnsInner { names, columns, len, flat_row_bytes }))
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len as usize
    }

    /// Whether the batch has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.len == 0
    }

    /// The indices of all rows.
    #[must_use]
    pub fn all_rows(&self) -> Vec<u32> {
        (0..self.0.len).collect()
    }

    /// The columns with their names, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Text, &Arc<Column>)> + Clone {
        self.0.names.keys().zip(&self.0.columns)
    }

    /// The column called `name`.
    #[must_use]
    pub fn column(&self, name: &str) -> Option<&Arc<Column>> {
        self.0.columns.get(self.0.names.position(name)?)
    }

    /// Returns a batch in which `column` replaces the column called `name`, or is appended if there is none.
    ///
    /// # Errors
    /// As [`Columns::new`].
    pub fn with_column(&self, name: Text, column: Column) -> Result<Self> {
        let others = self.iter().map(|(name, column)| (name.clone(), Arc::clone(column)));
        Self::new(others.chain([(name, Arc::new(column))]).collect())
    }

    /// Returns a batch that contains `rows`, in that order.
    #[must_use]
    pub fn take(&self, rows: &[u32]) -> Self {
        if rows.iter().copied().eq(0..self.0.len) {
            return self.clone();
        }
        let columns = self.0.columns.iter().map(|column| Arc::new(column.take(rows))).collect();
        Self::from_parts(self.0.names.clone(), columns, u32::try_from(rows.len()).unwrap_or(u32::MAX))
    }

    /// Returns a copy of a row, which does not keep the batch alive.
    #[must_use]
    pub fn row(&self, row: u32) -> Map {
        self.0.names.with_values(self.0.columns.iter().map(|column| column.cell(row).to_value()))
    }

    /// Appends all rows to `list`, as maps that read from the batch until they are modified. Each map needs little
    /// memory, but keeps the whole batch alive.
    pub fn shared_rows(&self, list: &mut Vec<Value>) {
        let columns = self.0.columns.iter().map(Column::compacted).collect();
        let batch = Self::from_parts(self.0.names.clone(), columns, self.0.len);
        list.extend((0..self.0.len).map(|row| Value::from(Map::from_row(batch.clone(), row))));
    }

    /// Returns copies of all rows as items, in batches of at most 1,024.
    pub fn items(&self) -> impl Iterator<Item = Vec<Item>> {
        (0..self.0.len).step_by(ITEMS_PER_BATCH).map(|first| self.items_from(first))
    }

    fn items_from(&self, first: u32) -> Vec<Item> {
        (first..self.0.len).take(ITEMS_PER_BATCH).map(|row| Item::from(self.row(row))).collect()
    }

    /// The bytes that [`Size::of`] returns for a row.
    #[must_use]
    pub fn row_bytes(&self, row: u32) -> u64 {
        self.flat_row_bytes(row).unwrap_or_else(|| Size::of(&self.row(row).into(), u64::MAX).bytes)
    }

    /// [`Columns::row_bytes`], if no column may hold lists or maps.
    #[inline]
    pub(crate) fn flat_row_bytes(&self, row: u32) -> Option<u64> {
        let bytes = self.0.flat_row_bytes?;
        Some(self.0.columns.iter().fold(bytes, |bytes, column| bytes + column.text_bytes(row)))
    }

    /// The estimated memory of the batch, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.0.columns.iter().map(|column| column.memory()).sum()
    }

    /// Identifies this batch for as long as it exists.
    #[inline]
    pub(crate) fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    #[inline]
    pub(crate) fn names(&self) -> &Map {
        &self.0.names
    }

    #[inline]
    pub(crate) fn column_at(&self, position: usize) -> Option<&Column> {
        self.0.columns.get(position).map(|column| &**column)
    }
}

impl fmt::Debug for Columns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries((0..self.0.len).map(|row| self.row(row))).finish()
    }
}
