//! Batches of typed columns: a second form of the rows that stream connections carry.
//!
//! ```text
//! Columns ── "city"  ─> Text:    one buffer and an offset for each row
//!         ├─ "price" ─> Scalars: a tag and eight bytes for each row
//!         └─ "tags"  ─> Values:  anything else
//! ```
//! A batch means exactly its rows, each a map with the same keys. It is never a variant of [`Value`]. Code that does not
//! know columns gets [items](Columns::items); a list holds [maps that read from the batch](Columns::shared_rows).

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

/// The most items in one batch that is converted from columns.
const ITEMS_PER_BATCH: usize = 1024;

/// Rows with the same keys, stored by column. Cloning shares them.
///
/// Methods that take the number of a row panic if there is no such row.
#[derive(Clone)]
pub struct Columns(Arc<Inner>);

struct Inner {
    /// A row of nulls: it finds columns by name, and rows start as its copy.
    names: Map,
    columns: Vec<Arc<Column>>,
    len: u32,
    /// The [`Size`] of `names`, which is that of a row without long texts; `None` if a column may hold lists or maps.
    flat_row_bytes: Option<u64>,
}

impl Columns {
    /// A batch of named columns. Of two columns with one name the second replaces the first, as in a map.
    ///
    /// # Errors
    /// Kind `Invalid`, code `columns.length`, without a column, or if the columns differ in length.
    pub fn new(named: Vec<(Text, Arc<Column>)>) -> Result<Self> {
        let len = named.first().map(|(_, column)| column.len());
        let len = len.filter(|len| named.iter().all(|(_, column)| column.len() == *len));
        let Some(len) = len.and_then(|len| u32::try_from(len).ok()) else {
            return Err(Error::invalid(
                "columns.length",
                "a batch needs one or more columns of equal length",
            ));
        };
        let (mut names, mut columns) = (Map::with_capacity(named.len()), Vec::with_capacity(named.len()));
        for (name, column) in named {
            match names.position(&name) {
                Some(position) => columns[position] = column,
                None => {
                    names.insert(name, Value::Null);
                    columns.push(column);
                }
            }
        }
        Ok(Self::of(names, columns, len))
    }

    fn of(names: Map, columns: Vec<Arc<Column>>, len: u32) -> Self {
        let is_flat = columns.iter().all(|column| column.is_flat());
        let flat_row_bytes = is_flat.then(|| Size::of_nulls(&names));
        Self(Arc::new(Inner { names, columns, len, flat_row_bytes }))
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len as usize
    }

    /// Whether there is no row.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.len == 0
    }

    /// The numbers of all rows.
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

    /// The batch with `column` in place of the one called `name`, or as the last column.
    ///
    /// # Errors
    /// As [`Columns::new`].
    pub fn with_column(&self, name: Text, column: Column) -> Result<Self> {
        let others = self.iter().map(|(name, column)| (name.clone(), Arc::clone(column)));
        Self::new(others.chain([(name, Arc::new(column))]).collect())
    }

    /// A batch of the given rows, in the given order.
    #[must_use]
    pub fn take(&self, rows: &[u32]) -> Self {
        if rows.iter().copied().eq(0..self.0.len) {
            return self.clone();
        }
        let columns = self.0.columns.iter().map(|column| Arc::new(column.take(rows))).collect();
        Self::of(self.0.names.clone(), columns, u32::try_from(rows.len()).unwrap_or(u32::MAX))
    }

    /// A copy of a row, which does not keep the batch in memory.
    #[must_use]
    pub fn row(&self, row: u32) -> Map {
        self.0.names.with_values(self.0.columns.iter().map(|column| column.cell(row).to_value()))
    }

    /// Adds all rows to `list`, as maps that read from the batch until they are changed. They need little memory of their
    /// own, but any one of them keeps the whole batch in memory.
    pub fn shared_rows(&self, list: &mut Vec<Value>) {
        list.extend((0..self.0.len).map(|row| Value::from(Map::of_row(self.clone(), row))));
    }

    /// Copies of all rows as items, in batches of at most 1,024.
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
