//! The short spellings that placement rules accept: one name in place of a list, and names that are not in quotes.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error as _};

use super::place::{MAX_PRIORITY, MAX_STANDBYS};
use crate::{Text, Value};

/// Text. A number or a boolean stands for its text.
#[derive(JsonSchema)]
#[schemars(untagged, rename = "PlaceName")]
#[expect(dead_code, reason = "only its schema is used")]
pub(super) enum NameForm {
    Text(String),
    Number(f64),
    Boolean(bool),
}

/// One name, or a list of names.
#[derive(JsonSchema)]
#[schemars(untagged, rename = "PlaceNames")]
#[expect(dead_code, reason = "only its schema is used")]
pub(super) enum NamesForm {
    One(NameForm),
    List(Vec<NameForm>),
}

/// Reads a list of names, or a single name.
pub(super) fn names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Text>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let items: &[Value] = match &value {
        Value::Null => &[],
        other => other.as_list().unwrap_or(std::slice::from_ref(other)),
    };
    let mismatch =
        |item: &Value| D::Error::custom(format!("expected a name or a list of names, not {}", item.kind()));
    items.iter().map(|item| text_of(item).ok_or_else(|| mismatch(item))).collect()
}

/// Reads labels, whose values may be numbers or booleans.
pub(super) fn labels<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<Text, Text>, D::Error> {
    let labels = Option::<BTreeMap<Text, Value>>::deserialize(deserializer)?.unwrap_or_default();
    let read = |(name, value): (Text, Value)| match text_of(&value) {
        Some(text) => Ok((name, text)),
        None => Err(D::Error::custom(format!("label `{name}` must be text, not {}", value.kind()))),
    };
    labels.into_iter().map(read).collect()
}

/// Reads `priority`.
pub(super) fn priority<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u8>, D::Error> {
    small_number(deserializer, 1, MAX_PRIORITY)
}

/// Reads `standbys`.
pub(super) fn standbys<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u8>, D::Error> {
    small_number(deserializer, 0, MAX_STANDBYS)
}

/// Reads any `u8`, since validation checks the range. The error for another value names the range, not the Rust type.
fn small_number<'de, D: Deserializer<'de>>(
    deserializer: D,
    min: u8,
    max: u8,
) -> Result<Option<u8>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let number = value.as_u64().and_then(|number| u8::try_from(number).ok());
    if number.is_some() || value.is_null() {
        return Ok(number);
    }
    let actual = value.as_f64().map_or_else(|| value.kind().to_string(), |number| number.to_string());
    Err(D::Error::custom(format!("expected a whole number from {min} to {max}, not {actual}")))
}

fn text_of(value: &Value) -> Option<Text> {
    match value {
        Value::Str(text) => Some(text.clone()),
        Value::Bool(flag) => Some(flag.to_string().into()),
        Value::Int(number) => Some(number.to_string().into()),
        Value::UInt(number) => Some(number.to_string().into()),
        // Unlike `Display`, `Debug` keeps the fraction of `12.0`.
        Value::Float(number) => Some(format!("{number:?}").into()),
        _ => None,
    }
}
