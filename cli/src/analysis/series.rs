//! Reads time series and other timestamped rows from tables.

mod columns;
mod sources;

use std::{io::Write, num::NonZeroUsize, path::Path};

use anyhow::{Context, Result, anyhow, bail};
use kailash_core::{
    Error,
    comparison::{is_total_label, may_be_total_label},
};
use kailash_nodes::data::table::{
    Batch, ColumnType, DateFormat, Inference, RepeatedHour, Table, TableSettings,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

pub(crate) use self::columns::column_by_name;
use self::{
    columns::{describe_choice, text_column, time_column, value_column},
    sources::SourceCheck,
};
use crate::terminal::{
    term::{TermPainter, err},
    text::escaped,
    warning::warn,
};

/// The options that select the time column and configure the table reader.
#[derive(Debug, Default, Serialize, clap::Args)]
pub(crate) struct TimeColumn {
    /// Column with the time, such as `2026-07-01 12:30:00` or seconds since 1970 [default: detected]
    #[arg(long, value_name = "COLUMN")]
    time: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    table: TableOptions,
}

/// Settings of the table reader. Unset options are detected from the file.
#[derive(Debug, Default, Serialize, clap::Args)]
#[command(next_help_heading = "File format (detected by default)")]
pub(crate) struct TableOptions {
    /// Sheet of a workbook [default: the first visible sheet with a table]
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Field delimiter
    #[arg(long, value_name = "CHARACTER")]
    delimiter: Option<char>,
    /// Text encoding, such as `utf-8` or `windows-1252`
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Decimal separator: `.` or `,`
    #[arg(long, value_name = "SIGN")]
    decimal: Option<char>,
    /// Thousands separator: `,`, `.`, a space or `'`
    #[arg(long, value_name = "SIGN")]
    thousands: Option<char>,
    /// Time format: year_first, day_first, month_first, seconds, milliseconds, microseconds, nanoseconds or spreadsheet
    #[arg(long, value_name = "FORMAT", value_parser = parse_variant::<DateFormat>)]
    dates: Option<DateFormat>,
    /// Zone of times without an offset, such as `Europe/Vienna` or `+01:00` [default: UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    timezone: Option<String>,
    /// Pass of the repeated hour at the end of summer time, where the rows do not show it: earlier or later
    #[arg(long, value_name = "PASS", value_parser = parse_variant::<RepeatedHour>)]
    repeated_hour: Option<RepeatedHour>,
    /// Number of header rows, including units; 0 numbers the columns
    #[arg(long, value_name = "ROWS")]
    header_rows: Option<usize>,
    /// Number of lines to skip before the table
    #[arg(long, value_name = "LINES")]
    skip_lines: Option<u64>,
    /// Skip damaged rows with a warning
    #[arg(long)]
    skip_invalid: bool,
    /// Skip a last row without a line break, which is still being written
    #[arg(long)]
    skip_incomplete: bool,
}

/// The options that select the time and value columns.
#[derive(Debug, Default, Serialize, clap::Args)]
pub(crate) struct SeriesColumns {
    /// Column with the value [default: `value`, or else the first column with measurements]
    #[arg(long, value_name = "COLUMN")]
    value: Option<String>,
    /// Text that a row must have in a column, such as `sensor=hall`; repeatable
    #[arg(long = "where", value_name = "COLUMN=TEXT", value_parser = parse_condition)]
    #[serde(rename = "where")]
    conditions: Vec<(String, String)>,
    #[command(flatten)]
    #[serde(flatten)]
    time: TimeColumn,
}

impl SeriesColumns {
    pub(crate) fn timezone(&self) -> Option<&str> {
        self.time.table.timezone.as_deref()
    }
}

/// A value with its time, in microseconds since 1970. A missing value is NaN.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SeriesPoint {
    pub(crate) at: i64,
    pub(crate) value: f64,
}

fn parse_condition(text: &str) -> Result<(String, String), &'static str> {
    let (column, value) = text.split_once('=').ok_or("expected COLUMN=TEXT")?;
    Ok((column.to_owned(), value.to_owned()))
}

fn parse_variant<T: DeserializeOwned>(name: &str) -> Result<T, String> {
    serde_json::from_value(name.replace('-', "_").into()).map_err(|error| error.to_string())
}

