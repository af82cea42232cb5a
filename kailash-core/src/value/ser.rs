//! Converts typed Rust data and `serde_json` values to values.

use serde::Serialize;

use super::{Map, Text, Value};
use crate::{Error, Result};

/// Converts serializable data to a value. It goes through `serde_json::Value`, so it suits small results, not bulk
/// data.
///
/// # Errors
/// Kind `Invalid` if JSON cannot represent the data, such as a map with keys that are not text.
pub fn to_value<T: Serialize + ?Sized>(data: &T) -> Result<Value> {
    serde_json::to_value(data)
        .map(Value::from)
        .map_err(|error| Error::invalid("value.serialize", error.to_string()))
}

impl From<serde_json::Value> for Value {
    fn from(json: serde_json::Value) -> Self {
        use serde_json::Value as Json;
        match json {
            Json::Null => Self::Null,
            Json::Bool(b) => Self::Bool(b),
            Json::Number(n) => match (n.as_i64(), n.as_u64()) {
                (Some(n), _) => Self::Int(n),
                (_, Some(n)) => Self::UInt(n),
                _ => Self::Float(n.as_f64().unwrap_or(f64::NAN)),
            },
            Json::String(text) => Self::from(text),
            Json::Array(items) => items.into_iter().map(Self::from).collect(),
            Json::Object(entries) => entries
                .into_iter()
                .map(|(key, item)| (Text::from(key), Self::from(item)))
                .collect::<Map>()
                .into(),
        }
    }
}

/// Prints JSON text: `{}` on one line, and `{:#}` indented. A text keeps its quotes; [`Value::as_str`] gives it without.
///
/// JSON has no NaN or infinity. A value that contains one is printed as by `{:?}`.
impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let json =
            if f.alternate() { serde_json::to_string_pretty(self) } else { serde_json::to_string(self) };
        match json {
            Ok(json) => f.write_str(&json),
            Err(_) => std::fmt::Debug::fmt(self, f),
        }
    }
}

/// Prints JSON text, with only the size of bytes and arrays. Intended for tests and logs, not for data.
impl std::fmt::Debug for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Float(x) => write!(f, "{x:?}"),
            Self::Bytes(bytes) => write!(f, "<{} bytes>", bytes.len()),
            Self::Array(array) => write!(f, "<{} {:?}>", array.numbers().dtype(), array.shape()),
            Self::List(items) => f.debug_list().entries(items.iter()).finish(),
            Self::Map(map) => std::fmt::Debug::fmt(map, f),
            other => f.write_str(&other.to_json().unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Array, value};

    #[test]
    fn bytes_and_arrays_round_trip_through_json() {
        let array =
            Array::with_shape(crate::Numbers::F32(vec![1.0, 2.0, 3.0, 4.0].into()), vec![2, 2]).unwrap();
        let v = value!({"frame": (Value::bytes(vec![1_u8, 2, 255])), "tensor": array});
        let json = v.to_json().unwrap();
        assert_eq!(
            json,
            r#"{"frame":{"$bytes":"AQL/"},"tensor":{"$array":{"dtype":"f32","shape":[2,2],"data":"AACAPwAAAEAAAEBAAACAQA=="}}}"#
        );
        assert_eq!(Value::from_json(&json).unwrap(), v);
    }

    #[test]
    fn display_prints_json_and_never_fails() {
        assert_eq!(value!({"a": [1, "b"]}).to_string(), r#"{"a":[1,"b"]}"#);
        assert_eq!(format!("{:#}", value!({"a": 1})), "{\n  \"a\": 1\n}");
        assert_eq!(value!([1, f64::NAN]).to_string(), "[1, NaN]");
    }

    #[test]
    fn nan_and_infinities_are_rejected_in_json() {
        assert!(value!([(f64::NAN)]).to_json().is_err());
        assert!(value!([(f64::INFINITY)]).to_json().is_err());
    }

    #[test]
    fn duplicate_key_and_excessive_depth_are_rejected_with_their_location() {
        let error = Value::from_json("{\"a\": 1,\n \"a\": 2}").unwrap_err();
        assert_eq!((error.message(), error.place()), ("duplicate key `a`", Some("line 2 column 4")));
        let error = Value::from_json(&"[".repeat(4000)).unwrap_err();
        assert_eq!(error.code(), "json.depth");
    }

    #[test]
    fn external_json_keeps_the_last_value_of_a_key_and_maps_that_only_look_tagged() {
        let read = |text: &str| Value::from_external_json(text.as_bytes());
        assert_eq!(
            read(r#"{"a": 1, "b": [{"c": 1, "c": 2}], "a": 3}"#).unwrap(),
            value!({"a": 3, "b": [{"c": 2}]})
        );
        assert_eq!(read(r#"{"$bytes": "???"}"#).unwrap(), value!({"$bytes": "???"}));
        assert_eq!(read(r#"{"$bytes": "AQI="}"#).unwrap(), Value::bytes(vec![1_u8, 2]));
        assert_eq!(read("{\"a\": 1} x").unwrap_err().place(), Some("line 1 column 10"));
    }

    #[test]
    fn map_that_only_resembles_a_tag_stays_a_map() {
        for json in [
            r#"{"$bytes":5}"#,
            r#"{"$bytes":"???"}"#,
            r#"{"$bytes":{"$bytes":"AQI="}}"#,
            r#"{"$array":[1]}"#,
            r#"{"$array":{"dtype":"f64","data":"AAA="}}"#,
            r#"{"$array":{"dtype":"u8","shape":[3],"data":"AAA="}}"#,
            r#"{"$array":{"dtype":"u8","shape":"round","data":"AA=="}}"#,
            r#"{"$array":{"dtype":"u8","data":"AAA=","unit":"mm"}}"#,
        ] {
            assert_eq!(Value::from_json(json).unwrap().to_json().unwrap(), json);
        }
    }
}
