//! Decodes the values of a MySQL row.

use jiff::{civil::DateTime, tz::TimeZone};
use kailash_core::{Error, Result, Value};
use sqlx::{
    Column, Decode, MySql, Row, Type, TypeInfo, ValueRef,
    error::BoxDynError,
    mysql::{MySqlRow, MySqlValueRef},
};

use crate::value_text::widen_float;

/// Decodes the rows of one statement.
pub(super) struct RowDecoder {
    /// The zone of the session, in which the server sends a `TIMESTAMP`.
    pub(super) time_zone: TimeZone,
    /// Whether the server sends every value as text, as it does for a statement that it cannot prepare.
    pub(super) is_text: bool,
}

impl RowDecoder {
    /// Decodes the values of a row.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sql.value`, with the column as its location.
    pub(super) fn decode(&self, row: &MySqlRow) -> Result<Vec<Value>> {
        let mut cells = Vec::with_capacity(row.len());
        for (index, column) in row.columns().iter().enumerate() {
            let raw = row.try_get_raw(index).map_err(|error| Error::internal(error.to_string()))?;
            cells.push(self.decode_value(raw).map_err(|cause| {
                let message = format!("cannot decode a value of type {}: {cause}", column.type_info().name());
                Error::invalid("sql.value", message)
                    .at(format!("column {}", column.name()))
                    .with_hint(format!("read it as text: CAST({} AS CHAR)", column.name()))
            })?);
        }
        Ok(cells)
    }

    fn decode_value(&self, raw: MySqlValueRef<'_>) -> Result<Value, BoxDynError> {
        // The driver counts the date 0000-00-00 as null too.
        if raw.is_null() {
            return Ok(Value::Null);
        }

        let type_info = raw.type_info().into_owned();
        let bytes = <&[u8] as Decode<MySql>>::decode(raw.clone())?;
        let is_unsigned = <u64 as Type<MySql>>::compatible(&type_info);
        Ok(match type_info.name() {
            "BIT" => bytes.iter().fold(0_u64, |bits, byte| bits << 8 | u64::from(*byte)).into(),
            "BOOLEAN" if bytes == [0] || bytes == [1] => Value::Bool(bytes == [1]),
            _ if is_unsigned => <u64 as Decode<MySql>>::decode(raw)?.into(),
            "BOOLEAN" | "TINYINT" | "SMALLINT" | "MEDIUMINT" | "INT" | "BIGINT" | "YEAR" => {
                <i64 as Decode<MySql>>::decode(raw)?.into()
            }
            "FLOAT" => widen_float(<f32 as Decode<MySql>>::decode(raw)?).into(),
            "DOUBLE" => <f64 as Decode<MySql>>::decode(raw)?.into(),
            "JSON" => Value::from_external_json(bytes)?,
            "DECIMAL" => std::str::from_utf8(bytes)?.into(),
            "DATE" | "DATETIME" | "TIMESTAMP" | "TIME" if self.is_text => std::str::from_utf8(bytes)?.into(),
            "DATE" => date(padded(bytes)).into(),
            "DATETIME" => date_time(padded(bytes)).into(),
            "TIMESTAMP" => self.instant(&date_time(padded(bytes)))?.into(),
            "TIME" => duration(padded(bytes)).into(),
            // The name of the type is no guide here: text with a collation such as `utf8mb4_bin` is called binary.
            _ if <str as Type<MySql>>::compatible(&type_info) => match std::str::from_utf8(bytes) {
                Ok(text) => text.into(),
                Err(_) => Value::bytes(bytes.to_vec()),
            },
            _ => Value::bytes(bytes.to_vec()),
        })
    }

    /// Converts a time of the session to UTC. In an hour that repeats, it is the earlier one.
    fn instant(&self, local: &str) -> Result<String, jiff::Error> {
        Ok(self.time_zone.to_timestamp(local.parse::<DateTime>()?)?.to_string())
    }
}

/// Returns the fields of a date or a time. The server sends their length first, and omits zeros at the end.
fn padded<const N: usize>(bytes: &[u8]) -> [u8; N] {
    std::array::from_fn(|index| bytes.get(index + 1).copied().unwrap_or(0))
}

/// Formats a date field by field, because its month or its day may be 0.
fn date([year_low, year_high, month, day]: [u8; 4]) -> String {
    format!("{:04}-{month:02}-{day:02}", u16::from_le_bytes([year_low, year_high]))
}

fn date_time([year_low, year_high, month, day, hour, minute, second, micros @ ..]: [u8; 11]) -> String {
    format!("{}T{}", date([year_low, year_high, month, day]), clock(hour.into(), minute, second, micros))
}

/// Formats a `TIME`, which is a duration of up to 838 hours in either direction.
fn duration([negative, days @ .., hour, minute, second, m0, m1, m2, m3]: [u8; 12]) -> String {
    let sign = if negative == 0 { "" } else { "-" };
    let hours = u64::from(u32::from_le_bytes(days)) * 24 + u64::from(hour);
    format!("{sign}{}", clock(hours, minute, second, [m0, m1, m2, m3]))
}

fn clock(hours: u64, minute: u8, second: u8, micros: [u8; 4]) -> String {
    let text = format!("{hours:02}:{minute:02}:{second:02}.{:06}", u32::from_le_bytes(micros));
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
