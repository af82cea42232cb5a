//! Lenient JSON: NaN and infinite numbers are written as null, and closing zero bytes are not read.

use std::cell::Cell;

use serde::{Serialize, Serializer};

use crate::Value;

/// Serializes a value with its non-finite numbers written as null, and counts those numbers in the cell.
pub struct Lenient<'a>(pub &'a Value, pub &'a Cell<usize>);

impl Serialize for Lenient<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Float(number) if !number.is_finite() => {
                self.1.set(self.1.get() + 1);
                serializer.serialize_unit()
            }
            Value::List(items) => serializer.collect_seq(items.iter().map(|item| Self(item, self.1))),
            Value::Map(map) => {
                serializer.collect_map(map.iter().map(|(key, item)| (key, Self(item, self.1))))
            }
            other => other.serialize(serializer),
        }
    }
}

/// Removes the zero bytes with which a program in C ends a string or fills a buffer.
#[doc(hidden)]
#[must_use]
pub fn without_closing_zeros(mut text: &[u8]) -> &[u8] {
    while let [rest @ .., 0] = text {
        text = rest;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    #[test]
    fn non_finite_numbers_become_null_and_are_counted() {
        let replaced = Cell::new(0);
        let value = value!({"a": [(f64::NAN), 1.5, {"b": (f64::INFINITY)}], "c": "x"});
        let json = serde_json::to_string(&Lenient(&value, &replaced)).unwrap();
        assert_eq!((json.as_str(), replaced.get()), (r#"{"a":[null,1.5,{"b":null}],"c":"x"}"#, 2));
    }
}
