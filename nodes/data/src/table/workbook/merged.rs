//! Repeats the value of a merged cell in the rows and columns that it covers.

use std::{
    collections::{BTreeMap, HashMap},
    io::{BufReader, Read},
    rc::Rc,
};

use calamine::{Data, Dimensions};
use kailash_core::Result;
use quick_xml::events::Event;

use super::{damaged_error, limits::repeats, text::SheetText};

/// Passes the cells of a sheet to its text, and adds the covered cells. A row without a cell of its own stays empty.
pub(super) struct MergeFiller<'a> {
    text: &'a mut SheetText,
    /// The last cell of each merged range, by its first.
    ends: HashMap<(u32, u32), (u32, u32)>,
    /// The last row and the value of the range that covers each column.
    covered: BTreeMap<u32, (u32, Rc<Data>)>,
    row: u32,
    next_column: u32,
}

impl<'a> MergeFiller<'a> {
    pub(super) fn new(text: &'a mut SheetText, ranges: Vec<Dimensions>) -> Self {
        let ends = ranges.into_iter().map(|range| (range.start, range.end)).collect();
        Self { text, ends, covered: BTreeMap::new(), row: 0, next_column: 0 }
    }

    /// Adds a cell. Cells must arrive row by row, from left to right.
    pub(super) fn push(&mut self, (row, column): (u32, u32), value: &Data) -> Result<()> {
        // A covered cell may still hold a value, which is not displayed.
        if *value == Data::Empty || self.covered.get(&column).is_some_and(|(last, _)| row <= *last) {
            return Ok(());
        }
        if row != self.row {
            self.end_row()?;
            self.covered.retain(|_, (last, _)| row <= *last);
            self.row = row;
        }
        self.fill_until(column)?;
        self.text.push((row, column), value)?;
        let is_first = self.next_column == 0;
        self.next_column = column.saturating_add(1);
        let Some((last_row, last_column)) = self.ends.remove(&(row, column)) else { return Ok(()) };
        let shared = Rc::new(value.clone());
        // Titles and group names stay in one cell, and a number must not count for each column.
        if !is_first && matches!(value, Data::String(_)) {
            let others = self.text.used_columns_from(column).take_while(|other| *other <= last_column);
            self.covered.extend(others.map(|other| (other, (last_row, Rc::clone(&shared)))));
        }
        self.covered.insert(column, (last_row, shared));
        Ok(())
    }

    /// Adds the covered cells at the end of the current row.
    pub(super) fn end_row(&mut self) -> Result<()> {
        self.fill_until(u32::MAX)?;
        self.next_column = 0;
        Ok(())
    }

    fn fill_until(&mut self, end: u32) -> Result<()> {
        for (column, (_, value)) in self.covered.range(self.next_column.min(end)..end) {
            self.text.push((self.row, *column), value)?;
            if matches!(**value, Data::Int(_) | Data::Float(_)) {
                self.text.repeated_number.get_or_insert((self.row, *column));
            }
        }
        Ok(())
    }
}

/// Returns the merged ranges of each sheet in the `content.xml` of an `.ods`, which calamine does not report.
pub(super) fn ods_ranges(content: impl Read) -> Result<Vec<Vec<Dimensions>>> {
    let mut reader = quick_xml::Reader::from_reader(BufReader::new(content));
    let mut buffer = Vec::new();
    let mut sheets: Vec<Vec<Dimensions>> = Vec::new();
    let mut row = 0_u32;
    let mut next_row = 0_u32;
    let mut column = 0_u32;
    loop {
        buffer.clear();
        let element = match reader.read_event_into(&mut buffer).map_err(damaged_error)? {
            Event::Start(element) | Event::Empty(element) => element,
            Event::Eof => return Ok(sheets),
            _ => continue,
        };
        let count = |attribute: &str| u32::try_from(repeats(&element, attribute).max(1)).unwrap_or(u32::MAX);
        match element.name().as_ref() {
            "table:table" => {
                sheets.push(Vec::new());
                next_row = 0;
            }
            "table:table-row" => {
                row = next_row;
                next_row = row.saturating_add(count("table:number-rows-repeated"));
                column = 0;
            }
            "table:table-cell" | "table:covered-table-cell" => {
                let last_row = row.saturating_add(count("table:number-rows-spanned") - 1);
                let last_column = column.saturating_add(count("table:number-columns-spanned") - 1);
                let range = Dimensions { start: (row, column), end: (last_row, last_column) };
                if let Some(ranges) = sheets.last_mut().filter(|_| range.start != range.end) {
                    ranges.push(range);
                }
                column = column.saturating_add(count("table:number-columns-repeated"));
            }
            _ => {}
        }
    }
}
