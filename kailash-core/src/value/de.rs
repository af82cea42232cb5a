//! Deserializes typed Rust data, such as the config struct of a node, from a value.
//!
//! An error collects its path on the way out of the maps and lists. `serde_path_to_error` would make the compiler
//! generate the code of every deserialized type a second time, and would allocate for each key.

use serde::{
    Deserialize, Deserializer,
    de::{
        self, DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
        VariantAccess, Visitor,
        value::{MapAccessDeserializer, StrDeserializer},
    },
    forward_to_deserialize_any,
};

use super::{Array, Map, Text, Value};
use crate::{Error, Result};

/// Deserializes a `T` from `value`, without borrowing from it.
///
/// # Errors
/// Kind `Invalid`, code `value.type`, with the path of the mismatched field as its location.
pub fn from_value<T: DeserializeOwned>(value: &Value) -> Result<T> {
    T::deserialize(value).map_err(Mismatch::into_error)
}

/// Deserializes a `T` from the entries of a map, of which the caller may have left some out.
pub(crate) fn from_fields<T: DeserializeOwned>(fields: &[(&str, &Value)]) -> Result<T, Mismatch> {
    T::deserialize(MapAccessDeserializer::new(Entries { rest: fields.iter().copied(), current: None }))
}

/// The serde error for data that does not match the target type. It is boxed to keep each `Result` small.
#[derive(Debug)]
pub struct Mismatch(Box<MismatchDetails>);

#[derive(Debug)]
struct MismatchDetails {
    message: String,
    /// The steps to the mismatched value, each as `.key` or `[index]`.
    steps: String,
}

impl Mismatch {
    /// Returns the path of the mismatched value, such as `rows[2].name`, or `None` if the whole value is meant.
    pub(crate) fn path(&self) -> Option<&str> {
        let steps = self.0.steps.as_str();
        if steps.is_empty() {
            return None;
        }
        Some(steps.strip_prefix('.').unwrap_or(steps))
    }

    #[cold]
    fn below_key(mut self, key: &str) -> Self {
        self.0.steps.insert_str(0, &format!(".{key}"));
        self
    }

    #[cold]
    fn below_index(mut self, index: usize) -> Self {
        self.0.steps.insert_str(0, &format!("[{index}]"));
        self
    }

    #[cold]
    fn into_error(self) -> Error {
        let error = Error::invalid("value.type", self.to_string());
        match self.path() {
            Some(path) => error.at(path.to_owned()),
            None => error,
        }
    }
}

impl std::fmt::Display for Mismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for Mismatch {}

impl de::Error for Mismatch {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self(Box::new(MismatchDetails { message: message.to_string(), steps: String::new() }))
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
            Value::Array(array) => Elements::Numbers(array).visit(visitor),
            Value::List(items) => Elements::Values(items).visit(visitor),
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
        visitor.visit_map(Entries { rest: self.iter().map(with_str_key), current: None })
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

/// A function, because a closure would have another type for each visitor, and so would everything that contains it.
fn with_str_key<'de>((key, value): (&'de Text, &'de Value)) -> (&'de str, &'de Value) {
    (key.as_str(), value)
}

/// Gives a visitor the entries of a map.
struct Entries<'de, I> {
    rest: I,
    /// The entry whose key the visitor has taken last.
    current: Option<(&'de str, &'de Value)>,
}

impl<'de, I: Iterator<Item = (&'de str, &'de Value)>> MapAccess<'de> for Entries<'de, I> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Mismatch> {
        self.current = self.rest.next();
        let Some((key, _)) = self.current else { return Ok(None) };
        match seed.deserialize(StrDeserializer::<Mismatch>::new(key)) {
            Ok(parsed) => Ok(Some(parsed)),
            Err(mismatch) => Err(mismatch.below_key(key)),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Mismatch> {
        let Some((key, value)) = self.current else {
            return Err(de::Error::custom("a value was requested before its key"));
        };
        match seed.deserialize(value) {
            Err(mismatch) => Err(mismatch.below_key(key)),
            parsed => parsed,
        }
    }

    fn size_hint(&self) -> Option<usize> {
        self.rest.size_hint().1
    }
}

