//! Relates the rows of data to the position that a flow stores.
//!
//! A position must name the same row in every release. So it counts all rows below the header of the
//! [basic layout](super::layout::LayoutSettings::is_basic) that do not repeat it, whether or not they are data.

use std::{collections::VecDeque, io::Cursor, path::Path};

use super::{cells::CellBuffer, layout::TextLayout, rows::HeaderRow, scanner::RowScanner};

/// The differences between a position and the number of rows of data.
pub(crate) struct PositionOffsets {
    /// The header of the basic layout, if repetitions are detectable.
    header: Option<HeaderRow>,
    header_line: u64,
    /// The lines that add to the position or subtract from it, in ascending order.
    offsets: VecDeque<(u64, i64)>,
    last_line: u64,
    /// The first line of the rows that were skipped since the last row of data. They share one offset.
    skipped_since: Option<u64>,
}

impl PositionOffsets {
    /// Starts with the first `skipped_lines` of the file that begins with `sample`.
    pub(super) fn new(sample: &[u8], basic: &TextLayout, skipped_lines: u64) -> Self {
        let (start, lines_above) = basic.skipped;
        let text = Cursor::new(sample.get(start..).unwrap_or_default().to_vec());
        let mut cells = CellBuffer::default();
        // Damage is reported when the rows themselves are read.
        drop(RowScanner::new(Box::new(text), basic.dialect, lines_above + 1).read(&mut cells, Path::new("")));
        let header = Some(HeaderRow::new(&cells, 0)).filter(HeaderRow::is_detectable);
        let header_line = cells.line(0).max(lines_above + 1);
        let mut offsets =
            Self { header, header_line, offsets: VecDeque::new(), last_line: 0, skipped_since: None };
        for row in (0..cells.len()).take_while(|row| cells.line(*row) <= skipped_lines) {
            offsets.add(&cells, row, false);
        }
        offsets
    }

    /// Starts a file that has lost its header, so that each of its rows counts.
    pub(super) fn without_header() -> Self {
        Self { header: None, header_line: 0, offsets: VecDeque::new(), last_line: 0, skipped_since: None }
    }

    /// Adds the next row of the file. A row that is read again after inference counts once.
    pub(super) fn add(&mut self, cells: &CellBuffer, row: usize, is_data: bool) {
        let line = cells.line(row);
        if line <= self.last_line {
            return;
        }
        self.last_line = line;
        self.skipped_since = if is_data { None } else { self.skipped_since.or(Some(line)) };
        let is_header = line <= self.header_line
            || self.header.as_ref().is_some_and(|header| header.is_repeated(cells, row));
        let offset = i64::from(!is_header) - i64::from(is_data);
        if offset == 0 {
            return;
        }
        let start = self.skipped_since.unwrap_or(line);
        match self.offsets.back_mut() {
            Some((last, sum)) if *last == start => *sum += offset,
            _ => self.offsets.push_back((start, offset)),
        }
    }

    /// Takes the sum of the offsets up to `line`.
    pub(crate) fn take_up_to(&mut self, line: u64) -> i64 {
        let count = self.offsets.partition_point(|(start, _)| *start <= line);
        self.offsets.drain(..count).map(|(_, offset)| offset).sum()
    }

    /// Puts back `rows` that were taken, but lie beyond a position.
    pub(crate) fn put_back(&mut self, rows: u64) {
        self.offsets.push_front((0, rows.cast_signed()));
    }
}
