//! Detects a truncated last row, left by a writer that is still running or lost power.
//!
//! Many complete files lack the final line break, and some omit trailing empty cells. A row therefore counts as
//! truncated only if it has no line break and fewer cells than every earlier row.

use std::path::Path;

use kailash_core::{Error, Result};

use super::{cells::CellBuffer, invalid_rows::InvalidRows};

/// Tracks the row widths of one table to detect a truncated last row.
#[derive(Default)]
pub(super) struct LastRowCheck {
    min_cells: Option<usize>,
}

impl LastRowCheck {
    /// Checks the next rows, and moves a truncated one to `invalid`.
    ///
    /// # Errors
    /// Code `csv.incomplete`.
    pub(super) fn check(
        &mut self,
        cells: &mut CellBuffer,
        invalid: &mut InvalidRows,
        path: &Path,
    ) -> Result<()> {
        // Some programs end the header with a delimiter.
        let first_row = || {
            cells.row(0).iter().rposition(|cell| !cells.bytes(*cell).is_empty()).map_or(0, |index| index + 1)
        };
        let last = cells.len().saturating_sub(1);
        let min = (0..last)
            .map(|row| cells.row(row).len())
            .fold(self.min_cells.unwrap_or_else(first_row), usize::min);
        let count = cells.row(last).len();
        self.min_cells = Some(min.min(count));
        if count < min && invalid.incomplete_line == Some(cells.line(last)) {
            let message = format!("the file ends within a row, after {count} of {min} fields");
            let error =
                Error::invalid("csv.incomplete", message).with_hint("end a complete row with a line break");
            invalid.add(
                cells.line(last),
                cells.text.get(cells.row_range(last)).unwrap_or_default(),
                error,
                path,
            )?;
            cells.pop_row();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Retry;

    use super::*;
    use crate::table::{Table, TableSettings};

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
