//! Storage for parsed rows: one text buffer and the byte range of each cell.

use std::ops::Range;

use memchr::memchr;

use super::simple_row;
use crate::formula;

/// The byte range of a cell in the buffer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CellSpan {
    start: u32,
    end: u32,
    /// Whether the cell was quoted. If so, emptiness is intentional and spaces are significant.
    pub(super) is_quoted: bool,
    /// Whether an apostrophe before the range escapes a formula.
    is_escaped: bool,
}

impl CellSpan {
    #[inline]
    pub(super) fn new(range: Range<usize>, is_quoted: bool) -> Self {
        Self { start: range.start as u32, end: range.end as u32, is_quoted, is_escaped: false }
    }
}

/// The cell range of a row, and the line on which it starts.
#[derive(Clone, Copy, Debug)]
struct RowSpan {
    first: u32,
    end: u32,
    line: u64,
}

/// Rows of cells, which may differ in length.
#[derive(Clone, Debug, Default)]
pub(super) struct CellBuffer {
    pub(super) text: Vec<u8>,
    cells: Vec<CellSpan>,
    rows: Vec<RowSpan>,
}

impl CellBuffer {
    /// Removes all rows but keeps the allocations.
    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.cells.clear();
        self.rows.clear();
    }

    /// Returns the number of rows.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns the cells of `row`, or an empty slice if it does not exist.
    #[inline]
    pub(super) fn row(&self, row: usize) -> &[CellSpan] {
        let Some(row) = self.rows.get(row) else { return &[] };
        self.cells.get(row.first as usize..row.end as usize).unwrap_or_default()
    }

    /// Returns the 1-based number of the line on which `row` starts.
    pub(super) fn line(&self, row: usize) -> u64 {
        self.rows.get(row).map_or(0, |row| row.line)
    }

    /// Returns the bytes of a cell.
    pub(super) fn bytes(&self, cell: CellSpan) -> &[u8] {
        self.text.get(cell.start as usize..cell.end as usize).unwrap_or_default()
    }

    /// Returns the bytes of the cell at `row` and `column`. A missing cell is empty.
    pub(super) fn cell_bytes(&self, row: usize, column: usize) -> &[u8] {
        self.row(row).get(column).map_or(&[], |cell| self.bytes(*cell))
    }

    /// Returns the range of a cell in the buffer. A missing cell is empty.
    #[inline]
    pub(super) fn range(&self, row: usize, column: usize) -> Range<usize> {
        self.row(row).get(column).map_or(0..0, |cell| cell.start as usize..cell.end as usize)
    }

    /// Returns the [range](CellBuffer::range) of `column` in each of `rows`.
    pub(super) fn column_ranges(&self, rows: Range<usize>, column: usize) -> Vec<Range<u32>> {
        rows.map(|row| self.row(row).get(column).map_or(0..0, |cell| cell.start..cell.end)).collect()
    }

    /// Returns the range from the first to the last cell of `row`, with their quotes and escapes.
    pub(super) fn row_range(&self, row: usize) -> Range<usize> {
        let cells = self.row(row);
        let start = cells.first().map_or(0, |cell| {
            cell.start.saturating_sub(u32::from(cell.is_quoted) + u32::from(cell.is_escaped))
        });
        let end = cells.last().map_or(0, |cell| cell.end + u32::from(cell.is_quoted));
        start as usize..end as usize
    }

    /// Retains the rows for which `keep` returns `true`.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&Self, usize) -> bool) {
        let mask: Vec<bool> = (0..self.len()).map(|row| keep(self, row)).collect();
        if mask.contains(&false) {
            let mut mask = mask.into_iter();
            self.rows.retain(|_| mask.next().unwrap_or(true));
        }
    }

    /// Removes the rows from `row` on, and returns them. Only the rows above are copied, because the rest may be split
    /// many more times.
    pub(super) fn split_off(&mut self, row: usize) -> Self {
        let head = self.copy_first(row);
        self.rows.drain(..row);
        std::mem::replace(self, head)
    }

    /// Returns a copy of the first `count` rows, with only their text.
    pub(super) fn copy_first(&self, count: usize) -> Self {
        let mut copy = Self::default();
        for row in 0..count {
            let Range { start, end } = self.row_range(row);
            let offset = copy.text.len();
            copy.text.extend_from_slice(self.text.get(start..end.min(self.text.len())).unwrap_or_default());
            copy.text.push(b'\n');

            let moved = |position: u32| offset + (position as usize).saturating_sub(start);
            copy.start_row(self.line(row));
            for cell in self.row(row) {
                copy.push(moved(cell.start)..moved(cell.end), cell.is_quoted);
            }
        }
        copy
    }

    /// Starts a row on `line`.
    pub(super) fn start_row(&mut self, line: u64) {
        let first = self.cells.len() as u32;
        self.rows.push(RowSpan { first, end: first, line });
    }

    /// Adds a cell to the last row.
    pub(super) fn push(&mut self, range: Range<usize>, is_quoted: bool) {
        self.cells.push(CellSpan::new(range, is_quoted));
        if let Some(row) = self.rows.last_mut() {
            row.end += 1;
        }
    }

    /// Adds the row at offset `from` if it is [simple](simple_row), and returns the offset of the next row.
    #[inline]
    pub(super) fn push_simple_row(&mut self, from: usize, delimiter: u8, line: u64) -> Option<usize> {
        let first = self.cells.len();
        let next = simple_row::scan(&self.text, from, delimiter, &mut self.cells);
        match next {
            Some(_) => self.rows.push(RowSpan { first: first as u32, end: self.cells.len() as u32, line }),
            None => self.cells.truncate(first),
        }
        next
    }

    /// Unescapes the quoted cells of the last row: `""` becomes one quote, and a lone quote ends the quoted part.
    pub(super) fn unescape_quotes(&mut self) {
        let first = self.rows.last().map_or(0, |row| row.first as usize);
        for cell in self.cells.iter_mut().skip(first).filter(|cell| cell.is_quoted) {
            let Some(text) = self.text.get_mut(cell.start as usize..cell.end as usize) else { continue };
            let mut from = 0;
            let mut to = 0;
            let mut is_open = true;
            while let Some(byte) = text.get(from).copied() {
                from += 1;
                if is_open && byte == b'"' {
                    is_open = text.get(from) == Some(&b'"');
                    from += usize::from(is_open);
                    if !is_open {
                        continue;
                    }
                }
                text[to] = byte;
                to += 1;
            }
            cell.end = cell.start + to as u32;
            // Blank the remainder so that no partial character is left in the buffer.
            text[to..].fill(b' ');
        }
    }

    /// Takes the apostrophe that escapes a formula out of each cell. `text` is the buffer as valid UTF-8.
    pub(super) fn unescape_formulas(&mut self, text: &str) {
        // Most tables have no apostrophe, and one search is cheaper than a look at each cell.
        if memchr(b'\'', text.as_bytes()).is_none() {
            return;
        }

        for row in &self.rows {
            for cell in &mut self.cells[row.first as usize..row.end as usize] {
                if text.get(cell.start as usize..cell.end as usize).and_then(formula::unescape).is_some() {
                    cell.start += 1;
                    cell.is_escaped = true;
                }
            }
        }
    }

    /// Removes the last row.
    pub(super) fn pop_row(&mut self) {
        if let Some(row) = self.rows.pop() {
            self.cells.truncate(row.first as usize);
        }
    }

    /// Returns whether the last row is blank: no quotes, and only whitespace.
    pub(super) fn is_last_empty(&self) -> bool {
        let cells = self.rows.len().checked_sub(1).map_or(&[][..], |last| self.row(last));
        cells.iter().all(|cell| !cell.is_quoted && self.bytes(*cell).trim_ascii().is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_copies_only_the_rows_above() {
        let mut cells = CellBuffer { text: b"a\n\"b\"\nc\n".to_vec(), ..CellBuffer::default() };
        for (line, range, is_quoted) in [(1, 0..1, false), (2, 3..4, true), (3, 6..7, false)] {
            cells.start_row(line);
            cells.push(range, is_quoted);
        }

        let mut middle = cells.split_off(1);
        let last = middle.split_off(1);

        assert_eq!(middle.text, b"\"b\"\n");
        assert_eq!(middle.cell_bytes(0, 0), b"b");
        assert_eq!(middle.line(0), 2);
        assert_eq!(last.cell_bytes(0, 0), b"c");
    }
}
