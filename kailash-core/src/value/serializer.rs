//! Serializes the return value of a function node directly to a value, keeping bytes and the order of fields.

use std::cell::Cell;

use serde::{
    Serialize, Serializer,
    ser::{
        Error as _, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
        SerializeTupleStruct, SerializeTupleVariant,
    },
};

use super::{Map, Text, Value, de::Mismatch, encoding::untag};

impl serde::ser::Error for Mismatch {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        serde::de::Error::custom(message)
    }
}

/// The outermost layer of serialized data, which JSON would lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wrapper {
    /// Plain data, or the content of `Some` or `Ok`.
    Present,
    /// `None`.
    Absent,
    /// The content of `Err`.
    Failed,
}

/// Serializes `data`, and removes the `Option`s and `Result`s around it.
#[inline]
pub(crate) fn serialize_unwrapped<T: Serialize>(data: &T) -> Result<(Value, Wrapper), Mismatch> {
    let wrapper = Cell::new(Wrapper::Present);
    let value = data.serialize(ValueSerializer { outermost: Some(&wrapper) })?;
    Ok((value, wrapper.get()))
}

pub(super) fn nested<T: Serialize + ?Sized>(data: &T) -> Result<Value, Mismatch> {
    data.serialize(ValueSerializer { outermost: None })
}

/// Wraps `content` in a map from the name of its enum variant, if it has one.
fn in_variant(variant: Option<&'static str>, content: Value) -> Value {
    match variant {
        Some(variant) => Map::from_iter([(Text::from(variant), content)]).into(),
        None => content,
    }
}

struct ValueSerializer<'w> {
    outermost: Option<&'w Cell<Wrapper>>,
}

macro_rules! serialize_scalars {
    ($($method:ident($data:ident: $type:ty) => $value:expr;)*) => {$(
        #[inline]
        fn $method(self, $data: $type) -> Result<Value, Mismatch> {
            Ok($value)
        }
    )*};
}

