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
    /// The first of these columns. There is none if a name may pass for a value.
    telling_column: Option<usize>,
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
            telling_column: None,
            checked_line: cells.line(0),
        }
    }

    /// Returns whether the second row of `cells` is a header that replaces the first, as after two starts of a logger.
    pub(super) fn is_replaced_at_once(scope: LaterHeaders, cells: &CellBuffer) -> bool {
        let name = |cell: &CellSpan| Text::from(&*String::from_utf8_lossy(cells.bytes(*cell)));
        let names: Vec<Text> = cells.row(0).iter().map(name).collect();
        Self::new(scope, &names, cells).role_of(cells, 1) == RowRole::Header
    }

    /// Returns whether a repetition of the header with which `cells` begin would be taken for a header.
    pub(super) fn recognizes_repetitions(&self, cells: &CellBuffer) -> bool {
        let is_quoted = cells.row(0).iter().any(|cell| cell.is_quoted);
        self.scope == LaterHeaders::Anywhere && !is_quoted && self.is_header(&self.words(cells, 0))
    }

    /// Returns the first row from `from` on that is not plain data, with its role.
    pub(super) fn next_unusual_row(&mut self, cells: &CellBuffer, from: usize) -> Option<(usize, RowRole)> {
        for row in from..cells.len() {
            // Nearly every row of a table has a value where the first one had.
            if let Some(column) = self.telling_column
                && starts_like_value(cells.cell_bytes(row, column))
            {
                continue;
            }

            let role = self.role_of(cells, row);
            if role != RowRole::Data {
                return Some((row, role));
            }
        }
        None
    }

    fn role_of(&mut self, cells: &CellBuffer, row: usize) -> RowRole {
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
                if !self.has_numeric_names {
                    self.telling_column = self.value_columns.iter().position(|has_value| *has_value);
                }
            }
            return RowRole::Data;
        }
        if self.value_columns.is_empty() && self.scope != LaterHeaders::Anywhere {
            return RowRole::Data;
        }

        let texts = cells.row(row).iter().map(|cell| cells.bytes(*cell));
        // `CSVWriter` quotes a row of data that equals the header.
        let is_quoted = cells.row(row).iter().any(|cell| cell.is_quoted);
        if texts.eq(self.header.iter().map(Vec::as_slice))
            && (is_quoted || self.scope != LaterHeaders::Anywhere)
        {
            return RowRole::Data;
        }

        let words = self.words(cells, row);
        if self.is_header(&words) {
            RowRole::Header
        } else if self.scope == LaterHeaders::Anywhere && self.is_doubtful(&words) {
            RowRole::Doubtful
        } else {
            RowRole::Data
        }
    }

    /// Returns the cells of `row` in the form of names.
    fn words(&self, cells: &CellBuffer, row: usize) -> Vec<Vec<u8>> {
        let mut words: Vec<Vec<u8>> =
            cells.row(row).iter().map(|cell| plain_name(cells.bytes(*cell))).collect();
        // Some programs end each row with a delimiter. Any further empty cells are missing values.
        for _ in self.header.iter().rev().take_while(|name| name.trim_ascii().is_empty()) {
            words.pop_if(|word| word.is_empty());
        }
        words
    }

    /// Requires strong evidence, because a row of data that is taken for a header misnames all rows below it.
    fn is_header(&self, words: &[Vec<u8>]) -> bool {
        let [first, others @ ..] = words else { return false };
        let distinct: HashSet<_> = words.iter().collect();
        if distinct.len() < words.len() || others.iter().any(Vec::is_empty) {
            return false;
        }

        let known = words.iter().filter(|word| self.names.contains(*word)).count();
        if known < 2 || !words.iter().any(|word| self.is_telling_name(word)) {
            return false;
        }
        // Columns were moved or added.
        if known == self.names.len() {
            return true;
        }
        if self.value_columns.is_empty() {
            return known == words.len();
        }

        // A row of data begins with a key of its own, as `mode,min,max` does below `name,min,max`.
        self.names.contains(first) && 2 * known > words.len() && self.has_name_for_value(words)
    }

    /// Returns whether `word` is the name of a column, and not one that a number or an empty cell equals by chance.
    fn is_telling_name(&self, word: &[u8]) -> bool {
        !word.is_empty() && !starts_like_value(word) && self.names.contains(word)
    }

    fn has_name_for_value(&self, words: &[Vec<u8>]) -> bool {
        self.in_value_columns(words).any(|word| self.is_telling_name(word))
    }

    /// Returns whether the row has some of the names, also with another delimiter, or a word of its own in place of each
    /// value.
    fn is_doubtful(&self, words: &[Vec<u8>]) -> bool {
        if let [word] = words {
            let parts = word.split(|byte| b",;\t|".contains(byte));
            return parts.filter(|part| self.names.contains(&plain_name(part))).count() >= 2;
        }
        let names: HashSet<_> = words.iter().filter(|word| self.is_telling_name(word)).collect();
        if self.has_name_for_value(words) || (names.len() >= 2 && 2 * names.len() >= words.len()) {
            return true;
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
pub(super) fn starts_like_value(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start(), [b'0'..=b'9', ..] | [b'-' | b'+' | b'.', b'0'..=b'9', ..])
}

fn plain_name(text: &[u8]) -> Vec<u8> {
    without_bom(text).trim_ascii().to_ascii_lowercase()
}
