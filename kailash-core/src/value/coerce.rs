//! Deserializes Rust data from a value by the rules of ports: numeric text is a number, and `2.0` is an integer.
//!
//! The cells of a CSV file are text, so a struct with an `f64` could otherwise not be read from a row.
//!
//! `from_value` has a deserializer of its own: it lends its text to the caller, and this one makes new values
//! as it coerces. They would share about 15 lines.

use std::borrow::Borrow;

use serde::{
    Deserializer,
    de::{
        DeserializeOwned, IntoDeserializer, Unexpected, Visitor,
        value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer, StrDeserializer},
    },
    forward_to_deserialize_any,
};

use super::{Array, Map, Value, de::Mismatch, to_value};
use crate::{
    Error, Result,
    reading::{as_number, parse_boolean, parse_number},
};

/// The length at which a message is cut, because serde quotes a mismatched text in full.
const MAX_MESSAGE_CHARS: usize = 300;

impl Value {
    /// Converts the value to a `T`. Unlike [`from_value`](super::from_value), it reads numbers and booleans from text,
    /// and integers from floats without a fraction.
    ///
    /// ```
    /// # use kailash_core::value;
    /// assert_eq!(value!(["12.5", 3]).read::<Vec<f64>>()?, [12.5, 3.0]);
    /// # Ok::<(), kailash_core::Error>(())
    /// ```
    ///
    /// # Errors
    /// Kind `Invalid`, code `value.type`, with the path of the mismatched field as its location.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T> {
        deserialize_located(|| Coercing(self), "value.type")
    }
}

/// Deserializes a `T`. Tracking the path allocates, so only a second pass after an error does it.
#[inline(always)]
pub(crate) fn deserialize_located<'de, T: DeserializeOwned, D: Deserializer<'de, Error = Mismatch>>(
    source: impl Fn() -> D,
    code: &'static str,
) -> Result<T> {
    T::deserialize(source())
        .map_err(|mismatch| located_error(code, &mismatch, mismatch_path::<T, D>(source())))
}

#[cold]
fn mismatch_path<'de, T: DeserializeOwned, D: Deserializer<'de>>(source: D) -> Option<String> {
    serde_path_to_error::deserialize::<_, T>(source).err().map(|error| error.path().to_string())
}

#[cold]
fn located_error(code: &'static str, mismatch: &Mismatch, path: Option<String>) -> Error {
    let mut message = mismatch.to_string();
    if let Some((end, _)) = message.char_indices().nth(MAX_MESSAGE_CHARS) {
        let expected = message.rfind(", expected").filter(|start| *start > end).unwrap_or(message.len());
        message.replace_range(end..expected, "...");
    }
    let error = Error::invalid(code, message);
    match path.filter(|path| path != ".") {
        Some(path) => error.at(path),
        None => error,
    }
}

/// A deserializer of an owned or borrowed value that converts it to the requested type.
pub(crate) struct Coercing<V>(pub(crate) V);

impl<V: Borrow<Value>> IntoDeserializer<'_, Mismatch> for Coercing<V> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

fn entries(map: &Map) -> impl Iterator<Item = (Coercing<Value>, Coercing<&Value>)> {
    map.iter().map(|(key, value)| (Coercing(Value::Str(key.clone())), Coercing(value)))
}

fn elements(array: &Array) -> impl Iterator<Item = Coercing<Value>> {
    (0..array.len()).filter_map(|index| array.numbers().get(index)).map(Coercing)
}

macro_rules! deserialize_numbers {
    ($($method:ident)*) => {$(
        #[inline(always)]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
            match self.0.borrow() {
                Value::Int(n) => visitor.visit_i64(*n),
                other => visit_number(other, stringify!($method).starts_with("deserialize_f"), visitor),
            }
        }
    )*};
}

fn visit_number<'de, V: Visitor<'de>>(
    value: &Value,
    is_float: bool,
    visitor: V,
) -> Result<V::Value, Mismatch> {
    let parsed = value.as_str().and_then(parse_number);
    let number = parsed.as_ref().unwrap_or(value);
    match number.as_i64().filter(|_| !is_float) {
        Some(n) => visitor.visit_i64(n),
        None => Coercing(number).deserialize_any(visitor),
    }
}

