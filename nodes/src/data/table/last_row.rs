//! Notices a last row that was cut off, because its writer has not finished or lost power.
//!
//! Many complete files lack the last line break, and some leave out empty cells at the end of rows. So a row counts as cut
//! off only if it has no line break and fewer cells than every row before it.

use std::{path::Path, time::Duration};

use kailash_core::{Error, Result, Retry};

use super::cells::Cells;

/// Watches the rows of one table.
pub(super) struct LastRowCheck {
    /// Whether such a row is left out instead of refused.
    leaves_out: bool,
    fewest_cells: Option<usize>,
}

impl LastRowCheck {
    pub(super) fn new(leaves_out: bool) -> Self {
        Self { leaves_out, fewest_cells: None }
    }

    /// Takes the next rows. A row that `lacks_line_break` is the last one, and comes alone.
    ///
    /// # Errors
    /// Code `csv.incomplete`.
    pub(super) fn check(&mut self, cells: &mut Cells, lacks_line_break: bool, path: &Path) -> Result<()> {
        let count = cells.row(0).len();
        if let Some(fewest) = self.fewest_cells.filter(|fewest| lacks_line_break && count < *fewest) {
            let place = format!("{} line {}", path.display(), cells.line(0));
            if self.leaves_out {
                tracing::warn!(place, "the last row of a rotated file is cut off, and is left out");
                cells.undo();
                return Ok(());
            }
            let message = format!("the file ends within a row, after {count} of {fewest} fields");
            return Err(Error::invalid("csv.incomplete", message)
                .with_retry(Retry::After(Duration::ZERO))
                .at(place)
                .with_hint(
                    "if it is still being written, try again; if it is complete, end it with a line break",
                ));
        }
        // Some programs end the header with a delimiter.
        let first_row = || (0..count).rfind(|column| !cells.at(0, *column).is_empty()).map_or(0, |at| at + 1);
        let fewest = self.fewest_cells.unwrap_or_else(first_row);
        self.fewest_cells = Some((0..cells.len()).map(|row| cells.row(row).len()).fold(fewest, usize::min));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::table::{Table, TableSettings};

    fn rows(text: &str, settings: TableSettings) -> Result<usize> {
        let (mut table, mut rows) = (Table::read(&mut text.as_bytes(), "t.csv".as_ref(), settings)?, 0);
        while let Some(batch) = table.next_batch()? {
            rows += batch.len();
        }
        Ok(rows)
    }

    #[test]
    fn a_short_last_row_without_a_line_break_is_refused_with_its_line() {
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