/// Reads the points of a file, oldest first; `-` reads stdin.
///
/// # Errors
/// Fails if the file has no readable value, or if a cell with digits is not a number. The error names the line.
pub(crate) fn read(path: &Path, columns: &SeriesColumns) -> Result<Vec<SeriesPoint>> {
    let mut table = open(path, &columns.time.table)?;
    let in_file = || format!("`{}`", path.display());
    let time = time_column(&table, columns.time.time.as_deref()).with_context(in_file)?;
    let value = value_column(&table, time, columns.value.as_deref()).with_context(in_file)?;
    describe_choice(&table, time, value, "value").map_or(Ok(()), |choice| note(&choice))?;
    let mut conditions = Vec::new();
    for (name, text) in &columns.conditions {
        conditions.push((column_by_name(table.columns(), name).with_context(in_file)?, text.as_str()));
    }
    let mut sources = SourceCheck::new(&table);
    let with_path = |error: Error| file_error(path, &error);
    table.set_type(value, ColumnType::Number).map_err(with_path)?;
    let mut points = Vec::new();
    let mut words = 0;
    let mut first_word = None;
    for_each_row(path, &mut table, time, |batch, row, at| {
        if conditions.iter().any(|(column, text)| batch.text(row, *column).trim() != *text) {
            return Ok(());
        }
        sources.add(batch, row);
        let text = batch.text(row, value).trim();
        let number = match batch.number(row, value) {
            // Sensors write words when they have no value. A cell with digits is a malformed number instead.
            Err(_) | Ok(None) if !text.is_empty() && !text.contains(char::is_numeric) => {
                words += 1;
                first_word.get_or_insert_with(|| (text.to_owned(), batch.line(row)));
                None
            }
            number => number?,
        };
        match at {
            Some(at) => points.push(SeriesPoint { at, value: number.unwrap_or(f64::NAN) }),
            None if number.is_none() => {}
            None => return Err(missing_time_error(batch, row, time)),
        }
        Ok(())
    })?;
    if points.is_empty() && !conditions.is_empty() {
        bail!("`{}`: no row matches --where", path.display());
    }
    let name = table.columns()[value].name();
    if !points.is_empty() && points.iter().all(|point| point.value.is_nan()) {
        let example =
            first_word.map_or_else(String::new, |(word, line)| format!("; line {line} has `{word}`"));
        bail!("`{}`: column `{name}` has no value that can be read{example}", path.display());
    }
    if let Some((word, line)) = first_word {
        warn(&format!(
            "{words} cells of column `{name}` are treated as missing, the first on line {line}: `{word}`"
        ))?;
    }
    // Reversing also restores the order of rows with equal times.
    if points.first().map(|point| point.at) > points.last().map(|point| point.at) {
        points.reverse();
    }
    points.sort_by_key(|point| point.at);
    sources.warning(&points).map_or(Ok(()), |message| warn(&message))?;
    Ok(points)
}

/// Reads the rows of a file in file order; `-` reads stdin. `parse_row` builds each row from its time and the text of a
/// second column. `other` holds the default name and the requested name of that column.
pub(crate) fn read_rows<T>(
    path: &Path,
    columns: &TimeColumn,
    other: (&str, Option<&str>),
    parse_row: impl Fn(i64, &str) -> Option<T>,
) -> Result<Vec<T>> {
    let mut table = open(path, &columns.table)?;
    let in_file = || format!("`{}`", path.display());
    let time = time_column(&table, columns.time.as_deref()).with_context(in_file)?;
    let (default_name, requested) = other;
    let other = text_column(&table, time, default_name, requested).with_context(in_file)?;
    describe_choice(&table, time, other, default_name).map_or(Ok(()), |choice| note(&choice))?;
    let mut rows = Vec::new();
    for_each_row(path, &mut table, time, |batch, row, at| {
        let at = at.ok_or_else(|| missing_time_error(batch, row, time))?;
        let parsed = parse_row(at, batch.text(row, other).trim());
        rows.push(parsed.ok_or_else(|| at_line(batch, row, format!("the {default_name} is missing")))?);
        Ok(())
    })?;
    Ok(rows)
}

