//! Recognizes another header among the rows of a table, as a logger writes one after its columns were changed.

use std::collections::HashSet;

use kailash_core::Text;

use super::{
    cells::{CellBuffer, CellSpan},
    column::is_missing,
};
use crate::encoding::without_bom;

/// Which later rows of a table may be headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LaterHeaders {
    #[default]
    Never,
    /// Only rows below numbers or times, because a table of words may hold its own names as data.
    AmongValues,
    /// Any row, as in a log.
    Anywhere,
}

/// What a row is taken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowRole {
    Data,
    /// Data that looks like a header.
    Doubtful,
    Header,
}

/// Compares rows with the header above them.
pub(super) struct HeaderDetector {
    scope: LaterHeaders,
    /// The names of the columns, in lower case.
    names: HashSet<Vec<u8>>,
    /// Whether a name starts like a value, as `2024` does.
    has_numeric_names: bool,
    /// The cells of the first row of the header.
    header: Vec<Vec<u8>>,
    /// For each column, whether it has a value in the first row that has any.
    value_columns: Vec<bool>,
    /// Rows are read again after inference, and must keep their role.
    checked_line: u64,
}

impl HeaderDetector {
    /// Starts below the header with which `cells` begin.
    pub(super) fn new(scope: LaterHeaders, names: &[Text], cells: &CellBuffer) -> Self {
        Self {
            scope,
            names: names.iter().map(|name| plain_name(name.as_bytes())).collect(),
            has_numeric_names: names.iter().any(|name| starts_like_value(name.as_bytes())),
            header: cells.row(0).iter().map(|cell| cells.bytes(*cell).to_vec()).collect(),
            value_columns: Vec::new(),
            checked_line: cells.line(0),
        }
    }

    /// Returns whether the second row of `cells` is a header that replaces the first, as after two starts of a logger.
    pub(super) fn is_replaced_at_once(scope: LaterHeaders, cells: &CellBuffer) -> bool {
        let name = |cell: &CellSpan| Text::from(&*String::from_utf8_lossy(cells.bytes(*cell)));
        let names: Vec<Text> = cells.row(0).iter().map(name).collect();
        Self::new(scope, &names, cells).role_of(cells, 1) == RowRole::Header
    }

    pub(super) fn role_of(&mut self, cells: &CellBuffer, row: usize) -> RowRole {
        if cells.line(row) <= self.checked_line {
            return RowRole::Data;
        }
        self.checked_line = cells.line(row);

        let is_value = |cell: &CellSpan| {
            let text = cells.bytes(*cell);
            starts_like_value(text) && !(self.has_numeric_names && self.names.contains(&plain_name(text)))
        };
        if cells.row(row).iter().any(is_value) {
            if self.value_columns.is_empty() {
                self.value_columns = cells.row(row).iter().map(is_value).collect();
            }
            return RowRole::Data;
        }
        if self.value_columns.is_empty() && self.scope != LaterHeaders::Anywhere {
            return RowRole::Data;
        }

        let texts = || cells.row(row).iter().map(|cell| cells.bytes(*cell));
        // `CSVWriter` quotes a row of data that equals the header.
        let is_quoted = cells.row(row).iter().any(|cell| cell.is_quoted);
        if texts().eq(self.header.iter().map(Vec::as_slice))
            && (is_quoted || self.scope != LaterHeaders::Anywhere)
        {
            return RowRole::Data;
        }

        let mut words: Vec<Vec<u8>> = texts().map(plain_name).collect();
        // Some programs end each row with a delimiter.
        while words.last().is_some_and(Vec::is_empty) {
            words.pop();
        }
        if self.is_header(&words) {
            RowRole::Header
        } else if self.scope == LaterHeaders::Anywhere && self.is_doubtful(&words) {
            RowRole::Doubtful
        } else {
            RowRole::Data
        }
    }

    fn is_header(&self, words: &[Vec<u8>]) -> bool {
        if words.len() < 2 || words.iter().skip(1).any(Vec::is_empty) {
            return false;
        }
        let known: HashSet<_> = words.iter().filter(|word| self.names.contains(*word)).collect();
        // Numbers alone may equal names by chance.
        if known.iter().all(|word| starts_like_value(word)) {
            return false;
        }

        if self.value_columns.is_empty() {
            return known.len() >= 2 && known.len() >= words.len().min(self.names.len());
        }
        let is_name = |word: &Vec<u8>| known.contains(word) && !starts_like_value(word);
        let has_name_for_value = self.in_value_columns(words).any(is_name);
        has_name_for_value || (known.len() >= 2 && 2 * known.len() >= words.len())
    }

    /// Returns whether the row has the names with another delimiter, or a word of its own in place of each value.
    fn is_doubtful(&self, words: &[Vec<u8>]) -> bool {
        if let [word] = words {
            let parts = word.split(|byte| b",;\t|".contains(byte));
            return parts.filter(|part| self.names.contains(&plain_name(part))).count() >= 2;
        }
        let is_word = |word: &&Vec<u8>| !is_missing(&String::from_utf8_lossy(word));
        let distinct: HashSet<_> = self.in_value_columns(words).filter(is_word).collect();
        let values = self.value_columns.iter().filter(|is_value| **is_value).count();
        values > 0 && distinct.len() == values
    }

    fn in_value_columns<'a>(&'a self, words: &'a [Vec<u8>]) -> impl Iterator<Item = &'a Vec<u8>> {
        words.iter().zip(&self.value_columns).filter(|(_, is_value)| **is_value).map(|(word, _)| word)
    }
}

/// Recognizes numbers and times by their first characters, because this runs for each row of a table.
fn starts_like_value(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start(), [b'0'..=b'9', ..] | [b'-' | b'+' | b'.', b'0'..=b'9', ..])
}

fn plain_name(text: &[u8]) -> Vec<u8> {
    without_bom(text).trim_ascii().to_ascii_lowercase()
}
