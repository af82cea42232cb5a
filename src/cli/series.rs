//! Time series in tables, and what else has a time in each row.

use std::{io::Write, path::Path};

use anyhow::{Context, Result, anyhow, bail};
use kailash_core::Error;
use kailash_nodes::data::table::{
    Batch, Column, ColumnData, ColumnType, DateFormat, Inference, Table, TableSettings,
};

use super::term::{Paint, err};

/// How a table is read, and which column has the time.
#[derive(Debug, Default, clap::Args)]
pub(super) struct TimeColumn {
    /// The column with the time, such as `2026-07-01 12:30:00` (in UTC) or seconds since 1970 [default: recognised]
    #[arg(long, value_name = "COLUMN")]
    time: Option<String>,
    #[command(flatten)]
    table: TableOptions,
}

/// Settings of the reader. What is not set is recognised.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "How the file is read, where it is not recognised")]
struct TableOptions {
    /// The sheet of a workbook [default: the first visible one with a table]
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// The character between two cells
    #[arg(long, value_name = "CHARACTER")]
    delimiter: Option<char>,
    /// The text encoding, such as `utf-8` or `windows-1252`
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// The decimal sign, `.` or `,`
    #[arg(long, value_name = "SIGN")]
    decimal: Option<char>,
    /// What groups digits by thousands: `,`, `.`, a space or `'`
    #[arg(long, value_name = "SIGN")]
    thousands: Option<char>,
    /// How times are spelled: year_first, day_first, month_first, seconds, milliseconds or spreadsheet
    #[arg(long, value_name = "FORMAT", value_parser = dates)]
    dates: Option<DateFormat>,
    /// How many lines stand above the table
    #[arg(long, value_name = "LINES")]
    skip_lines: Option<u64>,
}

/// Which columns are read.
#[derive(Debug, Default, clap::Args)]
pub(super) struct Columns {
    /// The column with the value [default: `value`, else the first one with numbers]
    #[arg(long, value_name = "COLUMN")]
    value: Option<String>,
    #[command(flatten)]
    time: TimeColumn,
}

/// A value with its time, in microseconds since 1970. A missing value is NaN.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) at: i64,
    pub(super) value: f64,
}

