//! `PartialEq` and `PartialOrd` for values of the same kind. Numbers compare by value, regardless of their type.
//!
//! Text is never a number here. User data follows the rule of [`comparison`](super::comparison).

use std::cmp::Ordering;

use super::Value;
use crate::reading::Number;

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Bool(a), Self::Bool(b)) => a == b,
            (Self::Str(a), Self::Str(b)) => a == b,
            (Self::Bytes(a), Self::Bytes(b)) => a == b,
            (Self::Array(a), Self::Array(b)) => a == b,
            (Self::List(a), Self::List(b)) => a == b,
            (Self::Map(a), Self::Map(b)) => a == b,
            _ => compare_numbers(self, other) == Some(Ordering::Equal),
        }
    }
}

impl PartialOrd for Value {
    /// Orders two numbers, strings, booleans, byte strings, or lists of these. Returns `None` for different kinds.
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Null, Self::Null) => Some(Ordering::Equal),
            (Self::Bool(a), Self::Bool(b)) => Some(a.cmp(b)),
            (Self::Str(a), Self::Str(b)) => Some(a.cmp(b)),
            (Self::Bytes(a), Self::Bytes(b)) => Some(a.cmp(b)),
            (Self::List(a), Self::List(b)) => a.partial_cmp(b),
            _ => compare_numbers(self, other),
        }
    }
}

#[inline]
fn compare_numbers(a: &Value, b: &Value) -> Option<Ordering> {
    match (a, b) {
        (Value::Int(a), Value::Int(b)) => Some(a.cmp(b)),
        (Value::Float(a), Value::Float(b)) => a.partial_cmp(b),
        _ => Number::from_value(a)?.order(Number::from_value(b)?),
    }
}

#[cfg(test)]
mod tests {
    use crate::value;

    #[test]
    fn numbers_compare_by_value_across_types() {
        assert_eq!(value!(10), value!(10.0));
        assert!(value!(3) < value!(3.5));
        assert!(value!(u64::MAX) > value!(i64::MAX));
        assert!(value!(9_007_199_254_740_993_i64) > value!(9_007_199_254_740_992.0), "every digit counts");
    }

    #[test]
    fn different_kinds_do_not_compare() {
        assert_ne!(value!(1), value!(true));
        assert!(value!("a").partial_cmp(&value!(1)).is_none());
    }
}
