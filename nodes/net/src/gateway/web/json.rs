//! Serializes values as JSON for viewers. Bytes and arrays are replaced by their size or shape.

use kailash_core::Value;
use serde::{Serialize, Serializer};
use serde_json::json;

/// A value as viewers receive it. Non-finite numbers become null.
pub(super) struct JsonView<'a>(pub(super) &'a Value);

impl Serialize for JsonView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Float(number) if !number.is_finite() => serializer.serialize_unit(),
            Value::Bytes(bytes) => json!({"bytes": bytes.len()}).serialize(serializer),
            Value::Array(array) => {
                json!({"array": array.numbers().dtype(), "shape": array.shape()}).serialize(serializer)
            }
            Value::List(items) => serializer.collect_seq(items.iter().map(JsonView)),
            Value::Map(map) => serializer.collect_map(map.iter().map(|(key, item)| (key, JsonView(item)))),
            other => other.serialize(serializer),
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Array, Numbers, value};

    use super::*;

    #[test]
    fn bytes_and_arrays_are_summarized_and_nan_is_null() {
        let array = Array::new(Numbers::F32([0.0; 3].into()));
        let value = value!({"a": [(f64::NAN), 1.5], "b": (Value::bytes(vec![0; 9])), "c": array});
        let json = serde_json::to_string(&JsonView(&value)).unwrap();
        assert_eq!(json, r#"{"a":[null,1.5],"b":{"bytes":9},"c":{"array":"f32","shape":[3]}}"#);
    }
}
