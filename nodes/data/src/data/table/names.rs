//! Derives the column names from the first rows of a table.

use std::{
    collections::{HashMap, HashSet},
    path::Path,
};

use kailash_core::{Error, Result, Text};

use super::{
    cells::CellBuffer,
    format::TableFormat,
    header::HeaderSample,
    settings::{Inference, TableSettings},
};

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
        Ok(String::from(if is_quoted || settings.is_plain { text } else { text.trim() }))
    };
    let names: Vec<String> = match name_rows {
        0 => (1..=width).map(|number| number.to_string()).collect(),
        1 => (0..width).map(name).collect::<Result<_>>()?,
        _ => sample.joined_names(name_rows, width),
    };
    Ok((number_repeats(&names, format), rows))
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

/// Makes the names unique: a second `name` becomes `name_2`.
fn number_repeats(texts: &[String], format: &mut TableFormat) -> Vec<Text> {
    let in_header: HashSet<&str> = texts.iter().map(String::as_str).collect();
    let mut names = Vec::with_capacity(texts.len());
    let mut used_names = HashSet::new();
    let mut last_numbers = HashMap::new();
    for text in texts {
        let mut name = Text::from(text.as_str());
        if used_names.contains(&name) {
            let last_number = last_numbers.entry(text).or_insert(1_usize);
            while used_names.contains(&name) || in_header.contains(name.as_str()) {
                *last_number += 1;
                name = Text::from(format!("{text}_{last_number}"));
            }
            format.renamed.push(name.clone());
        }
        used_names.insert(name.clone());
        names.push(name);
    }
    names
}
