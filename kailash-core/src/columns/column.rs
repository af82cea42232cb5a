//! Storage of one column, in the most compact representation that fits all of its cells.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use super::Cell;
use crate::{Size, Value};

/// The cells of one column. Methods that take a row index panic if it is out of bounds.
#[derive(Debug)]
pub struct Column {
    data: ColumnData,
    /// The cells as values, built when a shared row first has to return a `&Value`.
    values: OnceLock<Vec<Value>>,
}

#[derive(Debug)]
enum ColumnData {
    /// Row `n` is `text[offsets[n]..offsets[n + 1]]`.
    Text {
        text: String,
        offsets: Vec<u32>,
        is_empty_null: bool,
    },
    /// Row `n` is `text[ranges[n]]`. The text is a part of a file, which all its columns share.
    Slices {
        text: Arc<String>,
        ranges: Vec<Range<u32>>,
        is_empty_null: bool,
    },
    /// Numbers, booleans and null. Integers and doubles may be mixed, such as `2` and `2.5` from the same file.
    Scalars {
        tags: Vec<ScalarTag>,
        bits: Vec<u64>,
    },
    Values(Vec<Value>),
}

#[derive(Clone, Copy, Debug)]
enum ScalarTag {
    Null,
    Bool,
    Int,
    Float,
}

impl Column {
    /// Creates a column from a copy of `cells`.
    #[must_use]
    pub fn new(cells: &[Cell<'_>]) -> Self {
        let values = || ColumnData::Values(cells.iter().map(|cell| cell.to_value()).collect());
        Self::from_data(pack_texts(cells).or_else(|| pack_scalars(cells)).unwrap_or_else(values))
    }

    /// Creates a column from a copy of `values`.
    #[must_use]
    pub fn from_values(values: &[Value]) -> Self {
        Self::new(&values.iter().map(Cell::from).collect::<Vec<_>>())
    }

    /// Creates a column of the `ranges` of `text`, without a copy. Reading a cell panics if its range is not in the text.
    #[doc(hidden)]
    #[must_use]
    pub fn from_slices(text: Arc<String>, ranges: Vec<Range<u32>>, is_empty_null: bool) -> Self {
        Self::from_data(ColumnData::Slices { text, ranges, is_empty_null })
    }

    /// Returns the column in a form that keeps only its own cells alive.
    pub(super) fn compacted(self: &Arc<Self>) -> Arc<Self> {
        match self.data {
            ColumnData::Slices { .. } => {
                Arc::new(Self::new(&Vec::from_iter((0..self.len() as u32).map(|row| self.cell(row)))))
            }
            _ => Arc::clone(self),
        }
    }

    fn from_data(data: ColumnData) -> Self {
        Self { data, values: OnceLock::new() }
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.data {
            ColumnData::Text { offsets, .. } => offsets.len() - 1,
            ColumnData::Slices { ranges, .. } => ranges.len(),
            ColumnData::Scalars { tags, .. } => tags.len(),
            ColumnData::Values(values) => values.len(),
        }
    }

    /// Whether the column has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The cell of a row.
    // Loops over rows are in crates that are optimised for size, where a plain hint has no effect.
    #[inline(always)]
    #[must_use]
    pub fn cell(&self, row: u32) -> Cell<'_> {
        let row = row as usize;
        match &self.data {
            ColumnData::Text { text, offsets, is_empty_null } => {
                match &text[offsets[row] as usize..offsets[row + 1] as usize] {
                    "" if *is_empty_null => Cell::Null,
                    text => Cell::Text(text),
                }
            }
            ColumnData::Slices { text, ranges, is_empty_null } => {
                match &text[ranges[row].start as usize..ranges[row].end as usize] {
                    "" if *is_empty_null => Cell::Null,
                    text => Cell::Text(text),
                }
            }
            ColumnData::Scalars { tags, bits } => match tags[row] {
                ScalarTag::Null => Cell::Null,
                ScalarTag::Bool => Cell::Bool(bits[row] != 0),
                ScalarTag::Int => Cell::Int(bits[row].cast_signed()),
                ScalarTag::Float => Cell::Float(f64::from_bits(bits[row])),
            },
            ColumnData::Values(values) => Cell::from(&values[row]),
        }
    }

    /// The value of a row.
    #[must_use]
    pub fn value(&self, row: u32) -> Value {
        self.cell(row).to_value()
    }

