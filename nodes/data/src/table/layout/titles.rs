//! Finds the header below the titles, comments and annotations at the top of a table.

use super::{SAMPLE_ROWS, is_typed};
use crate::table::{
    cells::{CellBuffer, CellSpan},
    column::is_missing,
    header::HeaderSample,
};

/// Returns the index of the first header row, and whether it is unambiguous.
pub(super) fn find_header(cells: &CellBuffer, is_basic: bool) -> (usize, bool) {
    if is_basic {
        return find_by_width(cells, is_basic);
    }
    // The loggers of Campbell Scientific describe their station in a first row.
    let is_preamble = |row: &usize| is_annotation(cells, *row) || cells.cell_bytes(*row, 0) == b"TOA5";
    let preamble = (0..cells.len()).take_while(is_preamble).count();
    if preamble > 0 {
        return (preamble, true);
    }
    match find_by_width(cells, is_basic) {
        (header @ 1.., true) => (header, true),
        unclear => find_by_values(cells).map_or(unclear, |header| (header, true)),
    }
}

/// Returns whether `row` is an annotation of InfluxDB.
pub(in crate::table) fn is_annotation(cells: &CellBuffer, row: usize) -> bool {
    match cells.cell_bytes(row, 0) {
        b"#group" => matches!(cells.cell_bytes(row, 1), b"true" | b"false"),
        first => matches!(first, b"#datatype" | b"#default"),
    }
}

/// Returns the first row below the titles, if it names columns of numbers or times.
fn find_by_values(cells: &CellBuffer) -> Option<usize> {
    let width = (0..cells.len().min(SAMPLE_ROWS)).map(|row| filled_width(cells, row)).max()?;
    let is_title = |row: usize| {
        let is_comment = cells.cell_bytes(row, 0).starts_with(b"#") && !cells.row(row)[0].is_quoted;
        // A wide table can follow pairs such as `Station,North`.
        is_comment || filled_width(cells, row) <= if width > 3 { 2 } else { 1 }
    };
    let header = (0..cells.len()).find(|row| !is_title(*row))?;
    let continues_names =
        cells.cell_bytes(header, 0).is_empty() && filled_width(cells, header.checked_sub(1)?) > 1;
    (header > 0 && !continues_names && HeaderSample::new(cells, header).has_names()).then_some(header)
}

/// Returns the number of cells up to the last one with a text.
fn filled_width(cells: &CellBuffer, row: usize) -> usize {
    let is_filled = |cell: &CellSpan| cell.is_quoted || !cells.bytes(*cell).trim_ascii().is_empty();
    cells.row(row).iter().rposition(is_filled).map_or(0, |last| last + 1)
}

/// Returns the first row that is as wide as the table if titles precede it, and whether that is unambiguous.
///
/// A title can look like a header with missing columns. To count as a title, it needs evidence such as a blank line
/// after it, a `#`, or numbers below the names.
fn find_by_width(cells: &CellBuffer, is_basic: bool) -> (usize, bool) {
    let is_typed = |text: &[u8]| is_typed(text, is_basic);
    let widths: Vec<usize> = (0..cells.len().min(SAMPLE_ROWS)).map(|row| filled_width(cells, row)).collect();
    // A row that contains `n/a` is a data row.
    let is_name = |cell: &CellSpan| {
        let text = cells.bytes(*cell);
        !is_typed(text) && !std::str::from_utf8(text).is_ok_and(is_missing)
    };
    let typed_columns = |header: usize| {
        let rows = header + 1..widths.len();
        let is_column_typed = |column: &usize| {
            let is_filled = |row: &usize| !cells.cell_bytes(*row, *column).trim_ascii().is_empty();
            rows.clone().filter(is_filled).count() * 2 > rows.len()
                && rows.clone().all(|row| is_typed(cells.cell_bytes(row, *column)))
        };
        (0..cells.row(header).len()).filter(is_column_typed).count()
    };
    let first = cells.row(0);
    let second = cells.row(1);
    // Group names that span several columns can precede the column names. But a header with a missing name looks the
    // same, and a word in a single numeric column may be a value.
    let has_groups = first.iter().skip(1).any(|cell| !cell.is_quoted && cells.bytes(*cell).is_empty());
    // A name that spans both rows makes them one header.
    let spans_rows = !is_basic && cells.cell_bytes(0, 0) == cells.cell_bytes(1, 0);
    if has_groups && !spans_rows && first.len() == second.len() && second.iter().all(is_name) {
        let typed = typed_columns(1);
        if typed > 1 && typed * 2 > second.len() {
            return (1, true);
        }
    }
    let common_width = widths
        .iter()
        .copied()
        .max_by_key(|width| (widths.iter().filter(|other| *other == width).count(), *width));
    let Some(common_width) =
        common_width.filter(|common_width| *common_width > 1 && widths.first() < Some(common_width))
    else {
        return (0, true);
    };
    let Some(header) = widths.iter().position(|width| *width >= common_width) else { return (0, true) };
    let mut names = cells.row(header).iter().take(common_width);
    // A column of row numbers may have no name.
    let has_value_first = names
        .next()
        .map(|cell| cells.bytes(*cell))
        .is_some_and(|text| !text.trim_ascii().is_empty() && is_typed(text));
    if has_value_first || !names.all(is_name) {
        return (0, true);
    }
    let is_comment = (0..header).all(|row| cells.cell_bytes(row, 0).starts_with(b"#"));
    let has_blank_line = cells.line(header) > cells.line(header - 1) + 1;
    let typed = if widths.iter().take(header).all(|width| *width == 1) { typed_columns(header) } else { 0 };
    let is_clear = is_comment || has_blank_line || typed > 1;
    // If delimiters follow its only name, the first line may be a header whose other names are missing.
    if is_clear || (typed == 1 && first.len() == 1) { (header, is_clear) } else { (0, true) }
}
