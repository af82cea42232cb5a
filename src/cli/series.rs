//! Reads time series and other timestamped rows from tables.

use std::{io::Write, path::Path};

use anyhow::{Context, Result, anyhow, bail};
use kailash_core::Error;
use kailash_nodes::data::table::{
    Batch, Column, ColumnData, ColumnType, DateFormat, Inference, Table, TableSettings,
};

use super::{
    term::{TermPainter, err},
    warning::warn,
};

/// The options that select the time column and configure the table reader.
#[derive(Debug, Default, clap::Args)]
pub(super) struct TimeColumn {
    /// Column with the time, such as `2026-07-01 12:30:00` (UTC) or seconds since 1970 [default: detected]
    #[arg(long, value_name = "COLUMN")]
    time: Option<String>,
    #[command(flatten)]
    table: TableOptions,
}

/// Settings of the table reader. Unset options are detected from the file.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "File format (detected by default)")]
pub(super) struct TableOptions {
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
    /// Time format: year_first, day_first, month_first, seconds, milliseconds or spreadsheet
    #[arg(long, value_name = "FORMAT", value_parser = parse_date_format)]
    dates: Option<DateFormat>,
    /// Number of lines to skip before the table
    #[arg(long, value_name = "LINES")]
    skip_lines: Option<u64>,
}

/// The options that select the time and value columns.
#[derive(Debug, Default, clap::Args)]
pub(super) struct SeriesColumns {
    /// Column with the value [default: `value`, or else the first numeric column]
    #[arg(long, value_name = "COLUMN")]
    value: Option<String>,
    #[command(flatten)]
    time: TimeColumn,
}

/// A value with its time, in microseconds since 1970. A missing value is NaN.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SeriesPoint {
    pub(super) at: i64,
    pub(super) value: f64,
}

/// Words in the names of time columns, and of numeric columns that are identifiers and not measurements.
const TIME_COLUMN_WORDS: [&str; 13] = [
    "time",
    "timestamp",
    "date",
    "datetime",
    "ts",
    "when",
    "epoch",
    "unix",
    "day",
    "datum",
    "zeit",
    "zeitpunkt",
    "zeitstempel",
];
const ID_COLUMN_WORDS: [&str; 9] = ["id", "ids", "nr", "no", "number", "index", "idx", "row", "key"];

fn parse_date_format(name: &str) -> Result<DateFormat, String> {
    serde_json::from_value(name.replace('-', "_").into()).map_err(|error| error.to_string())
}

/// Reads the points of a file in file order; `-` reads stdin.
///
/// # Errors
/// Fails if the file has no readable value, or if a cell with digits is not a number. The error names the line.
pub(super) fn read(path: &Path, columns: &SeriesColumns) -> Result<Vec<SeriesPoint>> {
    let mut table = open(path, &columns.time.table)?;
    let in_file = || format!("`{}`", path.display());
    let time = time_column(table.columns(), &columns.time).with_context(in_file)?;
    let value = value_column(table.columns(), time, columns.value.as_deref()).with_context(in_file)?;
    let with_path = |error: Error| file_error(path, &error);
    table.set_type(value, ColumnType::Number).map_err(with_path)?;
    let mut points = Vec::new();
    let mut words = 0;
    let mut first_word = None;
    for_each_batch(path, &mut table, time, |batch, times| {
        for (row, at) in times.iter().enumerate() {
            let number = match batch.number(row, value) {
                // Sensors write words when they have no value. A cell with digits is a malformed number instead.
                Err(_) if !batch.text(row, value).contains(char::is_numeric) => {
                    words += 1;
                    first_word.get_or_insert_with(|| (batch.text(row, value).to_owned(), batch.line(row)));
                    None
                }
                number => number?,
            };
            match at {
                Some(at) => points.push(SeriesPoint { at: *at, value: number.unwrap_or(f64::NAN) }),
                None if number.is_none() => {}
                None => return Err(missing_time_error(batch, row, time)),
            }
        }
        Ok(())
    })?;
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
    Ok(points)
}