    /// Returns a column that contains `rows`, in that order.
    pub(super) fn take(&self, rows: &[u32]) -> Self {
        match &self.data {
            ColumnData::Scalars { tags, bits } => Self::from_data(ColumnData::Scalars {
                tags: rows.iter().map(|row| tags[*row as usize]).collect(),
                bits: rows.iter().map(|row| bits[*row as usize]).collect(),
            }),
            ColumnData::Slices { text, ranges, is_empty_null } => {
                let ranges = rows.iter().map(|row| ranges[*row as usize].clone()).collect();
                Self::from_slices(Arc::clone(text), ranges, *is_empty_null)
            }
            // Without repeated rows the text cannot grow, so its offsets still fit.
            ColumnData::Text { text, offsets, is_empty_null } if rows.is_sorted_by(|a, b| a < b) => {
                let (text, offsets) = take_texts(text, offsets, rows);
                Self::from_data(ColumnData::Text { text, offsets, is_empty_null: *is_empty_null })
            }
            _ => Self::new(&rows.iter().map(|row| self.cell(*row)).collect::<Vec<_>>()),
        }
    }

    /// Returns all cells as values, which are cached for the lifetime of the column.
    pub(crate) fn values(&self) -> &[Value] {
        match &self.data {
            ColumnData::Values(values) => values,
            _ => self.values.get_or_init(|| (0..).take(self.len()).map(|row| self.value(row)).collect()),
        }
    }

    /// Whether the representation can hold only text, numbers, booleans and null.
    pub(crate) fn is_flat(&self) -> bool {
        !matches!(self.data, ColumnData::Values(_))
    }

    /// The bytes that a cell of a flat column adds to the [`Size`] of its row, compared with null.
    #[inline]
    pub(super) fn text_bytes(&self, row: u32) -> u64 {
        match &self.data {
            ColumnData::Text { offsets, .. } => {
                Size::of_text((offsets[row as usize + 1] - offsets[row as usize]) as usize)
            }
            ColumnData::Slices { ranges, .. } => Size::of_text(ranges[row as usize].len()),
            _ => 0,
        }
    }

    /// The estimated memory in bytes, excluding the heap data that the values point to.
    pub(super) fn memory(&self) -> u64 {
        let data = match &self.data {
            ColumnData::Text { text, offsets, .. } => text.len() + size_of_val(&offsets[..]),
            ColumnData::Slices { text, ranges, .. } => text.len() + size_of_val(&ranges[..]),
            ColumnData::Scalars { tags, bits } => tags.len() + size_of_val(&bits[..]),
            ColumnData::Values(values) => size_of_val(&values[..]),
        };
        (data + self.values.get().map_or(0, |values| size_of_val(&values[..]))) as u64
    }
}

/// Packs text cells into one buffer. An empty range means either empty text or null, so a column cannot hold both.
fn pack_texts(cells: &[Cell<'_>]) -> Option<ColumnData> {
    let mut bytes = 0;
    let mut has_empty = false;
    let mut has_null = false;
    for cell in cells {
        match cell {
            Cell::Text(text) => {
                bytes += text.len();
                has_empty |= text.is_empty();
            }
            Cell::Null => has_null = true,
            _ => return None,
        }
    }
    if (has_empty && has_null) || u32::try_from(bytes).is_err() {
        return None;
    }
    let mut text = String::with_capacity(bytes);
    let mut offsets = Vec::with_capacity(cells.len() + 1);
    offsets.push(0);
    offsets.extend(cells.iter().map(|cell| {
        if let Cell::Text(cell) = cell {
            text.push_str(cell);
        }
        text.len() as u32
    }));
    Some(ColumnData::Text { text, offsets, is_empty_null: has_null })
}

/// Copies the ascending `rows` of a text column, and returns their text and offsets.
fn take_texts(text: &str, offsets: &[u32], rows: &[u32]) -> (String, Vec<u32>) {
    let range = |row: &u32| offsets[*row as usize] as usize..offsets[*row as usize + 1] as usize;
    let mut taken = String::with_capacity(rows.iter().map(|row| range(row).len()).sum());
    let mut ends = Vec::with_capacity(rows.len() + 1);
    ends.push(0);
    ends.extend(rows.iter().map(|row| {
        taken.push_str(&text[range(row)]);
        taken.len() as u32
    }));
    (taken, ends)
}

fn pack_scalars(cells: &[Cell<'_>]) -> Option<ColumnData> {
    let mut tags = Vec::with_capacity(cells.len());
    let mut bits = Vec::with_capacity(cells.len());
    for cell in cells {
        let (tag, value) = match *cell {
            Cell::Null => (ScalarTag::Null, 0),
            Cell::Bool(b) => (ScalarTag::Bool, u64::from(b)),
            Cell::Int(n) => (ScalarTag::Int, n.cast_unsigned()),
            Cell::Float(x) => (ScalarTag::Float, x.to_bits()),
            Cell::Text(_) | Cell::Other(_) => return None,
        };
        tags.push(tag);
        bits.push(value);
    }
    Some(ColumnData::Scalars { tags, bits })
}