impl<'de, B: Borrow<Value>> Deserializer<'de> for Coercing<B> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.0.borrow() {
            Value::Null => visitor.visit_unit(),
            Value::Bool(b) => visitor.visit_bool(*b),
            Value::Int(n) => visitor.visit_i64(*n),
            Value::UInt(n) => visitor.visit_u64(*n),
            Value::Float(x) => visitor.visit_f64(*x),
            Value::Str(text) => visitor.visit_str(text),
            Value::Bytes(bytes) => visitor.visit_bytes(bytes),
            // In its tagged form an array keeps its element type and shape if the target is a `Value`.
            array @ Value::Array(_) => {
                let tagged = to_value(array).map_err(serde::de::Error::custom)?;
                Coercing(&tagged).deserialize_any(visitor)
            }
            Value::List(items) => SeqDeserializer::new(items.iter().map(Coercing)).deserialize_any(visitor),
            Value::Map(map) => MapDeserializer::new(entries(map)).deserialize_any(visitor),
        }
    }

    deserialize_numbers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_f64
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        // serde would turn it into infinity.
        match as_number(self.0.borrow()).and_then(|number| number.as_f64()) {
            Some(x) if x.is_finite() && x.abs() > f32::MAX.into() => {
                Err(serde::de::Error::invalid_value(Unexpected::Other("a larger number"), &visitor))
            }
            _ => visit_number(self.0.borrow(), true, visitor),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.0.borrow().as_str().and_then(parse_boolean) {
            Some(truth) => visitor.visit_bool(truth),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        if self.0.borrow().is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.0.borrow() {
            Value::Array(array) => SeqDeserializer::new(elements(array)).deserialize_any(visitor),
            Value::Bytes(bytes) => SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Mismatch> {
        self.deserialize_seq(visitor)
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
        match self.0.borrow() {
            Value::Str(name) => visitor.visit_enum(StrDeserializer::new(name)),
            Value::Map(map) if map.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(entries(map))))
            }
            other => Coercing(other).deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        char str string bytes byte_buf unit unit_struct tuple_struct map struct identifier
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use crate::{Array, Numbers, Value, value};

    #[derive(Debug, PartialEq, Deserialize)]
    struct Row {
        id: String,
        count: u32,
        price: Option<f64>,
        paid: bool,
    }

    #[test]
    fn text_cells_become_numbers_and_booleans_only_where_the_type_asks() {
        let row = value!({"id": "007", "count": "3", "price": "2.50", "paid": "TRUE", "other": [1]});
        let expected = Row { id: "007".into(), count: 3, price: Some(2.5), paid: true };
        assert_eq!(row.read::<Row>().unwrap(), expected);
        assert_eq!(value!(["on", "0"]).read::<Vec<bool>>().unwrap(), [true, false]);
        assert_eq!(value!({"1": 2.0}).read::<BTreeMap<u8, u8>>().unwrap(), BTreeMap::from([(1, 2)]));
    }

    #[test]
    fn lossy_conversions_are_rejected() {
        assert!(value!("2").read::<bool>().is_err());
        assert!(value!(2.5).read::<u32>().is_err());
        assert!(value!("2.5").read::<u32>().is_err());
        assert!(value!("300").read::<u8>().is_err());
        assert!(value!("1e300").read::<f32>().is_err());
        assert!(value!("").read::<Option<f64>>().is_err());
        assert!(value!([1, 2, 3]).read::<(u8, u8)>().is_err());
    }

    #[test]
    fn mismatch_names_the_path_and_stays_short() {
        let rows = value!([{"id": "a", "count": ("x".repeat(10_000)), "paid": true}]);
        let error = rows.read::<Vec<Row>>().unwrap_err();
        assert_eq!((error.code(), error.place()), ("value.type", Some("[0].count")));
        assert!(error.message().len() < 400 && error.message().ends_with("expected u32"), "{error}");
    }

    #[test]
    fn bytes_and_arrays_are_read_as_sequences_or_kept_as_values() {
        let array = Array::with_shape(Numbers::F32(vec![1.0, 2.0].into()), vec![2, 1]).unwrap();
        let both = value!([(Value::bytes(vec![1_u8, 2])), array]);
        assert_eq!(both.read::<(Vec<u8>, Vec<f32>)>().unwrap(), (vec![1, 2], vec![1.0, 2.0]));
        assert_eq!(both.read::<Value>().unwrap(), both);
    }
}
