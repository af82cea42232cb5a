//! Derives the column names from the first rows of a table.

use std::path::Path;

use kailash_core::{Error, Result, Text};
use kailash_nodes_kit::column_names::number_repeats;

use super::{
    cells::CellBuffer,
    format::TableFormat,
    header::HeaderSample,
    settings::{Inference, TableSettings},
};
use crate::formula;

/// Returns the names, and the number of rows that the header takes. Without a header, the columns are numbered.
pub(super) fn read(
    cells: &CellBuffer,
    settings: &TableSettings,
    format: &mut TableFormat,
    path: &Path,
) -> Result<(Vec<Text>, usize)> {
    let place = |row: usize| format!("{} line {}", path.display(), cells.line(row));
    let sample = HeaderSample::new(cells, 0);
    let (rows, name_rows) = match settings.header_rows {
        _ if !settings.headers => (0, 0),
        Some(rows) => (rows.get(), sample.name_rows_within(rows.get())),
        None if settings.is_plain => (1, 1),
        // A series needs no names.
        None if settings.inference == Inference::Series && sample.lacks_header() => {
            format.header_rows = Some(0);
            (0, 0)
        }
        None => {
            format.header_rows = Some(sample.rows());
            format.warnings.extend(sample.warning().map(|(row, warning)| warning.at(place(row))));
            (sample.rows(), sample.name_rows())
        }
    };
    // A note may stand to the right of any row of a sheet.
    let last_of_sheet = settings.last_lines.iter().rfind(|(_, line)| *line >= cells.line(0));
    let width = width(cells, name_rows, settings).max(last_of_sheet.map_or(0, |(column, _)| column + 1));
    let name = |column: usize| -> Result<String> {
        let text = std::str::from_utf8(cells.cell_bytes(0, column)).map_err(|_| {
            Error::invalid("csv.utf8", "the header is not UTF-8")
                .at(place(0))
                .with_hint("set `encoding` to the encoding of the file, such as `windows-1252`")
        })?;
        let is_quoted = cells.row(0).get(column).is_some_and(|cell| cell.is_quoted);
        // A header within a file may have a byte order mark of its own.
        let text = if cells.line(0) > 1 { text.trim_start_matches('\u{feff}') } else { text };
        let text = if is_quoted || settings.is_plain { text } else { text.trim() };
        Ok(formula::unescape(text).filter(|_| settings.removes_escapes()).unwrap_or(text).to_owned())
    };
    let names: Vec<String> = match name_rows {
        0 => (1..=width).map(|number| number.to_string()).collect(),
        1 => (0..width).map(name).collect::<Result<_>>()?,
        _ => sample.joined_names(name_rows, width),
    };
    let mut unique: Vec<Text> = names.iter().map(Text::from).collect();
    number_repeats(&mut unique);
    let renamed = unique.iter().zip(&names).filter(|(unique, name)| unique.as_str() != name.as_str());
    format.renamed = renamed.map(|(unique, _)| unique.clone()).collect();
    Ok((unique, rows))
}

fn width(cells: &CellBuffer, name_rows: usize, settings: &TableSettings) -> usize {
    let widest = |rows: usize| (0..rows).map(|row| cells.row(row).len()).max().unwrap_or(0);
    if name_rows == 0 {
        // The first row may omit trailing empty cells.
        return widest(100);
    }
    let is_used = |column: usize| {
        (0..cells.len().min(1000)).any(|row| {
            cells.row(row).get(column).is_some_and(|cell| cell.is_quoted)
                || !cells.cell_bytes(row, column).trim_ascii().is_empty()
        })
    };
    // Some programs end each row with a delimiter.
    (1..widest(name_rows)).rfind(|column| settings.is_plain || is_used(*column)).map_or(1, |last| last + 1)
}
