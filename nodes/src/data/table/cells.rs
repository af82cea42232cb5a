//! Rows of text cells as they stand in a file: one buffer, and where each cell lies in it.

use std::ops::Range;

use super::simple_row;

/// A cell: a part of the buffer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cell {
    start: u32,
    end: u32,
    /// Whether it stood in quotes: an empty one is meant then, and spaces belong to it.
    pub(super) is_quoted: bool,
}

impl Cell {
    #[inline]
    pub(super) fn new(range: Range<usize>, is_quoted: bool) -> Self {
        Self { start: range.start as u32, end: range.end as u32, is_quoted }
    }
}

/// A row: its cells, and the line on which it begins.
#[derive(Clone, Copy, Debug)]
struct Row {
    first: u32,
    end: u32,
    line: u64,
}

/// Rows of cells, which may differ in length.
#[derive(Clone, Debug, Default)]
pub(super) struct Cells {
    pub(super) text: Vec<u8>,
    cells: Vec<Cell>,
    rows: Vec<Row>,
}

impl Cells {
    /// Forgets all rows but keeps their memory.
    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.cells.clear();
        self.rows.clear();
    }

    /// How many rows there are.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// The cells of a row; none for a row that isn't there.
    #[inline]
    pub(super) fn row(&self, row: usize) -> &[Cell] {
        let Some(row) = self.rows.get(row) else { return &[] };
        self.cells.get(row.first as usize..row.end as usize).unwrap_or_default()
    }

    /// The line on which a row begins, from 1.
    pub(super) fn line(&self, row: usize) -> u64 {
        self.rows.get(row).map_or(0, |row| row.line)
    }

    /// The bytes of a cell.
    pub(super) fn bytes(&self, cell: Cell) -> &[u8] {
        self.text.get(cell.start as usize..cell.end as usize).unwrap_or_default()
    }

    /// The bytes of the cell at `row` and `column`; a cell that the row doesn't have is empty.
    pub(super) fn at(&self, row: usize, column: usize) -> &[u8] {
        self.row(row).get(column).map_or(&[], |cell| self.bytes(*cell))
    }

    /// Where a cell lies in the buffer; a cell that the row doesn't have is empty.
    #[inline]
    pub(super) fn range(&self, row: usize, column: usize) -> Range<usize> {
        self.row(row).get(column).map_or(0..0, |cell| cell.start as usize..cell.end as usize)
    }

    /// Keeps the rows for which `keep` holds.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&Self, usize) -> bool) {
        let kept: Vec<bool> = (0..self.len()).map(|row| keep(self, row)).collect();
        if kept.contains(&false) {
            let mut kept = kept.into_iter();
            self.rows.retain(|_| kept.next().unwrap_or(true));
        }
    }

    /// Begins a row on `line`.
    pub(super) fn begin(&mut self, line: u64) {
        let first = self.cells.len() as u32;
        self.rows.push(Row { first, end: first, line });
    }

    /// Adds a cell to the last row.
    pub(super) fn push(&mut self, range: Range<usize>, is_quoted: bool) {
        self.cells.push(Cell::new(range, is_quoted));
        if let Some(row) = self.rows.last_mut() {
            row.end += 1;
        }
    }

    /// Adds the row at `from` of the text if it is [simple](simple_row), and returns where the next one begins.
    #[inline]
    pub(super) fn push_simple_row(&mut self, from: usize, delimiter: u8, line: u64) -> Option<usize> {
        let first = self.cells.len();
        let next = simple_row::scan(&self.text, from, delimiter, &mut self.cells);
        match next {
            Some(_) => self.rows.push(Row { first: first as u32, end: self.cells.len() as u32, line }),
            None => self.cells.truncate(first),
        }
        next
    }

    /// Takes the quotes out of the quoted cells of the last row: `""` is one, and a single one ends the quoted part.
    pub(super) fn take_out_quotes(&mut self) {
        let first = self.rows.last().map_or(0, |row| row.first as usize);
        for cell in self.cells.iter_mut().skip(first).filter(|cell| cell.is_quoted) {
            let Some(text) = self.text.get_mut(cell.start as usize..cell.end as usize) else { continue };
            let (mut from, mut to, mut is_open) = (0, 0, true);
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
            // No half of a character stays behind.
            text[to..].fill(b' ');
        }
    }

    /// Takes back the last row.
    pub(super) fn undo(&mut self) {
        if let Some(row) = self.rows.pop() {
            self.cells.truncate(row.first as usize);
        }
    }

    /// Whether the last row has nothing in it: no quotes, and spaces at most.
    pub(super) fn is_last_empty(&self) -> bool {
        let cells = self.rows.len().checked_sub(1).map_or(&[][..], |last| self.row(last));
        cells.iter().all(|cell| !cell.is_quoted && self.bytes(*cell).trim_ascii().is_empty())
    }
}
