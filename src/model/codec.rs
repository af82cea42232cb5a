//! The Rust types that the fields of a model can have.

use std::marker::PhantomData;

use bytes::Bytes;
use kailash_core::{Error, Result, Text, Value, exec::Timestamp, from_value, to_ordered_value, to_value};
use serde::{Serialize, de::DeserializeOwned};

use super::FieldType;

/// Converts the values of a field. The type of a field is its own codec, unless it is marked as `json`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a field of an edge model",
    note = "use text, an integer, a float, `bool`, `Timestamp`, `Vec<u8>`, `Value`, or an `Option` of one",
    note = "or mark a field whose type implements the traits of serde with `#[edge_model(json)]`"
)]
pub trait FieldCodec {
    /// The type of the field in the struct.
    type Item;
    /// The type of the field in the schema.
    const TYPE: FieldType;
    /// Whether the value may be null.
    const IS_OPTIONAL: bool = false;

    /// Converts to a value.
    ///
    /// # Errors
    /// Data that JSON cannot represent.
    fn encode(item: &Self::Item) -> Result<Value>;

    /// Converts from a value.
    ///
    /// # Errors
    /// Code `value.type`.
    fn decode(value: &Value) -> Result<Self::Item>;
}

/// A field that queries can compare and sort by.
pub trait Comparable: FieldCodec {
    /// What the field is compared with: `&str` for text, and `T` for `Option<T>`.
    type Operand<'a>;

    /// Converts an operand to a value.
    fn operand(operand: Self::Operand<'_>) -> Value;
}

/// A type that a key can have.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the key of an edge model",
    note = "use `String`, `Text` or an integer"
)]
pub trait ModelKey: Comparable {}

/// Implements the codec of types whose serde form is that of the field.
macro_rules! scalars {
    ($($item:ty: $field_type:ident, |$name:ident: $operand:ty| $value:expr;)*) => {$(
        impl FieldCodec for $item {
            type Item = Self;
            const TYPE: FieldType = FieldType::$field_type;

            fn encode(item: &Self) -> Result<Value> {
                to_value(item)
            }

            fn decode(value: &Value) -> Result<Self> {
                from_value(value)
            }
        }

        impl Comparable for $item {
            type Operand<'a> = $operand;

            fn operand($name: Self::Operand<'_>) -> Value {
                $value.into()
            }
        }
    )*};
}

scalars! {
    String: Text, |text: &'a str| text;
    Text: Text, |text: &'a str| text;
    bool: Boolean, |flag: bool| flag;
    Timestamp: Timestamp, |time: Timestamp| time.to_string();
}

macro_rules! numbers {
    ($field_type:ident: $($item:ty)*) => {$(
        impl FieldCodec for $item {
            type Item = Self;
            const TYPE: FieldType = FieldType::$field_type;

            // Serde would turn NaN into null.
            fn encode(item: &Self) -> Result<Value> {
                Ok((*item).into())
            }

            fn decode(value: &Value) -> Result<Self> {
                from_value(value)
            }
        }

        impl Comparable for $item {
            type Operand<'a> = Self;

            fn operand(number: Self) -> Value {
                number.into()
            }
        }
    )*};
}

numbers!(Integer: i8 i16 i32 i64 u8 u16 u32 u64);
numbers!(Float: f32 f64);

macro_rules! keys {
    ($($item:ty)*) => {$(impl ModelKey for $item {})*};
}

keys!(String Text i8 i16 i32 i64 u8 u16 u32 u64);

macro_rules! byte_strings {
    ($($item:ty),*) => {$(
        impl FieldCodec for $item {
            type Item = Self;
            const TYPE: FieldType = FieldType::Bytes;

            fn encode(item: &Self) -> Result<Value> {
                Ok(Value::bytes(item.clone()))
            }

            fn decode(value: &Value) -> Result<Self> {
                let mismatch = || Error::invalid("value.type", format!("expected bytes, got {}", value.kind()));
                Ok(value.as_bytes().ok_or_else(mismatch)?.iter().copied().collect())
            }
        }

        impl Comparable for $item {
            type Operand<'a> = &'a [u8];

            fn operand(bytes: &[u8]) -> Value {
                Value::bytes(bytes.to_vec())
            }
        }
    )*};
}

byte_strings!(Vec<u8>, Bytes);

impl FieldCodec for Value {
    type Item = Self;
    const TYPE: FieldType = FieldType::Json;
    const IS_OPTIONAL: bool = true;

    fn encode(item: &Self) -> Result<Value> {
        Ok(item.clone())
    }

    fn decode(value: &Value) -> Result<Self> {
        Ok(value.clone())
    }
}

impl<T: FieldCodec> FieldCodec for Option<T> {
    type Item = Option<T::Item>;
    const TYPE: FieldType = T::TYPE;
    const IS_OPTIONAL: bool = true;

    fn encode(item: &Self::Item) -> Result<Value> {
        item.as_ref().map_or(Ok(Value::Null), T::encode)
    }

    fn decode(value: &Value) -> Result<Self::Item> {
        (!value.is_null()).then(|| T::decode(value)).transpose()
    }
}

impl<T: Comparable> Comparable for Option<T> {
    type Operand<'a> = T::Operand<'a>;

    fn operand(operand: Self::Operand<'_>) -> Value {
        T::operand(operand)
    }
}

/// The codec of a field with `#[edge_model(json)]`.
pub struct JsonField<T>(PhantomData<T>);

impl<T: Serialize + DeserializeOwned> FieldCodec for JsonField<T> {
    type Item = T;
    const TYPE: FieldType = FieldType::Json;

    fn encode(item: &T) -> Result<Value> {
        // The column returns tagged maps as bytes and arrays, so they are written as such.
        from_value(&to_value(item)?)
    }

    fn decode(value: &Value) -> Result<T> {
        // `T` first gets the tags that it wrote. A node may have stored an array for a `Vec`.
        from_value(&to_ordered_value(value)?).or_else(|_| from_value(value))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    #[test]
    fn json_field_keeps_maps_with_the_form_of_a_tag() {
        let item = json!([{"$bytes": "AA=="}, {"$array": {"dtype": "u8", "shape": [1], "data": "AA=="}}]);
        let encoded = JsonField::<Json>::encode(&item).unwrap();
        assert_eq!(Value::from_json(&encoded.to_json().unwrap()).unwrap(), encoded);
        assert_eq!(JsonField::<Json>::decode(&encoded).unwrap(), item);
    }
}
