//! Converts values to and from the text forms that database servers use.

use kailash_core::{Error, Result, Value};

use crate::statement::write;

/// Converts a value to text regardless of the target type. Lists and maps become JSON.
///
/// # Errors
/// Kind `Invalid`, code `sql.parameters`, for a value that JSON cannot represent.
pub(crate) fn to_text(value: &Value) -> Result<String> {
    Ok(match value {
        Value::Null => String::new(),
        Value::Bool(flag) => flag.to_string(),
        Value::Int(number) => number.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(number) if number.is_infinite() => {
            if *number > 0.0 { "Infinity" } else { "-Infinity" }.into()
        }
        Value::Float(number) if number.is_nan() => "NaN".into(),
        Value::Float(number) => number.to_string(),
        Value::Str(text) => text.to_string(),
        Value::Bytes(bytes) => {
            let mut hex = String::with_capacity(bytes.len() * 2 + 2);
            hex.push_str("\\x");
            bytes.iter().for_each(|byte| write(&mut hex, format_args!("{byte:02x}")));
            hex
        }
        Value::Array(_) | Value::List(_) | Value::Map(_) => json(value)?,
    })
}

/// Returns whether `value` is the text of an empty cell.
pub(crate) fn is_blank(value: &Value) -> bool {
    matches!(value, Value::Str(text) if text.trim().is_empty())
}

pub(crate) fn json(value: &Value) -> Result<String> {
    value.to_json().map_err(|error| Error::invalid("sql.parameters", error.message().to_owned()))
}

/// Returns the `f64` with the same shortest decimal form as `x`: 0.1 stays 0.1 instead of becoming 0.10000000149011612.
pub(crate) fn widen_float(x: f32) -> f64 {
    x.to_string().parse().unwrap_or_else(|_| x.into())
}
