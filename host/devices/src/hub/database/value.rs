//! Parameters and rows in the three types that both databases share: 64-bit integers, text and bytes.

use kailash_core::{Error, Result, Text, Value, exec::Timestamp};
use serde::{Serialize, de::DeserializeOwned};

use super::failure::damaged;

/// The value of a `?`. There is no null, because PostgreSQL would need its type.
#[derive(Clone, Debug)]
pub(in crate::hub) struct SqlParam(pub(super) Value);

/// Builds the parameters of a statement.
macro_rules! params {
    ($($value:expr),* $(,)?) => { vec![$($crate::hub::database::SqlParam::from($value)),*] };
}
pub(in crate::hub) use params;

impl From<i64> for SqlParam {
    fn from(number: i64) -> Self {
        Self(Value::Int(number))
    }
}

impl From<u32> for SqlParam {
    fn from(number: u32) -> Self {
        Self(Value::Int(number.into()))
    }
}

/// Saturates.
impl From<u64> for SqlParam {
    fn from(number: u64) -> Self {
        Self(Value::Int(i64::try_from(number).unwrap_or(i64::MAX)))
    }
}

impl From<usize> for SqlParam {
    fn from(number: usize) -> Self {
        Self::from(number as u64)
    }
}

impl From<bool> for SqlParam {
    fn from(flag: bool) -> Self {
        Self(Value::Int(flag.into()))
    }
}

/// In milliseconds since 1970.
impl From<Timestamp> for SqlParam {
    fn from(time: Timestamp) -> Self {
        Self(Value::Int(time.unix_millis()))
    }
}

/// 0 stands for no time.
impl From<Option<Timestamp>> for SqlParam {
    fn from(time: Option<Timestamp>) -> Self {
        time.map_or(Self(Value::Int(0)), Self::from)
    }
}

/// PostgreSQL rejects NUL, and one such text would fail the transaction of many devices.
impl From<&str> for SqlParam {
    fn from(text: &str) -> Self {
        Self(Value::from(text.replace('\0', "\u{fffd}")))
    }
}

impl From<&Text> for SqlParam {
    fn from(text: &Text) -> Self {
        Self::from(text.as_str())
    }
}

impl From<String> for SqlParam {
    fn from(text: String) -> Self {
        Self::from(text.as_str())
    }
}

impl From<&[u8]> for SqlParam {
    fn from(bytes: &[u8]) -> Self {
        Self(Value::bytes(bytes.to_vec()))
    }
}

impl From<Vec<u8>> for SqlParam {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Value::bytes(bytes))
    }
}

/// A row of a result, whose columns are read by name.
pub(in crate::hub) struct SqlRow(pub(super) Value);

impl SqlRow {
    pub(in crate::hub) fn integer(&self, column: &str) -> Result<i64> {
        self.get(column, Value::as_i64)
    }

    /// Reads an integer that is not negative.
    pub(in crate::hub) fn number<T: TryFrom<i64>>(&self, column: &str) -> Result<T> {
        let number = self.integer(column)?;
        T::try_from(number).map_err(|_| damaged(&format!("`{column}` is {number}")))
    }

    pub(in crate::hub) fn flag(&self, column: &str) -> Result<bool> {
        Ok(self.integer(column)? != 0)
    }

    pub(in crate::hub) fn time(&self, column: &str) -> Result<Timestamp> {
        self.integer(column).map(Timestamp::from_unix_millis)
    }

    pub(in crate::hub) fn optional_time(&self, column: &str) -> Result<Option<Timestamp>> {
        Ok(Some(self.time(column)?).filter(|time| time.unix_millis() != 0))
    }

    pub(in crate::hub) fn text(&self, column: &str) -> Result<Text> {
        self.get(column, Value::as_str).map(Text::from)
    }

    pub(in crate::hub) fn bytes(&self, column: &str) -> Result<&[u8]> {
        self.get(column, Value::as_bytes).map(|bytes| &bytes[..])
    }

    /// Reads a column that [`to_json`] has made.
    pub(in crate::hub) fn json<T: DeserializeOwned>(&self, column: &str) -> Result<T> {
        serde_json::from_str(self.get(column, Value::as_str)?).map_err(|error| damaged(&error))
    }

    /// Reads a column that [`to_msgpack`] has made.
    pub(in crate::hub) fn msgpack<T: DeserializeOwned>(&self, column: &str) -> Result<T> {
        rmp_serde::from_slice(self.bytes(column)?).map_err(|error| damaged(&error))
    }

    fn get<'r, T>(&'r self, column: &str, read: fn(&'r Value) -> Option<T>) -> Result<T> {
        self.0
            .get(column)
            .and_then(read)
            .ok_or_else(|| damaged(&format!("`{column}` has an unexpected type")))
    }
}

pub(in crate::hub) fn to_json(value: &impl Serialize) -> Result<String> {
    serde_json::to_string(value).map_err(|error| Error::internal(format!("cannot encode a value: {error}")))
}

pub(in crate::hub) fn to_msgpack(value: &impl Serialize) -> Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(|error| Error::internal(format!("cannot encode a value: {error}")))
}
