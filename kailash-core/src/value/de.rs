//! Deserializes typed Rust data, such as the config struct of a node, from a value.

use serde::{
    Deserialize, Deserializer,
    de::{
        self, DeserializeOwned, EnumAccess, IntoDeserializer, VariantAccess, Visitor,
        value::{MapDeserializer, SeqDeserializer, StrDeserializer},
    },
    forward_to_deserialize_any,
};

use super::{Map, Text, Value};
use crate::{Error, Result};

/// Deserializes a `T` from `value`, without borrowing from it.
///
/// # Errors
/// Kind `Invalid`, code `value.type`, with the path of the mismatched field as its location.
pub fn from_value<T: DeserializeOwned>(value: &Value) -> Result<T> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let path = error.path().to_string();
        let error = Error::invalid("value.type", error.into_inner().0);
        if path == "." { error } else { error.at(path) }
    })
}

/// The serde error for data that does not match the target type.
#[derive(Debug)]
pub struct Mismatch(String);

impl std::fmt::Display for Mismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Mismatch {}

impl de::Error for Mismatch {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self(message.to_string())
    }
}

impl<'de> Deserializer<'de> for &'de Value {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self {
            Value::Null => visitor.visit_unit(),
            Value::Bool(b) => visitor.visit_bool(*b),
            Value::Int(n) => visitor.visit_i64(*n),
            Value::UInt(n) => visitor.visit_u64(*n),
            Value::Float(x) => visitor.visit_f64(*x),
            Value::Str(text) => visitor.visit_borrowed_str(text),
            Value::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Value::Array(array) => {
                let count = array.len();
                let items = (0..count).filter_map(|i| array.numbers().get(i)).map(ArrayElement);
                SeqDeserializer::new(items).deserialize_any(visitor)
            }
            Value::List(items) => SeqDeserializer::new(items.iter()).deserialize_any(visitor),
            Value::Map(map) => map.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self {
            Value::Null => visitor.visit_none(),
            some => visitor.visit_some(some),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        match self {
            Value::Str(name) => visitor.visit_enum(EnumVariant { name, content: None }),
            Value::Map(map) if map.len() == 1 => match map.entry_at(0) {
                Some((name, content)) => visitor.visit_enum(EnumVariant { name, content: Some(content) }),
                None => Err(de::Error::custom("an empty map names no variant")),
            },
            other => Err(de::Error::custom(format!("expected the name of a variant, got {}", other.kind()))),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }
}

impl<'de> Deserializer<'de> for &'de Map {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_map(MapDeserializer::new(self.iter().map(|(key, value)| (key.as_str(), value))))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, Mismatch> for &'de Value {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// An element of a numeric array, converted to a value on demand.
struct ArrayElement(Value);

impl<'de> IntoDeserializer<'de, Mismatch> for ArrayElement {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for ArrayElement {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.0 {
            Value::Int(n) => visitor.visit_i64(n),
            other => visitor.visit_f64(other.as_f64().unwrap_or(f64::NAN)),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

struct EnumVariant<'de> {
    name: &'de Text,
    content: Option<&'de Value>,
}

impl<'de> EnumAccess<'de> for EnumVariant<'de> {
    type Error = Mismatch;
    type Variant = Self;

    fn variant_seed<S: de::DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Mismatch> {
        Ok((seed.deserialize(StrDeserializer::new(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for EnumVariant<'de> {
    type Error = Mismatch;

    fn unit_variant(self) -> Result<(), Mismatch> {
        match self.content {
            None => Ok(()),
            Some(content) => Deserialize::deserialize(content),
        }
    }

    fn newtype_variant_seed<S: de::DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Mismatch> {
        seed.deserialize(self.content.unwrap_or(&Value::Null))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Mismatch> {
        self.content.unwrap_or(&Value::Null).deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        self.content.unwrap_or(&Value::Null).deserialize_any(visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields, rename_all = "snake_case")]
    struct TestConfig {
        name: String,
        #[serde(default)]
        limit: Option<u32>,
        mode: TestMode,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum TestMode {
        Fast,
        Slow { factor: f64 },
    }

    #[test]
    fn a_struct_with_variants_is_read() {
        let v = value!({"name": "a", "mode": {"slow": {"factor": 2}}});
        let config = TestConfig { name: "a".into(), limit: None, mode: TestMode::Slow { factor: 2.0 } };
        assert_eq!(from_value::<TestConfig>(&v).unwrap(), config);
    }

    #[test]
    fn a_mismatch_names_the_path() {
        let v = value!({"name": "a", "mode": {"slow": {"factor": "x"}}});
        assert_eq!(from_value::<TestConfig>(&v).unwrap_err().place(), Some("mode.slow.factor"));
    }

    #[test]
    fn a_tuple_rejects_surplus_elements() {
        assert_eq!(from_value::<(u8, u8)>(&value!([1, 2])).unwrap(), (1, 2));
        assert!(from_value::<(u8, u8)>(&value!([1, 2, 3])).unwrap_err().message().contains("length 3"));
    }

    #[test]
    fn an_unknown_field_is_rejected() {
        let v = value!({"name": "a", "mode": "fast", "speed": 1});
        assert!(from_value::<TestConfig>(&v).unwrap_err().message().contains("unknown field `speed`"));
    }
}
