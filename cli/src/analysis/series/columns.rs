//! Chooses the columns of a series by their names and their content.

use anyhow::{Result, anyhow, bail};
use kailash_core::reading::time_column::{DURATION_WORDS, TIME_WORDS, choose_time_column, has_word};
use kailash_nodes::data::table::{Column, ColumnType, Table};

/// Words in the name of a first column that counts seconds.
const SECOND_WORDS: &[&str] = &["t", "s", "sec", "second", "seconds", "elapsed"];
/// Words in the names of numeric columns that are identifiers and not measurements.
const ID_WORDS: &[&str] = &[
    "id", "ids", "nr", "no", "number", "index", "idx", "row", "key", "record", "recno", "seq", "sequence",
    "serial", "unnamed",
];
/// Words in the names of columns that tell several series apart.
const SOURCE_WORDS: &[&str] =
    &["sensor", "entity", "device", "station", "stations", "host", "field", "measurement", "metric", "topic"];

/// Returns the time column: the requested one, or else the one whose cells are times. For a date with a separate time
/// of day, that is the latter.
pub(super) fn time_column(table: &Table, requested: Option<&str>) -> Result<usize> {
    let columns = table.columns();
    let found = requested.map_or_else(|| detect_time_column(table), |name| column_by_name(columns, name))?;
    let is_time_of_day = |column: &usize| {
        table.date_column(*column) == Some(found) && !has_word(columns[*column].name(), DURATION_WORDS)
    };
    Ok((0..columns.len()).find(is_time_of_day).unwrap_or(found))
}

fn detect_time_column(table: &Table) -> Result<usize> {
    let columns = table.columns();
    let times: Vec<usize> =
        (0..columns.len()).filter(|column| columns[*column].usual_type() == ColumnType::Time).collect();
    match choose_time_column(&times, |column| columns[column].name()) {
        Ok(Some(column)) => return Ok(column),
        Ok(None) => {}
        Err([first, second]) => bail!(
            "columns `{}` and `{}` both contain times: select one with --time",
            columns[first].name(),
            columns[second].name()
        ),
    }

    // Seconds look like any other number, so use the column name, or else the first column.
    let has_seconds = |first: &Column| {
        first.usual_type() == ColumnType::Number && (!is_id(table, 0) || has_word(first.name(), SECOND_WORDS))
    };
    (0..columns.len())
        .find(|column| has_word(columns[*column].name(), TIME_WORDS))
        .or_else(|| columns.first().is_some_and(has_seconds).then_some(0))
        .filter(|column| !is_part_of_date(columns, *column))
        .ok_or_else(|| {
            anyhow!(
                "no column contains times: select one with --time; available columns: {}",
                column_names(columns)
            )
        })
}

/// Returns the value column: the requested one, `value`, or the first one that holds measurements.
pub(super) fn value_column(table: &Table, time: usize, requested: Option<&str>) -> Result<usize> {
    let columns = table.columns();
    if let Some(name) = requested {
        return column_by_name(columns, name);
    }
    let is_time = |column: usize| TIME_WORDS.iter().any(|word| is_called(&columns[column], word));
    let others = || other_columns(table, time);
    let candidates = || {
        others().filter(|column| {
            !is_id(table, *column) && !is_time(*column) && !is_part_of_date(columns, *column)
        })
    };
    let numbers = || candidates().filter(|column| columns[*column].usual_type() == ColumnType::Number);
    others()
        .find(|column| is_called(&columns[*column], "value"))
        .or_else(|| numbers().find(|column| !table.is_constant(*column)))
        .or_else(|| numbers().next())
        // Only the name, such as `UV index`, speaks against such a column.
        .or_else(|| {
            others().find(|column| {
                has_word(columns[*column].name(), &["number", "index"]) && !table.is_row_number(*column)
            })
        })
        // A measurement can rise by one in each row.
        .or_else(|| {
            others().find(|column| {
                table.is_row_number(*column)
                    && !has_id_name(&columns[*column])
                    && !has_word(columns[*column].name(), &["n", "i"])
                    && !is_time(*column)
                    && !is_part_of_date(columns, *column)
            })
        })
        .or_else(|| candidates().next())
        .ok_or_else(|| missing_column_error(columns, "value"))
}

/// Returns the requested column, the one called `default_name`, or the first that holds neither times nor row numbers.
pub(super) fn text_column(
    table: &Table,
    time: usize,
    default_name: &str,
    requested: Option<&str>,
) -> Result<usize> {
    let columns = table.columns();
    if let Some(name) = requested {
        return column_by_name(columns, name);
    }
    position(columns, default_name)
        .or_else(|| other_columns(table, time).find(|column| !table.is_row_number(*column)))
        .ok_or_else(|| missing_column_error(columns, default_name))
}

/// Returns the columns that may name the sensor of each row.
pub(super) fn source_columns(table: &Table) -> Vec<usize> {
    let is_source = |column: &Column| {
        has_word(column.name(), SOURCE_WORDS)
            && (column.usual_type() == ColumnType::Text || has_word(column.name(), ID_WORDS))
    };
    (0..table.columns().len()).filter(|column| is_source(&table.columns()[*column])).collect()
}

/// Describes the chosen columns, unless their names say what they are. `role` is the default name of `other`.
pub(super) fn describe_choice(table: &Table, time: usize, other: usize, role: &str) -> Option<String> {
    let name = |column: usize| table.columns()[column].name();
    let date = table.date_column(time).map(|date| format!("`{}` and ", name(date))).unwrap_or_default();
    let is_obvious = date.is_empty() && matches!(name(time), "time" | "timestamp") && name(other) == role;
    (!is_obvious).then(|| {
        format!(
            "times are read from {date}`{}`, {role}s from `{}`; --time and --{role} select other columns",
            name(time),
            name(other)
        )
    })
}

pub(crate) fn column_by_name(columns: &[Column], name: &str) -> Result<usize> {
    position(columns, name)
        .ok_or_else(|| anyhow!("no column `{name}`; available columns: {}", column_names(columns)))
}

fn other_columns(table: &Table, time: usize) -> impl Iterator<Item = usize> {
    let date = table.date_column(time);
    (0..table.columns().len()).filter(move |column| *column != time && Some(*column) != date)
}

fn position(columns: &[Column], name: &str) -> Option<usize> {
    columns.iter().position(|column| column.name().eq_ignore_ascii_case(name.trim()))
}

fn missing_column_error(columns: &[Column], role: &str) -> anyhow::Error {
    anyhow!(
        "no column contains {role}s: select one with --{role}; available columns: {}",
        column_names(columns)
    )
}

fn column_names(columns: &[Column]) -> String {
    columns.iter().map(Column::name).collect::<Vec<_>>().join(", ")
}

/// Returns whether a column holds row numbers or identifiers.
fn is_id(table: &Table, index: usize) -> bool {
    has_id_name(&table.columns()[index]) || table.is_row_number(index)
}

fn has_id_name(column: &Column) -> bool {
    matches!(column.name(), "" | "#" | "table") || has_word(column.name(), ID_WORDS)
}

fn is_part_of_date(columns: &[Column], index: usize) -> bool {
    ["year", "month", "day", "hour", "minute"].iter().any(|part| is_called(&columns[index], part))
        && position(columns, "month").is_some()
}

/// Ignores the underscore with which InfluxDB starts its own names.
fn is_called(column: &Column, name: &str) -> bool {
    column.name().trim_start_matches('_').eq_ignore_ascii_case(name)
}
