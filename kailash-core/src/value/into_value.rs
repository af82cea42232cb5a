//! [`IntoValue`]: the data that a program can pass to a run.

use serde::Serialize;

use super::{Value, serializer::nested};
use crate::{Error, Result};

/// Data that a program can pass as an input or a signal:
///
/// - whatever converts into a [`Value`]. Values, bytes and arrays are shared, not copied;
/// - a type with `#[kailash::data]`, and a `Vec` of such a type, of numbers, of booleans or of text;
/// - a reference to anything that implements `Serialize`.
///
/// A plain `Serialize` bound would copy bytes. The compiler infers `Marker`, which only tells the implementations apart.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be passed to a run",
    note = "pass a reference to it if it implements `Serialize`, or put `#[kailash::data]` on its type"
)]
pub trait IntoValue<Marker> {
    /// Converts the data.
    ///
    /// # Errors
    /// Kind `Invalid`, code `value.serialize`, if no value can represent it, as for a map whose keys are structs.
    fn into_value(self) -> Result<Value>;
}

/// A serializable type that has no conversion into a [`Value`]. `#[kailash::data]` implements it.
#[doc(hidden)]
pub trait OwnedData {}

#[doc(hidden)]
pub enum Conversion {}

#[doc(hidden)]
pub enum Reference {}

#[doc(hidden)]
pub enum Serialization {}

impl<T: Into<Value>> IntoValue<Conversion> for T {
    fn into_value(self) -> Result<Value> {
        Ok(self.into())
    }
}

impl<T: OwnedData + Serialize> IntoValue<Serialization> for T {
    fn into_value(self) -> Result<Value> {
        serialize(&self)
    }
}

impl<T: Serialize> IntoValue<Reference> for &T {
    fn into_value(self) -> Result<Value> {
        serialize(self)
    }
}

impl<T: Serialize> IntoValue<Reference> for &[T] {
    fn into_value(self) -> Result<Value> {
        serialize(self)
    }
}

impl<T: OwnedData> OwnedData for Vec<T> {}

macro_rules! lists_of {
    ($($item:ty),*) => {$(
        impl OwnedData for Vec<$item> {}
    )*};
}

// Not `u8`, because such a `Vec` may mean bytes or a list.
lists_of!(bool, i8, i16, i32, i64, u16, u32, u64, usize, f32, f64, &str, String);

fn serialize<T: Serialize + ?Sized>(data: &T) -> Result<Value> {
    nested(data).map_err(|error| Error::invalid("value.serialize", error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;

    use super::*;
    use crate::value;

    fn convert<M>(data: impl IntoValue<M>) -> Value {
        data.into_value().unwrap()
    }

    #[test]
    fn literals_lists_and_references_need_no_annotation() {
        let name = String::from("Ada");

        assert_eq!(convert(1), value!(1));
        assert_eq!(convert(name.as_str()), value!("Ada"));
        assert_eq!(convert(Some(0.5)), value!(0.5));
        assert_eq!(convert(vec![value!(1)]), value!([1]));
        assert_eq!(convert(vec![1, 2]), value!([1, 2]));
        assert_eq!(convert(vec![vec![0.5]]), value!([[0.5]]));
        assert_eq!(convert(&[1, 2][..]), value!([1, 2]));
        assert_eq!(convert(&BTreeMap::from([("a", (1, true))])), value!({"a": [1, true]}));
    }

    #[test]
    fn bytes_are_shared() {
        let frame = Bytes::from(vec![7_u8; 1024]);

        assert_eq!(convert(frame.clone()).as_bytes().unwrap().as_ptr(), frame.as_ptr());
        assert_eq!(convert(Value::from(frame.clone())).as_bytes().unwrap().as_ptr(), frame.as_ptr());
    }
}
