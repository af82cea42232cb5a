//! Encodes NaN and infinities, which JSON lacks, as `{"$float": "nan"}` for Python workers.

use kailash_core::{Map, Value};

const TAG: &str = "$float";
const NAMES: [(&str, f64); 3] = [("nan", f64::NAN), ("inf", f64::INFINITY), ("-inf", f64::NEG_INFINITY)];

/// Returns `fields` with each non-finite number replaced by a tag.
pub(crate) fn tag_fields(fields: &Map) -> Map {
    fields.iter().map(|(name, value)| (name.clone(), tag(value))).collect()
}

/// Returns `value` with each non-finite number replaced by a tag.
pub(crate) fn tag(value: &Value) -> Value {
    match value {
        Value::Float(number) if !number.is_finite() => {
            let name = match number {
                number if number.is_nan() => "nan",
                number if number.is_sign_positive() => "inf",
                _ => "-inf",
            };
            let mut tagged = Map::with_capacity(1);
            tagged.insert(TAG, name);
            tagged.into()
        }
        Value::List(items) => items.iter().map(tag).collect(),
        Value::Map(fields) => tag_fields(fields).into(),
        other => other.clone(),
    }
}

/// Returns whether `json` may contain a tag.
pub(crate) fn has_tag(json: &[u8]) -> bool {
    std::str::from_utf8(json).is_ok_and(|json| json.contains(TAG))
}

/// Returns `value` with each tag replaced by its number.
pub(crate) fn untag(value: &Value) -> Value {
    match value {
        Value::List(items) => items.iter().map(untag).collect(),
        Value::Map(fields) => match number_of(value) {
            Some(number) => Value::Float(number),
            None => fields.iter().map(|(key, value)| (key.clone(), untag(value))).collect::<Map>().into(),
        },
        other => other.clone(),
    }
}

/// Returns the number that `value` is the tag of.
pub(crate) fn number_of(value: &Value) -> Option<f64> {
    let name = value.as_map().filter(|fields| fields.len() == 1)?.get(TAG)?.as_str()?;
    NAMES.iter().find(|(tag_name, _)| *tag_name == name).map(|(_, number)| *number)
}
