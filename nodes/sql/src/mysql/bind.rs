//! Turns the parameters of a statement into one value for each `?` that the server sees.

use std::{collections::HashMap, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, Retry, Value};
use sqlx::{
    Arguments, Either, Statement as _,
    mysql::{MySqlArguments, MySqlStatement},
};

use super::{MySqlSession, column_kind::ColumnKind, error::rejection, tables::named};
use crate::{
    assignments::ColumnRef,
    comparisons::Operand,
    error::SqlResult,
    statement::{RenderedSql, SqlStatement},
    tokens::Dialect,
    value_text::json,
};

/// Lists up to this length are padded to a power of two, so that few statements fill the cache.
const MAX_PADDED_ITEMS: usize = 1024;

/// Stands for the items of an empty list, because `IN ()` is a syntax error.
const NO_ITEMS: &str = "SELECT NULL FROM DUAL WHERE FALSE";

/// The most bytes that a packet needs for a value besides its text: its type, its null flag, and its length or number.
const VALUE_OVERHEAD_BYTES: usize = 12;
/// The most bytes that a packet needs besides its statement or its values.
const PACKET_OVERHEAD_BYTES: usize = 16;

/// What a statement does with the value of a placeholder.
#[derive(Clone, Copy)]
enum ValueUse {
    Stored(ColumnKind),
    Compared(ColumnKind),
    Unknown,
}

impl MySqlSession {
    /// Returns the SQL of `statement`, and a value for each of its `?`.
    pub(super) async fn bind(&mut self, statement: &SqlStatement) -> SqlResult<(RenderedSql, Vec<Value>)> {
        let uses = self.value_uses(statement).await?;

        let mut values = Vec::new();
        let mut counts = Vec::new();
        for (placeholder, (parameter, is_list)) in statement.parameter_uses().enumerate() {
            let value = &statement.values[parameter];
            let items = match value.as_list() {
                Some(items) if is_list => items,
                _ => std::slice::from_ref(value),
            };
            let count = match items.len() {
                length @ 1..=MAX_PADDED_ITEMS => length.next_power_of_two(),
                length => length,
            };
            check_placeholders(values.len() + count)?;

            let value_use = uses.get(&placeholder).copied().unwrap_or(ValueUse::Unknown);
            for item in items.iter().cycle().take(count) {
                let fitted = self.fit(item, value_use);
                values.push(
                    fitted.map_err(|error| rejection(error.at(format!("parameter {}", parameter + 1))))?,
                );
            }
            counts.push(count);
        }

        let mut counts = counts.into_iter();
        let rendered = statement.render(|_, sql| match counts.next() {
            Some(0) | None => sql.push_str(NO_ITEMS),
            Some(count) => sql.push_str(&placeholder_list(count)),
        });
        self.check_size(rendered.sql.len().max(encoded_size(&values))).map_err(rejection)?;
        Ok((rendered, values))
    }

    /// Returns whether the server accepts a statement, or the values of one, of this size.
    pub(super) fn fits_packet(&self, bytes: usize) -> bool {
        bytes + PACKET_OVERHEAD_BYTES < self.max_packet_bytes
    }

    /// Rejects what the server would answer by closing the connection, which a flow would retry for ever.
    pub(super) fn check_size(&self, bytes: usize) -> Result<()> {
        if self.fits_packet(bytes) {
            return Ok(());
        }

        let message = format!("{bytes} bytes exceed the server's limit of {}", self.max_packet_bytes);
        Err(Error::new(ErrorKind::Limit, "sql.limit", message)
            .with_retry(Retry::Never)
            .with_hint("raise `max_allowed_packet` on the server, or send smaller values"))
    }

    fn fit(&self, value: &Value, value_use: ValueUse) -> Result<Value> {
        match value_use {
            ValueUse::Stored(kind) => sendable(kind.stored(value, &self.time_zone)?),
            ValueUse::Compared(kind) => sendable(kind.compared(value, &self.time_zone)?),
            ValueUse::Unknown => sendable(value.clone()),
        }
    }

