//! Converts values to and from SQLite integers, floats, text and blobs. Lists and maps are written as JSON.

use std::borrow::Cow;

use kailash_core::{Error, Result, Value};
use sqlx::{
    Arguments, Column, Decode, Encode, Row, Sqlite, Type, TypeInfo, ValueRef,
    sqlite::{SqliteArguments, SqliteRow, SqliteValueRef},
};

/// Encodes the parameters of a statement.
///
/// # Errors
/// Kind `Invalid`, code `sql.parameters`, for a value that SQLite cannot represent.
pub(super) fn arguments(values: &[Value]) -> Result<SqliteArguments> {
    let mut arguments = SqliteArguments::default();
    for (index, value) in values.iter().enumerate() {
        let invalid = |message: String| {
            Error::invalid("sql.parameters", message).at(format!("parameter {}", index + 1))
        };
        match value {
            Value::Null => add(&mut arguments, None::<i64>),
            Value::Bool(flag) => add(&mut arguments, *flag),
            Value::Int(number) => add(&mut arguments, *number),
            Value::UInt(number) => {
                return Err(invalid(format!("{number} exceeds the range of a SQLite integer")));
            }
            Value::Float(number) if number.is_nan() => {
                return Err(invalid("SQLite cannot represent NaN".into()));
            }
            Value::Float(number) => add(&mut arguments, *number),
            Value::Str(text) => add(&mut arguments, text.as_str().to_owned()),
            Value::Bytes(bytes) => add(&mut arguments, bytes.to_vec()),
            Value::Array(_) | Value::List(_) | Value::Map(_) => {
                let json = value.to_json().map_err(|error| invalid(error.message().to_owned()))?;
                add(&mut arguments, json)
            }
        }
        .map_err(|error| invalid(error.to_string()))?;
    }
    Ok(arguments)
}

fn add<'q, T: Encode<'q, Sqlite> + Type<Sqlite>>(
    arguments: &mut SqliteArguments,
    value: T,
) -> Result<(), sqlx::error::BoxDynError> {
    Arguments::add(arguments, value)
}

/// Decodes the values of a row. A column declared as BOOLEAN yields booleans; text that is not UTF-8 stays bytes.
///
/// # Errors
/// Kind `Internal` if the driver fails.
pub(super) fn decode_row(row: &SqliteRow) -> Result<Vec<Value>> {
    let failed = |error: String| Error::internal(format!("cannot decode a SQLite value: {error}"));
    row.columns()
        .iter()
        .enumerate()
        .map(|(index, column)| {
            let raw = row.try_get_raw(index).map_err(|error| failed(error.to_string()))?;
            let is_boolean = column.type_info().name() == "BOOLEAN";
            decode_value(raw, is_boolean).map_err(|error| failed(error.to_string()))
        })
        .collect()
}

fn decode_value(raw: SqliteValueRef<'_>, is_boolean: bool) -> Result<Value, sqlx::error::BoxDynError> {
    if raw.is_null() {
        return Ok(Value::Null);
    }
    let kind: Cow<'_, _> = raw.type_info();
    Ok(match kind.name() {
        "INTEGER" => match <i64 as Decode<Sqlite>>::decode(raw)? {
            number @ (0 | 1) if is_boolean => Value::Bool(number == 1),
            number => Value::Int(number),
        },
        "REAL" => Value::Float(<f64 as Decode<Sqlite>>::decode(raw)?),
        "TEXT" => match String::from_utf8(<Vec<u8> as Decode<Sqlite>>::decode(raw)?) {
            Ok(text) => Value::from(text),
            Err(error) => Value::bytes(error.into_bytes()),
        },
        _ => Value::bytes(<Vec<u8> as Decode<Sqlite>>::decode(raw)?),
    })
}