/// Reads the rows of a file in file order; `-` reads stdin. `parse_row` builds each row from its time and the text of a
/// second column. `other` holds the default name and the requested name of that column.
pub(super) fn read_rows<T>(
    path: &Path,
    columns: &TimeColumn,
    other: (&str, Option<&str>),
    parse_row: impl Fn(i64, &str) -> Option<T>,
) -> Result<Vec<T>> {
    let mut table = open(path, &columns.table)?;
    let time = time_column(table.columns(), columns).with_context(|| format!("`{}`", path.display()))?;
    let (default_name, requested) = other;
    let other = match requested {
        Some(name) => column_by_name(table.columns(), name)?,
        None => position(table.columns(), default_name)
            .or_else(|| (0..table.columns().len()).find(|column| *column != time))
            .ok_or_else(|| missing_column_error(table.columns(), default_name))?,
    };
    let mut rows = Vec::new();
    for_each_batch(path, &mut table, time, |batch, times| {
        for (index, at) in times.iter().enumerate() {
            let Some(at) = at else { return Err(missing_time_error(batch, index, time)) };
            let parsed = parse_row(*at, batch.text(index, other).trim());
            rows.push(parsed.ok_or_else(|| at_line(batch, index, format!("the {default_name} is missing")))?);
        }
        Ok(())
    })?;
    Ok(rows)
}

/// Opens a table and reports its detected format on stderr.
pub(super) fn open(path: &Path, options: &TableOptions) -> Result<Table> {
    let mut settings = TableSettings::default();
    settings.inference = Inference::Series;
    (settings.delimiter, settings.encoding) = (options.delimiter, options.encoding.clone());
    (settings.decimal, settings.thousands, settings.dates) =
        (options.decimal, options.thousands, options.dates);
    (settings.skip_lines, settings.sheet) = (options.skip_lines, options.sheet.clone());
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
        writeln!(
            err(),
            "{}: `{}` is read with {format}",
            TermPainter::stderr().yellow("note"),
            path.display()
        )?;
    }
    Ok(table)
}

/// Calls `on_batch` with each batch of rows and their times.
fn for_each_batch(
    path: &Path,
    table: &mut Table,
    time: usize,
    mut on_batch: impl FnMut(&Batch, &[Option<i64>]) -> kailash_core::Result<()>,
) -> Result<()> {
    let with_path = |error: Error| file_error(path, &error);
    table.set_type(time, ColumnType::Time).map_err(with_path)?;
    while let Some(batch) = table.next_batch().map_err(with_path)? {
        if let ColumnData::Time(times) = batch.column(time).map_err(with_path)? {
            on_batch(&batch, &times).map_err(with_path)?;
        }
    }
    Ok(())
}