/// Names of columns with times, and of those with numbers that measure nothing.
const TIMES: [&str; 13] = [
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
const IDS: [&str; 9] = ["id", "ids", "nr", "no", "number", "index", "idx", "row", "key"];

fn dates(name: &str) -> Result<DateFormat, String> {
    serde_json::from_value(name.replace('-', "_").into()).map_err(|error| error.to_string())
}

/// Reads the rows of a file, in their order; `-` is stdin.
///
/// # Errors
/// A file in which no value can be read; a value with digits that is no number, with its line.
pub(super) fn read(path: &Path, columns: &Columns) -> Result<Vec<Point>> {
    let mut table = open(path, &columns.time)?;
    let in_file = || format!("`{}`", path.display());
    let time = time_column(table.columns(), &columns.time).with_context(in_file)?;
    let value = value_column(table.columns(), time, columns.value.as_deref()).with_context(in_file)?;
    let told = |error: Error| failure(path, &error);
    table.set_type(value, ColumnType::Number).map_err(told)?;
    let (mut points, mut words, mut first_word) = (Vec::new(), 0, None);
    each_batch(path, &mut table, time, |batch, times| {
        for (row, at) in times.iter().enumerate() {
            let number = match batch.number(row, value) {
                // Words are what a sensor says when it has no value; anything with digits is one that was not understood.
                Err(_) if !batch.text(row, value).contains(char::is_numeric) => {
                    words += 1;
                    first_word.get_or_insert_with(|| (batch.text(row, value).to_owned(), batch.line(row)));
                    None
                }
                number => number?,
            };
            match at {
                Some(at) => points.push(Point { at: *at, value: number.unwrap_or(f64::NAN) }),
                None if number.is_none() => {}
                None => return Err(no_time(batch, row, time)),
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
        let head = Paint::stderr().yellow("warning");
        writeln!(
            err(),
            "{head}: {words} cells of column `{name}` count as missing, the first in line {line}: `{word}`"
        )?;
    }
    Ok(points)
}

/// Reads the rows of a file, in their order, as `row` makes them of their time and the text of another column; `-` is stdin.
/// `other` is what that column is usually called, and the name that was asked for.
pub(super) fn read_rows<T>(
    path: &Path,
    columns: &TimeColumn,
    other: (&str, Option<&str>),
    row: impl Fn(i64, &str) -> Option<T>,
) -> Result<Vec<T>> {
    let mut table = open(path, columns)?;
    let time = time_column(table.columns(), columns).with_context(|| format!("`{}`", path.display()))?;
    let (usual, wanted) = other;
    let other = match wanted {
        Some(name) => named(table.columns(), name)?,
        None => position(table.columns(), usual)
            .or_else(|| (0..table.columns().len()).find(|column| *column != time))
            .ok_or_else(|| lacks(table.columns(), usual))?,
    };
    let mut rows = Vec::new();
    each_batch(path, &mut table, time, |batch, times| {
        for (index, at) in times.iter().enumerate() {
            let Some(at) = at else { return Err(no_time(batch, index, time)) };
            let made = row(*at, batch.text(index, other).trim());
            rows.push(made.ok_or_else(|| at_line(batch, index, format!("there is no {usual}")))?);
        }
        Ok(())
    })?;
    Ok(rows)
}

/// Opens a table and says on stderr what was recognised in it.
fn open(path: &Path, columns: &TimeColumn) -> Result<Table> {
    let options = &columns.table;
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
        "csv.empty" => anyhow!("`{}`: it is empty", path.display()),
        _ => failure(path, &error),
    })?;
    let format = table.format().to_string();
    if !format.is_empty() {
        writeln!(err(), "{}: `{}` is read with {format}", Paint::stderr().yellow("note"), path.display())?;
    }
    Ok(table)
}

/// Hands on the rows with their times.
fn each_batch(
    path: &Path,
    table: &mut Table,
    time: usize,
    mut take: impl FnMut(&Batch, &[Option<i64>]) -> kailash_core::Result<()>,
) -> Result<()> {
    let told = |error: Error| failure(path, &error);
    table.set_type(time, ColumnType::Time).map_err(told)?;
    while let Some(batch) = table.next_batch().map_err(told)? {
        if let ColumnData::Time(times) = batch.column(time).map_err(told)? {
            take(&batch, &times).map_err(told)?;
        }
    }
    Ok(())
}

/// `error` as the command line tells it: file, line, what and the way out.
fn failure(path: &Path, error: &Error) -> anyhow::Error {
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

fn no_time(batch: &Batch, row: usize, time: usize) -> Error {
    let name = batch.columns()[time].name();
    at_line(batch, row, format!("`{}` in column `{name}` is no time", batch.text(row, time)))
}

/// The column with the time: the one that was asked for, else the one whose cells are times.
fn time_column(columns: &[Column], wanted: &TimeColumn) -> Result<usize> {
    if let Some(name) = &wanted.time {
        return named(columns, name);
    }
    let of_type = |kind| (0..columns.len()).filter(move |column| columns[*column].usual_type() == kind);
    let is_named = |column: &usize| has_word(&columns[*column], &TIMES);
    let times: Vec<usize> = of_type(ColumnType::Time).collect();
    let called: Vec<usize> = times.iter().copied().filter(is_named).collect();
    match (&times[..], &called[..]) {
        ([one], _) | (_, [one]) | ([one @ 0, ..], _) => Ok(*one),
        ([one, other, ..], _) => bail!(
            "columns `{}` and `{}` both have times: name one with --time",
            columns[*one].name(),
            columns[*other].name()
        ),
        // Seconds are numbers like any others: the name tells, or the first place.
        _ => (0..columns.len())
            .find(is_named)
            .or_else(|| of_type(ColumnType::Number).find(|column| *column == 0 && !is_id(&columns[0])))
            .ok_or_else(|| {
                anyhow!("no column has times: name it with --time; there are: {}", names(columns))
            }),
    }
}

/// The column with the value: the one that was asked for, `value`, or the first one that measures something.
fn value_column(columns: &[Column], time: usize, wanted: Option<&str>) -> Result<usize> {
    if let Some(name) = wanted {
        return named(columns, name);
    }
    let others = || (0..columns.len()).filter(|column| *column != time);
    let is_number = |column: &usize| columns[*column].usual_type() == ColumnType::Number;
    let measures = |column: &usize| is_number(column) && !is_id(&columns[*column]);
    let found =
        position(columns, "value").filter(|column| *column != time).or_else(|| others().find(measures));
    found
        .or_else(|| others().find(is_number))
        .or_else(|| others().next())
        .ok_or_else(|| lacks(columns, "value"))
}

fn position(columns: &[Column], name: &str) -> Option<usize> {
    columns.iter().position(|column| column.name().eq_ignore_ascii_case(name.trim()))
}

fn named(columns: &[Column], name: &str) -> Result<usize> {
    position(columns, name)
        .ok_or_else(|| anyhow!("there is no column `{name}`; there are: {}", names(columns)))
}

fn lacks(columns: &[Column], usual: &str) -> anyhow::Error {
    anyhow!("a column with the time and one with the {usual} are needed; there are: {}", names(columns))
}

fn names(columns: &[Column]) -> String {
    columns.iter().map(Column::name).collect::<Vec<_>>().join(", ")
}

/// Whether a column numbers the rows, or what they are about.
fn is_id(column: &Column) -> bool {
    column.name().is_empty() || has_word(column, &IDS)
}

fn has_word(column: &Column, words: &[&str]) -> bool {
    let name = column.name().to_lowercase();
    name.split(|sign: char| !sign.is_alphanumeric()).any(|part| words.contains(&part))
}

/// The point in time that a text names, in microseconds since 1970.
pub(super) fn micros(text: &str) -> Option<i64> {
    DateFormat::YearFirst.read(text).or_else(|| DateFormat::Seconds.read(text))
}

/// The number that a text is; NaN if it is none, as where a sensor said nothing.
pub(super) fn number(text: &str) -> f64 {
    text.parse().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(time: Option<&str>, value: Option<&str>) -> Columns {
        let time = TimeColumn { time: time.map(str::to_owned), table: TableOptions::default() };
        Columns { time, value: value.map(str::to_owned) }
    }

    fn points(text: &str, columns: &Columns) -> Result<Vec<Point>> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(file.path(), text)?;
        read(file.path(), columns)
    }

    #[test]
    fn times_are_understood_in_several_forms() {
        let expected = Some(1_404_172_800_500_000);
        for text in
            ["2014-07-01 00:00:00.5", "2014-07-01T00:00:00.5Z", "2014-07-01T02:00:00.5+02:00", "1404172800.5"]
        {
            assert_eq!(micros(text), expected, "{text}");
        }
        for text in ["", "soon", "nan", "1e300", "1404172800500"] {
            assert_eq!(micros(text), None, "{text}");
        }
    }

    #[test]
    fn columns_are_found_by_name_and_missing_ones_are_named() {
        let text = "time, cpu, value\n10, 1, 2\n20, , 3\n20, 7\n";
        let read = |columns: &Columns| points(text, columns);
        let values = |columns| read(&columns).unwrap().iter().map(|point| point.value).collect::<Vec<_>>();
        assert_eq!(values(named(None, None))[..2], [2.0, 3.0]);
        assert!(values(named(None, None))[2].is_nan(), "the row is cut");
        assert_eq!(values(named(Some("TIME"), Some("cpu")))[0], 1.0);
        let message = |columns| format!("{:#}", read(&columns).unwrap_err());
        assert!(message(named(None, Some("memory"))).contains("there are: time, cpu, value"));
        assert!(message(named(Some("cpu"), None)).contains("line 3: `` in column `cpu` is no time"));
        assert!(points("time\n1\n", &named(None, None)).is_err());
    }

    #[test]
    fn columns_are_found_by_what_is_in_them() {
        let first = |text: &str| {
            points(text, &Columns::default()).map(|points| (points[0].at / 1_000_000, points[0].value))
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
    fn a_series_without_a_value_that_can_be_read_is_an_error() {
        let message = |text| points(text, &Columns::default()).unwrap_err().to_string();
        assert!(message("time,value\n1,\n2,off\n").contains("no value that can be read; line 3 has `off`"));
        assert!(
            message("time,value\n1,5\n2,about 7\n")
                .contains("line 3: `about 7` in column `value` is no number")
        );
        assert_eq!(points("time,value\n1,5\n2,off\n3,n/a\n", &Columns::default()).unwrap().len(), 3);
    }
}