/// Opens a table and reports its detected format on stderr.
pub(crate) fn open(path: &Path, options: &TableOptions) -> Result<Table> {
    let mut settings = TableSettings::default();
    settings.inference = Inference::Series;
    settings.sheet = options.sheet.clone();
    settings.delimiter = options.delimiter;
    settings.encoding = options.encoding.clone();
    settings.decimal = options.decimal;
    settings.thousands = options.thousands;
    settings.dates = options.dates;
    settings.timezone = options.timezone.clone();
    settings.repeated_hour = options.repeated_hour;
    settings.skip_lines = options.skip_lines;
    settings.skip_invalid = options.skip_invalid;
    settings.skip_incomplete = options.skip_incomplete;
    settings.headers = options.header_rows != Some(0);
    settings.header_rows = options.header_rows.and_then(NonZeroUsize::new);
    let table = match path.to_str() {
        Some("-") => Table::read(&mut std::io::stdin().lock(), path, settings),
        _ => Table::open(path, settings),
    };
    let table = table.map_err(|error| match error.code() {
        "csv.empty" => anyhow!("`{}`: the file is empty", path.display()),
        _ => file_error(path, &error),
    })?;
    let format = table.format().to_string();
    if !format.is_empty() {
        note(&format!("`{}` is read with {format}", path.display()))?;
    }
    for warning in table.format().warnings() {
        warn(&file_error(path, warning).to_string())?;
    }
    Ok(table)
}

fn note(message: &str) -> Result<()> {
    Ok(writeln!(err(), "{}: {}", TermPainter::stderr().yellow("note"), escaped(message))?)
}

/// Calls `on_row` with each row and its time. Rows of totals are left out.
fn for_each_row(
    path: &Path,
    table: &mut Table,
    time: usize,
    mut on_row: impl FnMut(&Batch, usize, Option<i64>) -> kailash_core::Result<()>,
) -> Result<()> {
    let with_path = |error: Error| file_error(path, &error);
    table.set_type(time, ColumnType::Time).map_err(with_path)?;
    let mut totals = Vec::new();
    while let Some(batch) = table.next_batch().map_err(with_path)? {
        for row in 0..batch.len() {
            match batch.time(row, time) {
                Err(_) | Ok(None) if has_total_label(&batch, row, time) => totals.push(batch.line(row)),
                at => at
                    .and_then(|at| on_row(&batch, row, at))
                    .or_else(|error| table.reject(&batch, row, error))
                    .map_err(with_path)?,
            }
        }
    }
    if let Some(line) = totals.first() {
        warn(&format!("{} rows of totals are left out, the first on line {line}", totals.len()))?;
    }
    warn_of_skipped_rows(table)
}

/// Returns whether `row` has the label of a total in the column `time`, or before it.
fn has_total_label(batch: &Batch, row: usize, time: usize) -> bool {
    may_be_total_label(batch.text(row, time))
        || (0..time).any(|column| is_total_label(batch.text(row, column)))
}

pub(crate) fn warn_of_skipped_rows(table: &mut Table) -> Result<()> {
    let skipped = table.take_skipped();
    if let Some(first) = skipped.first() {
        warn(&format!("{} rows are skipped, the first at {first}", skipped.len()))?;
    }
    Ok(())
}

/// Formats `error` for the command line: file, line, message and hint.
pub(crate) fn file_error(path: &Path, error: &Error) -> anyhow::Error {
    let path = path.display().to_string();
    let place = error.place().unwrap_or_default();
    let line = place.strip_prefix(&path).unwrap_or(place).trim();
    let line = if line.is_empty() { String::new() } else { format!("{line}: ") };
    let hint = error.hint().map_or_else(String::new, |hint| format!(" ({hint})"));
    let message = error.message();
    match message.contains(&path) {
        true => anyhow!("{message}{hint}"),
        false => anyhow!("`{path}`: {line}{message}{hint}"),
    }
}

fn at_line(batch: &Batch, row: usize, message: String) -> Error {
    Error::invalid("table.value", message).at(format!("line {}", batch.line(row)))
}

fn missing_time_error(batch: &Batch, row: usize, time: usize) -> Error {
    let name = batch.columns()[time].name();
    at_line(batch, row, format!("`{}` in column `{name}` is not a time", batch.text(row, time)))
}

/// Warns of the `options` that are set, except those that `--online` has `used`.
pub(crate) fn warn_of_ignored_options(options: &impl Serialize, used: &[&str]) -> Result<()> {
    let unset = [json!(null), json!(false), json!([])];
    let options = serde_json::to_value(options)?;
    for (name, value) in options.as_object().into_iter().flatten() {
        if !unset.contains(value) && !used.contains(&name.as_str()) {
            warn(&format!("--{} has no effect with --online", name.replace('_', "-")))?;
        }
    }
    Ok(())
}

/// Parses a number. Returns NaN for any other text, such as a missing sensor reading.
pub(crate) fn parse_number(text: &str) -> f64 {
    text.parse().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests;