/// The elements of a list or of a numeric array. As one type, they need each visitor's code for sequences only once.
#[derive(Clone, Copy)]
enum Elements<'de> {
    Values(&'de [Value]),
    Numbers(&'de Array),
}

impl<'de> Elements<'de> {
    fn len(self) -> usize {
        match self {
            Self::Values(items) => items.len(),
            Self::Numbers(array) => array.len(),
        }
    }

    fn visit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let mut cursor = ElementCursor { elements: self, taken: 0 };
        let visited = visitor.visit_seq(&mut cursor)?;
        cursor.check_all_taken()?;
        Ok(visited)
    }
}

/// Gives a visitor the elements of a sequence.
struct ElementCursor<'de> {
    elements: Elements<'de>,
    taken: usize,
}

impl ElementCursor<'_> {
    fn check_all_taken(&self) -> Result<(), Mismatch> {
        if self.taken == self.elements.len() {
            return Ok(());
        }
        let noun = if self.taken == 1 { "element" } else { "elements" };
        let expected = format!("{} {noun} in sequence", self.taken);
        Err(de::Error::invalid_length(self.elements.len(), &expected.as_str()))
    }
}

impl<'de> SeqAccess<'de> for ElementCursor<'de> {
    type Error = Mismatch;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Mismatch> {
        let index = self.taken;
        let parsed = match self.elements {
            Elements::Values(items) => {
                let Some(item) = items.get(index) else { return Ok(None) };
                seed.deserialize(item)
            }
            Elements::Numbers(array) => {
                let Some(number) = array.numbers().get(index) else { return Ok(None) };
                seed.deserialize(ArrayElement(number))
            }
        };

        self.taken += 1;
        match parsed {
            Ok(element) => Ok(Some(element)),
            Err(mismatch) => Err(mismatch.below_index(index)),
        }
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.elements.len() - self.taken)
    }
}

/// An element of a numeric array, converted to a value on demand.
struct ArrayElement(Value);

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

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Mismatch> {
        Ok((seed.deserialize(StrDeserializer::new(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for EnumVariant<'de> {
    type Error = Mismatch;

    fn unit_variant(self) -> Result<(), Mismatch> {
        match self.content {
            None => Ok(()),
            Some(content) => <()>::deserialize(content).map_err(|mismatch| mismatch.below_key(self.name)),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Mismatch> {
        seed.deserialize(self.content.unwrap_or(&Value::Null))
            .map_err(|mismatch| mismatch.below_key(self.name))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Mismatch> {
        self.struct_variant(&[], visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let content = self.content.unwrap_or(&Value::Null);
        content.deserialize_any(visitor).map_err(|mismatch| mismatch.below_key(self.name))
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
    fn paths_are_those_of_serde_path_to_error() {
        type Nested = std::collections::BTreeMap<String, Vec<Vec<Option<TestConfig>>>>;
        let mismatched = [
            value!(7),
            value!({"name": 1, "mode": "fast"}),
            value!({"mode": "fast"}),
            value!({"name": "a", "mode": "fast", "speed": 1}),
            value!({"name": "a", "mode": "medium"}),
            value!({"name": "a", "mode": {"fast": 1}}),
            value!({"name": "a", "mode": {"slow": {}}}),
            value!({"name": "a", "mode": {"slow": {"factor": []}}}),
            value!(["a", 1, "fast", "surplus"]),
        ];
        for config in mismatched {
            let nested = value!({"rows": [[], [null, config]]});
            let expected = serde_path_to_error::deserialize::<_, Nested>(&nested).unwrap_err();

            let error = from_value::<Nested>(&nested).unwrap_err();
            assert_eq!(error.place(), Some(expected.path().to_string().as_str()));
        }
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