impl Serializer for ValueSerializer<'_> {
    type Ok = Value;
    type Error = Mismatch;
    type SerializeSeq = ListSerializer;
    type SerializeTuple = ListSerializer;
    type SerializeTupleStruct = ListSerializer;
    type SerializeTupleVariant = ListSerializer;
    type SerializeMap = MapSerializer;
    type SerializeStruct = MapSerializer;
    type SerializeStructVariant = MapSerializer;

    serialize_scalars! {
        serialize_bool(b: bool) => Value::Bool(b);
        serialize_i8(n: i8) => Value::Int(n.into());
        serialize_i16(n: i16) => Value::Int(n.into());
        serialize_i32(n: i32) => Value::Int(n.into());
        serialize_i64(n: i64) => Value::Int(n);
        serialize_i128(n: i128) => match u64::try_from(n) {
            Ok(n) => Value::from(n),
            Err(_) => Value::Int(n.try_into().map_err(Mismatch::custom)?),
        };
        serialize_u8(n: u8) => Value::Int(n.into());
        serialize_u16(n: u16) => Value::Int(n.into());
        serialize_u32(n: u32) => Value::Int(n.into());
        serialize_u64(n: u64) => Value::from(n);
        serialize_u128(n: u128) => Value::from(u64::try_from(n).map_err(Mismatch::custom)?);
        serialize_f32(x: f32) => Value::Float(x.into());
        serialize_f64(x: f64) => Value::Float(x);
        serialize_char(c: char) => Value::from(&*c.encode_utf8(&mut [0; 4]));
        serialize_str(text: &str) => Value::from(text);
        serialize_bytes(bytes: &[u8]) => Value::bytes(bytes.to_vec());
        serialize_unit_struct(_name: &'static str) => Value::Null;
    }

    fn serialize_unit(self) -> Result<Value, Mismatch> {
        Ok(Value::Null)
    }

    fn serialize_none(self) -> Result<Value, Mismatch> {
        self.outermost.inspect(|wrapper| wrapper.set(Wrapper::Absent));
        Ok(Value::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, content: &T) -> Result<Value, Mismatch> {
        content.serialize(self)
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<Value, Mismatch> {
        Ok(variant.into())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        content: &T,
    ) -> Result<Value, Mismatch> {
        nested(content)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        content: &T,
    ) -> Result<Value, Mismatch> {
        match (self.outermost, name, variant) {
            (Some(_), "Result", "Ok") => content.serialize(self),
            (Some(wrapper), "Result", "Err") => {
                wrapper.set(Wrapper::Failed);
                nested(content)
            }
            _ => Ok(in_variant(Some(variant), nested(content)?)),
        }
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<ListSerializer, Mismatch> {
        Ok(ListSerializer { items: Vec::with_capacity(len.unwrap_or(0)), variant: None })
    }

    fn serialize_tuple(self, len: usize) -> Result<ListSerializer, Mismatch> {
        self.serialize_seq(Some(len))
    }

    fn serialize_tuple_struct(self, _: &'static str, len: usize) -> Result<ListSerializer, Mismatch> {
        self.serialize_seq(Some(len))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<ListSerializer, Mismatch> {
        Ok(ListSerializer { items: Vec::with_capacity(len), variant: Some(variant) })
    }

    fn serialize_map(self, len: Option<usize>) -> Result<MapSerializer, Mismatch> {
        Ok(MapSerializer { map: Map::with_capacity(len.unwrap_or(0)), key: Text::default(), variant: None })
    }

    fn serialize_struct(self, _: &'static str, len: usize) -> Result<MapSerializer, Mismatch> {
        self.serialize_map(Some(len))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<MapSerializer, Mismatch> {
        Ok(MapSerializer { variant: Some(variant), ..self.serialize_map(Some(len))? })
    }
}

struct ListSerializer {
    items: Vec<Value>,
    variant: Option<&'static str>,
}

macro_rules! serialize_lists {
    ($($trait:ident::$method:ident)*) => {$(
        impl $trait for ListSerializer {
            type Ok = Value;
            type Error = Mismatch;

            fn $method<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), Mismatch> {
                self.items.push(nested(item)?);
                Ok(())
            }

            fn end(self) -> Result<Value, Mismatch> {
                Ok(in_variant(self.variant, Value::list(self.items)))
            }
        }
    )*};
}

serialize_lists! {
    SerializeSeq::serialize_element
    SerializeTuple::serialize_element
    SerializeTupleStruct::serialize_field
    SerializeTupleVariant::serialize_field
}

struct MapSerializer {
    map: Map,
    /// The key of the entry whose value is next.
    key: Text,
    variant: Option<&'static str>,
}

impl SerializeMap for MapSerializer {
    type Ok = Value;
    type Error = Mismatch;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Mismatch> {
        self.key = match nested(key)? {
            Value::Str(text) => text,
            key @ (Value::Int(_) | Value::UInt(_) | Value::Bool(_)) => format!("{key:?}").into(),
            other => return Err(Mismatch::custom(format!("a map key must be text, not {}", other.kind()))),
        };
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Mismatch> {
        self.map.insert(std::mem::take(&mut self.key), nested(value)?);
        Ok(())
    }

    /// The bytes and arrays of a `Value` arrive as tagged maps.
    fn end(self) -> Result<Value, Mismatch> {
        Ok(untag(self.map, true))
    }
}

macro_rules! serialize_structs {
    ($($trait:ident)*) => {$(
        impl $trait for MapSerializer {
            type Ok = Value;
            type Error = Mismatch;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, key: &'static str, value: &T) -> Result<(), Mismatch> {
                self.map.insert(key, nested(value)?);
                Ok(())
            }

            fn end(self) -> Result<Value, Mismatch> {
                Ok(in_variant(self.variant, self.map.into()))
            }
        }
    )*};
}

serialize_structs!(SerializeStruct SerializeStructVariant);

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use serde::Deserialize;

    use super::*;
    use crate::{Array, Numbers, value};

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Shape {
        Dot,
        Circle(f64),
        Line(i8, u64),
        Label { text: String, parts: BTreeMap<i32, Option<bool>> },
    }

    fn shapes() -> impl Strategy<Value = Shape> {
        prop_oneof![
            Just(Shape::Dot),
            (-1e9..1e9).prop_map(Shape::Circle),
            any::<(i8, u64)>().prop_map(|(a, b)| Shape::Line(a, b)),
            any::<(String, BTreeMap<i32, Option<bool>>)>()
                .prop_map(|(text, parts)| Shape::Label { text, parts }),
        ]
    }

    proptest! {
        #[test]
        fn data_has_its_json_form_and_is_read_back(data in prop::collection::vec(shapes(), 0..5)) {
            let (value, _) = serialize_unwrapped(&data).unwrap();
            prop_assert_eq!(value.to_json().unwrap(), serde_json::to_string(&data).unwrap());
            prop_assert_eq!(value.read::<Vec<Shape>>().unwrap(), data);
        }
    }

    #[test]
    fn only_the_outermost_option_or_result_is_unwrapped() {
        type Returned = Result<Option<Vec<Option<u8>>>, String>;
        let unwrapped = |data: Returned| serialize_unwrapped(&data).unwrap();
        assert_eq!(unwrapped(Ok(Some(vec![None]))), (value!([null]), Wrapper::Present));
        assert_eq!(unwrapped(Ok(None)), (Value::Null, Wrapper::Absent));
        assert_eq!(unwrapped(Err("no".into())), (value!("no"), Wrapper::Failed));
        assert_eq!(serialize_unwrapped(&()).unwrap(), (Value::Null, Wrapper::Present));
    }

    #[test]
    fn bytes_and_arrays_of_a_value_are_kept() {
        let array = Array::new(Numbers::F32(vec![1.0, 2.0].into()));
        let both = value!({"frame": (Value::bytes(vec![1_u8, 2])), "tensor": array});
        assert_eq!(serialize_unwrapped(&both).unwrap().0, both);
    }
}
