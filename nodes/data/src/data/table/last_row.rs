//! Detects a truncated last row, left by a writer that is still running or lost power.
//!
//! Many complete files lack the final line break, and some omit trailing empty cells. A row therefore counts as
//! truncated only if it has no line break and fewer cells than every earlier row.

use std::{path::Path, time::Duration};

use kailash_core::{Error, Result, Retry};

use super::cells::CellBuffer;

/// Tracks the row widths of one table to detect a truncated last row.
pub(super) struct LastRowCheck {
    /// Whether a truncated row is skipped instead of rejected.
    skip_truncated: bool,
    min_cells: Option<usize>,
}

impl LastRowCheck {
    pub(super) fn new(skip_truncated: bool) -> Self {
        Self { skip_truncated, min_cells: None }
    }

    /// Checks the next rows. If `lacks_line_break` is set, `cells` holds only the last row of the file.
    ///
    /// # Errors
    /// Code `csv.incomplete`.
    pub(super) fn check(
        &mut self,
        cells: &mut CellBuffer,
        lacks_line_break: bool,
        path: &Path,
    ) -> Result<()> {
        let count = cells.row(0).len();
        if let Some(min) = self.min_cells.filter(|min| lacks_line_break && count < *min) {
            let location = format!("{} line {}", path.display(), cells.line(0));
            if self.skip_truncated {
                tracing::warn!(
                    target: "kailash_nodes::data::table::last_row",
                    location,
                    "skipped the truncated last row of a rotated file"
                );
                cells.pop_row();
                return Ok(());
            }
            let message = format!("the file ends within a row, after {count} of {min} fields");
            return Err(Error::invalid("csv.incomplete", message)
                .with_retry(Retry::After(Duration::ZERO))
                .at(location)
                .with_hint(
                    "if it is still being written, try again; if it is complete, end it with a line break",
                ));
        }
        // Some programs end the header with a delimiter.
        let first_row = || {
            (0..count).rfind(|column| !cells.cell_bytes(0, *column).is_empty()).map_or(0, |index| index + 1)
        };
        let min = self.min_cells.unwrap_or_else(first_row);
        self.min_cells = Some((0..cells.len()).map(|row| cells.row(row).len()).fold(min, usize::min));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::table::{Table, TableSettings};

    fn rows(text: &str, settings: TableSettings) -> Result<usize> {
        let mut table = Table::read(&mut text.as_bytes(), "t.csv".as_ref(), settings)?;
        let mut rows = 0;
        while let Some(batch) = table.next_batch()? {
            rows += batch.len();
        }
        Ok(rows)
    }

    #[test]
    fn short_last_row_without_a_line_break_is_rejected() {
        let long = format!("a,b,c\r\n{}4,5", "1,2,3\r\n".repeat(50_000));
        for (text, line) in
            [("a,b,c\n1,2,3\n4,5", 3), ("a,b,c\n4", 2), ("a;b;c\n1;2;\n\"4\"", 3), (long.as_str(), 50_002)]
        {
            let error = rows(text, TableSettings::default()).unwrap_err();
            assert_eq!(
                (error.code(), error.place()),
                ("csv.incomplete", Some(&*format!("t.csv line {line}")))
            );
            assert_ne!(error.retry(), Retry::Never);
        }
    }

    #[test]
    fn complete_files_need_no_last_line_break() {
        for (text, count) in [
            ("a,b,c\n1,2,3\n4,5,6", 2),
            ("a,b,c\n1,2,3\n4,5,", 2),
            ("a,b,c\n1,2,3\n4,5\n", 2),
            ("a,b,c\n1,2,3\n4,5\n  ", 2),
            ("a,b,c\n1,2,3\n1,2\n4,5", 3),
            ("a,b,\n1,2,\n3,4", 2),
            ("a,b,c", 0),
            ("```csv\na,b\n1,2\n```", 1),
        ] {
            assert_eq!(rows(text, TableSettings::default()).unwrap(), count, "{text:?}");
        }
        let plain = TableSettings { is_plain: true, ..TableSettings::default() };
        assert_eq!(rows("a,b,c\n1,2,3\n4,5", plain).unwrap(), 2, "as in Python");
    }
}