/// Formats `error` for the command line: file, line, message and hint.
pub(super) fn file_error(path: &Path, error: &Error) -> anyhow::Error {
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

/// Returns the time column: the requested one, or else the one whose cells are times.
fn time_column(columns: &[Column], options: &TimeColumn) -> Result<usize> {
    if let Some(name) = &options.time {
        return column_by_name(columns, name);
    }
    let of_type = |kind| (0..columns.len()).filter(move |column| columns[*column].usual_type() == kind);
    let is_named = |column: &usize| has_word(&columns[*column], &TIME_COLUMN_WORDS);
    let times: Vec<usize> = of_type(ColumnType::Time).collect();
    let named_times: Vec<usize> = times.iter().copied().filter(is_named).collect();
    match (&times[..], &named_times[..]) {
        ([first], _) | (_, [first]) | ([first @ 0, ..], _) => Ok(*first),
        ([first, second, ..], _) => bail!(
            "columns `{}` and `{}` both contain times: select one with --time",
            columns[*first].name(),
            columns[*second].name()
        ),
        // Seconds look like any other number, so use the column name, or else the first column.
        _ => (0..columns.len())
            .find(is_named)
            .or_else(|| of_type(ColumnType::Number).find(|column| *column == 0 && !is_id(&columns[0])))
            .ok_or_else(|| {
                anyhow!(
                    "no column contains times: select one with --time; available columns: {}",
                    column_names(columns)
                )
            }),
    }
}

/// Returns the value column: the requested one, `value`, or the first one that holds measurements.
fn value_column(columns: &[Column], time: usize, requested: Option<&str>) -> Result<usize> {
    if let Some(name) = requested {
        return column_by_name(columns, name);
    }
    let others = || (0..columns.len()).filter(|column| *column != time);
    let is_number = |column: &usize| columns[*column].usual_type() == ColumnType::Number;
    let is_measurement = |column: &usize| is_number(column) && !is_id(&columns[*column]);
    let found =
        position(columns, "value").filter(|column| *column != time).or_else(|| others().find(is_measurement));
    found
        .or_else(|| others().find(is_number))
        .or_else(|| others().next())
        .ok_or_else(|| missing_column_error(columns, "value"))
}

fn position(columns: &[Column], name: &str) -> Option<usize> {
    columns.iter().position(|column| column.name().eq_ignore_ascii_case(name.trim()))
}

pub(super) fn column_by_name(columns: &[Column], name: &str) -> Result<usize> {
    position(columns, name)
        .ok_or_else(|| anyhow!("no column `{name}`; available columns: {}", column_names(columns)))
}

fn missing_column_error(columns: &[Column], default_name: &str) -> anyhow::Error {
    anyhow!(
        "a time column and a {default_name} column are required; available columns: {}",
        column_names(columns)
    )
}

fn column_names(columns: &[Column]) -> String {
    columns.iter().map(Column::name).collect::<Vec<_>>().join(", ")
}

/// Returns whether a column holds row numbers or identifiers.
fn is_id(column: &Column) -> bool {
    column.name().is_empty() || has_word(column, &ID_COLUMN_WORDS)
}

fn has_word(column: &Column, words: &[&str]) -> bool {
    let name = column.name().to_lowercase();
    name.split(|sign: char| !sign.is_alphanumeric()).any(|part| words.contains(&part))
}

/// Parses a time into microseconds since 1970.
pub(super) fn parse_micros(text: &str) -> Option<i64> {
    DateFormat::YearFirst.read(text).or_else(|| DateFormat::Seconds.read(text))
}

/// Parses a number. Returns NaN for any other text, such as a missing sensor reading.
pub(super) fn parse_number(text: &str) -> f64 {
    text.parse().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select_columns(time: Option<&str>, value: Option<&str>) -> SeriesColumns {
        let time = TimeColumn { time: time.map(str::to_owned), table: TableOptions::default() };
        SeriesColumns { time, value: value.map(str::to_owned) }
    }

    fn points(text: &str, columns: &SeriesColumns) -> Result<Vec<SeriesPoint>> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(file.path(), text)?;
        read(file.path(), columns)
    }

    #[test]
    fn times_parse_in_several_formats() {
        let expected = Some(1_404_172_800_500_000);
        for text in
            ["2014-07-01 00:00:00.5", "2014-07-01T00:00:00.5Z", "2014-07-01T02:00:00.5+02:00", "1404172800.5"]
        {
            assert_eq!(parse_micros(text), expected, "{text}");
        }
        for text in ["", "soon", "nan", "1e300", "1404172800500"] {
            assert_eq!(parse_micros(text), None, "{text}");
        }
    }

    #[test]
    fn columns_are_selected_by_name_and_errors_list_them() {
        let text = "time, cpu, value\n10, 1, 2\n20, , 3\n20, 7\n";
        let read = |columns: &SeriesColumns| points(text, columns);
        let values = |columns| read(&columns).unwrap().iter().map(|point| point.value).collect::<Vec<_>>();
        assert_eq!(values(select_columns(None, None))[..2], [2.0, 3.0]);
        assert!(values(select_columns(None, None))[2].is_nan(), "the row is truncated");
        assert_eq!(values(select_columns(Some("TIME"), Some("cpu")))[0], 1.0);
        let message = |columns| format!("{:#}", read(&columns).unwrap_err());
        assert!(
            message(select_columns(None, Some("memory"))).contains("available columns: time, cpu, value")
        );
        assert!(
            message(select_columns(Some("cpu"), None)).contains("line 3: `` in column `cpu` is not a time")
        );
        assert!(points("time\n1\n", &select_columns(None, None)).is_err());
    }

    #[test]
    fn columns_are_detected_from_their_content() {
        let first = |text: &str| {
            points(text, &SeriesColumns::default()).map(|points| (points[0].at / 1_000_000, points[0].value))
        };
        for text in [
            "id,timestamp,value\n1,2026-03-02,21.5\n2,2026-03-03,21.6\n",
            "id;temperature;measured\n1;21,5;02.03.2026\n2;21,6;03.03.2026\n",
            "temperature,seconds,epoch\n21.5,7,1772409600\n21.6,8,1772496000\n",
            "when,sensor,reading\n3/2/2026,a,21.5\n3/13/2026,b,21.6\n",
        ] {
            assert_eq!(first(text).unwrap(), (1_772_409_600, 21.5), "{text}");
        }
        let message = |text| format!("{:#}", first(text).unwrap_err());
        assert!(message("id,value\n1,21.5\n2,21.6\n").contains("--time"));
        assert!(
            message("name,created,updated,value\na,2026-03-02,2026-03-02,1\n")
                .contains("`created` and `updated`")
        );
    }

    #[test]
    fn series_without_a_readable_value_is_an_error() {
        let message = |text| points(text, &SeriesColumns::default()).unwrap_err().to_string();
        assert!(message("time,value\n1,\n2,off\n").contains("no value that can be read; line 3 has `off`"));
        assert!(
            message("time,value\n1,5\n2,about 7\n")
                .contains("line 3: `about 7` in column `value` is not a number")
        );
        assert_eq!(points("time,value\n1,5\n2,off\n3,n/a\n", &SeriesColumns::default()).unwrap().len(), 3);
    }
}