    /// Returns the known uses of values, by the index of their placeholder.
    async fn value_uses(&mut self, statement: &SqlStatement) -> SqlResult<HashMap<usize, ValueUse>> {
        let mut uses = HashMap::new();
        let comparisons = &statement.comparisons;
        let mut tables: Vec<Arc<[_]>> = Vec::new();
        if comparisons.operands.iter().any(Option::is_some) {
            for path in &comparisons.tables {
                tables.push(self.columns_of(path).await?);
            }
        }

        // If tables have columns of this name that differ, it is unknown which of them is meant.
        let kind_of = |name: &str| {
            let mut kinds =
                tables.iter().filter_map(|columns| named(columns, name)).map(|column| column.kind);
            kinds.next().filter(|first| kinds.all(|kind| kind == *first))
        };
        for (placeholder, operand) in comparisons.operands.iter().enumerate() {
            let kind = match operand {
                Some(Operand::Equality(column)) => kind_of(column),
                // Text that holds numbers must still be ordered by their values.
                Some(Operand::Order(column)) => kind_of(column).filter(|kind| *kind != ColumnKind::Text),
                Some(Operand::DateTimeCast) => Some(ColumnKind::DateTime),
                Some(Operand::Typed(name)) => Some(ColumnKind::parse(name)),
                None => None,
            };
            uses.extend(kind.map(|kind| (placeholder, ValueUse::Compared(kind))));
        }

        let assignments = &statement.assignments;
        if assignments.columns.is_empty() || assignments.table.is_empty() {
            return Ok(uses);
        }
        let columns = self.columns_of(&assignments.table).await?;
        for assignment in &assignments.columns {
            let column = match &assignment.column {
                ColumnRef::Name(name) => named(&columns, name),
                ColumnRef::Position(position) => {
                    columns.iter().filter(|column| !column.is_invisible).nth(*position)
                }
            };
            uses.extend(column.map(|column| (assignment.placeholder, ValueUse::Stored(column.kind))));
        }
        Ok(uses)
    }
}

/// Converts lists and maps to JSON text.
///
/// # Errors
/// Kind `Invalid`, code `sql.value` or `sql.parameters`, for a value that MySQL cannot represent.
pub(super) fn sendable(value: Value) -> Result<Value> {
    match &value {
        Value::Float(number) if !number.is_finite() => {
            Err(Error::invalid("sql.value", format!("MySQL cannot represent {number}"))
                .with_hint("convert it to null first"))
        }
        Value::Array(_) | Value::List(_) | Value::Map(_) => Ok(json(&value)?.into()),
        _ => Ok(value),
    }
}

/// Returns `?, ?, ?` with `count` placeholders.
pub(super) fn placeholder_list(count: usize) -> String {
    vec!["?"; count].join(", ")
}

/// Returns the most bytes that [`sendable`] values take in a packet.
pub(super) fn encoded_size(values: &[Value]) -> usize {
    let length = |value: &Value| match value {
        Value::Str(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 0,
    };
    values.iter().map(|value| length(value) + VALUE_OVERHEAD_BYTES).sum()
}

/// Encodes [`sendable`] values for the driver.
pub(super) fn arguments<'a>(values: impl IntoIterator<Item = &'a Value>) -> Result<MySqlArguments> {
    let mut arguments = MySqlArguments::default();
    for value in values {
        let added = match value {
            Value::Null => arguments.add(None::<&str>),
            Value::Bool(flag) => arguments.add(i64::from(*flag)),
            Value::Int(number) => arguments.add(*number),
            Value::UInt(number) => arguments.add(*number),
            Value::Float(number) => arguments.add(*number),
            Value::Str(text) => arguments.add(text.as_str()),
            Value::Bytes(bytes) => arguments.add(&bytes[..]),
            Value::Array(_) | Value::List(_) | Value::Map(_) => arguments.add(json(value)?),
        };
        added.map_err(|error| Error::invalid("sql.parameters", error.to_string()).at("parameters"))?;
    }
    Ok(arguments)
}

/// Checks that the server has found the same placeholders as the scanner. Its `sql_mode` can change how it reads quotes.
pub(super) fn check_count(prepared: &MySqlStatement, supplied: usize) -> SqlResult<()> {
    match prepared.parameters() {
        Some(Either::Right(expected)) if expected != supplied => {
            let message = format!("the server finds {expected} placeholders in the query, not {supplied}");
            let hint = "write a quote within text as `''`, and pass text with backslashes as a parameter";
            Err(rejection(Error::invalid("sql.parameters", message).at("query").with_hint(hint)))
        }
        _ => Ok(()),
    }
}

fn check_placeholders(count: usize) -> SqlResult<()> {
    let limit = Dialect::MySql.max_parameters();
    if count <= limit {
        return Ok(());
    }

    let message = format!("the parameters and the items of their lists exceed the limit of {limit}");
    let error = Error::invalid("sql.parameters", message).at("parameters");
    Err(rejection(error.with_fixed_limit("split the list, or write it to a table with SQLBulkUpsert")))
}
