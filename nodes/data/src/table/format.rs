//! The detected format of a table, as reported to the user.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use kailash_core::{Error, Text};

use crate::encoding::Encoding;

/// The format of a table. Its `Display` form lists the detected details that differ from the defaults.
#[derive(Clone, Debug, Default)]
pub struct TableFormat {
    /// The automatically selected sheet, if the workbook has several.
    pub(super) picked_sheet: Option<String>,
    pub(super) delimiter: u8,
    /// The details that were set explicitly and are therefore not reported.
    pub(super) declared: DeclaredSettings,
    pub(super) encoding: Arc<OnceLock<Encoding>>,
    pub(super) skipped_lines: u64,
    /// The detected number of header rows, or `None` if the settings decide.
    pub(super) header_rows: Option<usize>,
    pub(super) renamed: Vec<Text>,
    /// Columns that remain text because their numbers may be identifiers or are ambiguous.
    pub(super) ambiguous_columns: Vec<Text>,
    pub(super) warnings: Vec<Error>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DeclaredSettings {
    pub(super) delimiter: bool,
    pub(super) encoding: bool,
    pub(super) skipped_lines: bool,
}

impl TableFormat {
    /// Returns the delimiter.
    #[must_use]
    pub fn delimiter(&self) -> char {
        char::from(self.delimiter)
    }

    /// Returns the signs that the table is not read as intended, each with the setting that decides.
    #[must_use]
    pub fn warnings(&self) -> &[Error] {
        &self.warnings
    }

    /// Returns the encoding, if it is known. Text that is pure ASCII so far does not reveal it.
    #[must_use]
    pub fn encoding(&self) -> Option<String> {
        self.encoding.get().map(|encoding| encoding.name())
    }
}

impl fmt::Display for TableFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if let Some(sheet) = &self.picked_sheet {
            parts.push(format!("sheet `{sheet}`"));
        }
        let encoding = self.encoding.get().filter(|encoding| !encoding.is_utf_8());
        if let Some(encoding) = encoding.filter(|_| !self.declared.encoding) {
            parts.push(format!("encoding {}", encoding.name()));
        }
        if self.delimiter != b',' && !self.declared.delimiter {
            parts.push(format!("delimiter `{}`", char::from(self.delimiter).escape_default()));
        }
        if self.skipped_lines > 0 && !self.declared.skipped_lines {
            parts.push(format!("{} lines above the table skipped", self.skipped_lines));
        }
        match self.header_rows {
            Some(0) => parts.push("no header".to_owned()),
            Some(rows @ 2..) => parts.push(format!("a header of {rows} rows")),
            _ => {}
        }
        if !self.renamed.is_empty() {
            parts.push(format!("repeated column names became `{}`", self.renamed.join("`, `")));
        }
        if !self.ambiguous_columns.is_empty() {
            let names = self.ambiguous_columns.join("`, `");
            parts.push(format!(
                "`{names}` stayed text, as the digits can be read in several ways: set `types`"
            ));
        }
        f.write_str(&parts.join(", "))
    }
}
