//! What was recognised in a table, for the report to its user.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use kailash_core::Text;

use crate::data::encoding::Encoding;

/// How a table was read, where that was recognised and is not the usual.
#[derive(Clone, Debug, Default)]
pub struct TableFormat {
    /// The sheet of a workbook with several, if no setting named it.
    pub(super) picked_sheet: Option<String>,
    pub(super) delimiter: u8,
    /// What the settings said, which needs no report.
    pub(super) declared: Declared,
    pub(super) encoding: Arc<OnceLock<Encoding>>,
    pub(super) skipped_lines: u64,
    pub(super) renamed: Vec<Text>,
    /// Columns that stay text, as their numbers may be codes or can be read in two ways.
    pub(super) undecided: Vec<Text>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Declared {
    pub(super) delimiter: bool,
    pub(super) encoding: bool,
    pub(super) skipped_lines: bool,
}

impl TableFormat {
    /// The character between two cells.
    #[must_use]
    pub fn delimiter(&self) -> char {
        char::from(self.delimiter)
    }

    /// The encoding, as far as text beyond ASCII has shown it.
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
        if !self.renamed.is_empty() {
            parts.push(format!("repeated column names became `{}`", self.renamed.join("`, `")));
        }
        if !self.undecided.is_empty() {
            let names = self.undecided.join("`, `");
            parts.push(format!(
                "`{names}` stayed text, as the digits can be read in several ways: set `types`"
            ));
        }
        f.write_str(&parts.join(", "))
    }
}
