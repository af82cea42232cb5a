//! Lenient JSON: NaN and infinite numbers are written as null, and closing zero bytes are not read.

use std::cell::Cell;

use serde::{Serialize, Serializer};

use crate::{Array, Numbers, Value};

/// The most dimensions that become lists. It is the limit of numpy 1, and well below the depth of values.
const MAX_LISTED_DIMENSIONS: usize = 32;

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

/// Returns `value` with nested lists in place of its numeric arrays, which JSON would otherwise spell in base64.
#[must_use]
pub fn arrays_as_lists(value: &Value) -> Value {
    match value {
        Value::Array(array) if array.shape().len() <= MAX_LISTED_DIMENSIONS => lists_of(array),
        Value::List(items) => items.iter().map(arrays_as_lists).collect(),
        Value::Map(map) => Value::from(
            map.iter().map(|(key, item)| (key.clone(), arrays_as_lists(item))).collect::<crate::Map>(),
        ),
        other => other.clone(),
    }
}

fn lists_of(array: &Array) -> Value {
    // A shape such as [1000000000, 0] would take memory without holding a number.
    if array.is_empty() {
        return Value::list(Vec::new());
    }

    let mut level: Vec<Value> = match array.numbers() {
        // Widening would turn 0.1 into 0.10000000149011612.
        Numbers::F32(numbers) => numbers
            .iter()
            .map(|number| Value::Float(number.to_string().parse().unwrap_or(f64::NAN)))
            .collect(),
        numbers => (0..numbers.len()).filter_map(|index| numbers.get(index)).collect(),
    };
    for length in array.shape().iter().rev() {
        level = level.chunks(*length).map(|row| Value::list(row.to_vec())).collect();
    }
    level.pop().unwrap_or_default()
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
    fn arrays_become_lists_of_their_shape() {
        let array = |numbers, shape: &[usize]| Value::from(Array::with_shape(numbers, shape.into()).unwrap());
        let value = value!({
            "matrix": [(array(Numbers::F32([0.1, 2.0, 3.0, 4.5].into()), &[2, 2]))],
            "scalar": (array(Numbers::I64([7].into()), &[])),
            "empty": (array(Numbers::U8([].into()), &[1 << 40, 0])),
        });
        let expected = value!({"matrix": [[[0.1, 2.0], [3.0, 4.5]]], "scalar": 7, "empty": []});
        assert_eq!(arrays_as_lists(&value), expected);
    }

    #[test]
    fn non_finite_numbers_become_null_and_are_counted() {
        let replaced = Cell::new(0);
        let value = value!({"a": [(f64::NAN), 1.5, {"b": (f64::INFINITY)}], "c": "x"});
        let json = serde_json::to_string(&Lenient(&value, &replaced)).unwrap();
        assert_eq!((json.as_str(), replaced.get()), (r#"{"a":[null,1.5,{"b":null}],"c":"x"}"#, 2));
    }
}
