//! The cells of one column, in the most compact form that holds all of them.

use std::sync::OnceLock;

use super::Cell;
use crate::{Size, Value};

/// The cells of one column. Methods that take the number of a row panic if there is no such row.
#[derive(Debug)]
pub struct Column {
    data: Data,
    /// The cells as values, built when a shared row first has to return a `&Value`.
    values: OnceLock<Vec<Value>>,
}

#[derive(Debug)]
enum Data {
    /// Row `n` is `text[offsets[n]..offsets[n + 1]]`.
    Text {
        text: String,
        offsets: Vec<u32>,
        is_empty_null: bool,
    },
    /// Numbers, truth values and null. Integers and doubles may be mixed, as `2` and `2.5` are in a file.
    Scalars {
        tags: Vec<Tag>,
        bits: Vec<u64>,
    },
    Values(Vec<Value>),
}

#[derive(Clone, Copy, Debug)]
enum Tag {
    Null,
    Bool,
    Int,
    Float,
}

impl Column {
    /// A column with a copy of `cells`.
    #[must_use]
    pub fn new(cells: &[Cell<'_>]) -> Self {
        let values = || Data::Values(cells.iter().map(|cell| cell.to_value()).collect());
        Self::of(texts(cells).or_else(|| scalars(cells)).unwrap_or_else(values))
    }

    /// A column with a copy of `values`.
    #[must_use]
    pub fn from_values(values: &[Value]) -> Self {
        Self::new(&values.iter().map(Cell::from).collect::<Vec<_>>())
    }

    fn of(data: Data) -> Self {
        Self { data, values: OnceLock::new() }
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.data {
            Data::Text { offsets, .. } => offsets.len() - 1,
            Data::Scalars { tags, .. } => tags.len(),
            Data::Values(values) => values.len(),
        }
    }

    /// Whether there is no row.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The cell of a row.
    #[inline]
    #[must_use]
    pub fn cell(&self, row: u32) -> Cell<'_> {
        let row = row as usize;
        match &self.data {
            Data::Text { text, offsets, is_empty_null } => {
                match &text[offsets[row] as usize..offsets[row + 1] as usize] {
                    "" if *is_empty_null => Cell::Null,
                    text => Cell::Text(text),
                }
            }
            Data::Scalars { tags, bits } => match tags[row] {
                Tag::Null => Cell::Null,
                Tag::Bool => Cell::Bool(bits[row] != 0),
                Tag::Int => Cell::Int(bits[row].cast_signed()),
                Tag::Float => Cell::Float(f64::from_bits(bits[row])),
            },
            Data::Values(values) => Cell::from(&values[row]),
        }
    }

    /// The value of a row.
    #[must_use]
    pub fn value(&self, row: u32) -> Value {
        self.cell(row).to_value()
    }

    /// A column of the given rows, in the given order.
    pub(super) fn take(&self, rows: &[u32]) -> Self {
        match &self.data {
            Data::Scalars { tags, bits } => Self::of(Data::Scalars {
                tags: rows.iter().map(|row| tags[*row as usize]).collect(),
                bits: rows.iter().map(|row| bits[*row as usize]).collect(),
            }),
            _ => Self::new(&rows.iter().map(|row| self.cell(*row)).collect::<Vec<_>>()),
        }
    }

    /// All cells as values. They stay in memory with the column.
    pub(crate) fn values(&self) -> &[Value] {
        match &self.data {
            Data::Values(values) => values,
            _ => self.values.get_or_init(|| (0..).take(self.len()).map(|row| self.value(row)).collect()),
        }
    }

    /// Whether its form holds nothing but text, numbers, truth values and null.
    pub(crate) fn is_flat(&self) -> bool {
        !matches!(self.data, Data::Values(_))
    }

    /// What the cell of a flat column adds to the [`Size`] of its row, compared with null.
    #[inline]
    pub(super) fn text_bytes(&self, row: u32) -> u64 {
        match &self.data {
            Data::Text { offsets, .. } => {
                Size::of_text((offsets[row as usize + 1] - offsets[row as usize]) as usize)
            }
            _ => 0,
        }
    }

    /// The estimated memory in bytes, without what the values of the column point to.
    pub(super) fn memory(&self) -> u64 {
        let data = match &self.data {
            Data::Text { text, offsets, .. } => text.len() + size_of_val(&offsets[..]),
            Data::Scalars { tags, bits } => tags.len() + size_of_val(&bits[..]),
            Data::Values(values) => size_of_val(&values[..]),
        };
        (data + self.values.get().map_or(0, |values| size_of_val(&values[..]))) as u64
    }
}

/// The form for texts. An empty range means either empty text or null, so a column cannot hold both.
fn texts(cells: &[Cell<'_>]) -> Option<Data> {
    let (mut bytes, mut has_empty, mut has_null) = (0, false, false);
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
    let (mut text, mut offsets) = (String::with_capacity(bytes), Vec::with_capacity(cells.len() + 1));
    offsets.push(0);
    offsets.extend(cells.iter().map(|cell| {
        if let Cell::Text(cell) = cell {
            text.push_str(cell);
        }
        text.len() as u32
    }));
    Some(Data::Text { text, offsets, is_empty_null: has_null })
}

fn scalars(cells: &[Cell<'_>]) -> Option<Data> {
    let (mut tags, mut bits) = (Vec::with_capacity(cells.len()), Vec::with_capacity(cells.len()));
    for cell in cells {
        let (tag, value) = match *cell {
            Cell::Null => (Tag::Null, 0),
            Cell::Bool(b) => (Tag::Bool, u64::from(b)),
            Cell::Int(n) => (Tag::Int, n.cast_unsigned()),
            Cell::Float(x) => (Tag::Float, x.to_bits()),
            Cell::Text(_) | Cell::Other(_) => return None,
        };
        tags.push(tag);
        bits.push(value);
    }
    Some(Data::Scalars { tags, bits })
}
