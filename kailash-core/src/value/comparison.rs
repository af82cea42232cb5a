//! The comparison rule for text and numbers, which every node, expression and threshold follows.
//!
//! Files and databases often deliver numbers as text. Such text counts as a number when it is combined with one, and is
//! never rewritten.
//!
//! | | |
//! |---|---|
//! | numeric text | digits with an optional sign, point and exponent, and optional surrounding whitespace |
//! | a number and text | compare by value: `"21.5" > 20`, `"10.0" == 10`; non-numeric text is unequal to and unordered with any number |
//! | two strings | are equal if they are identical; `<` and `>` compare by value if both are numeric, otherwise by code points |
//! | sorting | booleans, numbers and numeric text by value, other text by code points, bytes, lists, maps, null |
//! | arithmetic | accepts numbers and numeric text, and fails for anything else |
//!
//! Integers compare exactly, regardless of their number of digits. So do a double and an integer.

use std::cmp::Ordering;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Value, number::Number};
use crate::{Error, Result};

#[doc(hidden)]
pub use crate::deprecated::comparison::*;

/// How text is compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Comparison {
    /// Numeric text compares by value with numbers and with other numeric text.
    #[default]
    Number,
    /// Text compares only with text, by code points, as in Python.
    Text,
}

impl Comparison {
    /// Whether `a` and `b` are equal.
    #[must_use]
    pub fn equal(self, a: &Value, b: &Value) -> bool {
        match (a, b) {
            (Value::Str(a), Value::Str(b)) => a == b,
            (Value::Str(text), number) | (number, Value::Str(text)) => {
                self == Self::Number
                    && Number::from_value(number).is_some_and(|number| {
                        Number::parse(text).and_then(|parsed| parsed.order(number)) == Some(Ordering::Equal)
                    })
            }
            _ => a == b,
        }
    }

    /// Returns the order of `a` and `b`, or `None` if they are not comparable, such as `"n/a"` and 10, or null and
    /// anything.
    #[must_use]
    pub fn order(self, a: &Value, b: &Value) -> Option<Ordering> {
        if a.is_null() || b.is_null() {
            return None;
        }
        match (a, b) {
            (Value::Str(a), Value::Str(b)) if self == Self::Number => Some(text_order(a, b)),
            (Value::List(a), Value::List(b)) => self.list_order(a, b),
            _ => match (self.number(a), self.number(b)) {
                (Some(a), Some(b)) => a.order(b),
                (None, None) => a.partial_cmp(b),
                _ => None,
            },
        }
    }

    fn list_order(self, a: &[Value], b: &[Value]) -> Option<Ordering> {
        for (a, b) in a.iter().zip(b) {
            match self.order(a, b) {
                Some(Ordering::Equal) => {}
                None if a.is_null() && b.is_null() => {}
                order => return order,
            }
        }
        Some(a.len().cmp(&b.len()))
    }

    fn number(self, value: &Value) -> Option<Number> {
        match self {
            Self::Number => Number::coerce(value),
            Self::Text => Number::from_value(value),
        }
    }
}

/// Orders two strings by value if both are numeric, otherwise by code points, so that `"2022-03-01" < "2024"`.
///
/// This order is not transitive, so sorting cannot use it: `"10" < "1a" < "9"`, but `"9" < "10"`.
pub(crate) fn text_order(a: &str, b: &str) -> Ordering {
    match (Number::parse(a), Number::parse(b)) {
        (Some(a), Some(b)) => a.total_order(b),
        _ => a.cmp(b),
    }
}

/// A sort key for a value. The order is total for all values.
///
/// `booleans < numbers < text < bytes < lists < maps and arrays < null`. It agrees with [`Comparison::order`] wherever
/// that is defined, except that all numeric text precedes non-numeric text.
#[derive(Clone, Debug)]
pub struct SortKey<'a> {
    comparison: Comparison,
    rank: u8,
    number: Option<Number>,
    value: &'a Value,
}

impl<'a> SortKey<'a> {
    /// The key of `value`.
    #[must_use]
    pub fn new(comparison: Comparison, value: &'a Value) -> Self {
        let number = comparison.number(value);
        let rank = match value {
            Value::Bool(_) => 0,
            _ if number.is_some() => 1,
            Value::Int(_) | Value::UInt(_) | Value::Float(_) => 1,
            Value::Str(_) => 2,
            Value::Bytes(_) => 3,
            Value::List(_) => 4,
            Value::Map(_) | Value::Array(_) => 5,
            Value::Null => 6,
        };
        Self { comparison, rank, number, value }
    }
}

impl Ord for SortKey<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let same_rank_order = || match (self.number, other.number, self.value, other.value) {
            (Some(a), Some(b), ..) => a.total_order(b),
            (_, _, Value::List(a), Value::List(b)) => {
                let key = |value| SortKey::new(self.comparison, value);
                let orders = a.iter().zip(b.iter()).map(|(a, b)| key(a).cmp(&key(b)));
                orders.into_iter().find(|order| order.is_ne()).unwrap_or_else(|| a.len().cmp(&b.len()))
            }
            (_, _, a, b) => a.partial_cmp(b).unwrap_or(Ordering::Equal),
        };
        self.rank.cmp(&other.rank).then_with(same_rank_order)
    }
}

impl PartialOrd for SortKey<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SortKey<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for SortKey<'_> {}

/// Returns `value` as a number, parsing it if it is text. Integers beyond 64 bits become doubles.
#[must_use]
pub fn as_number(value: &Value) -> Option<Value> {
    match value {
        Value::Str(text) => parse_number(text),
        Value::Int(_) | Value::UInt(_) | Value::Float(_) => Some(value.clone()),
        _ => None,
    }
}

/// Parses `text` as a number, as [`as_number`] does.
#[must_use]
pub fn parse_number(text: &str) -> Option<Value> {
    Number::parse(text).map(Number::into_value)
}

/// Parses `text` as a number if that loses no character. Returns `None` for zip codes, phone numbers, codes such as
/// `1E5`, and ids with more digits than a number can hold.
#[must_use]
pub fn plain_number(text: &str) -> Option<Value> {
    /// The significant decimal digits that every double preserves.
    const MAX_DIGITS: usize = 15;
    let digits = text.strip_prefix('-').unwrap_or(text);
    let leading_zero = digits.len() > 1 && digits.starts_with('0') && !digits.starts_with("0.");
    let simple = digits.starts_with(|c: char| c.is_ascii_digit())
        && digits.ends_with(|c: char| c.is_ascii_digit())
        && digits.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    if leading_zero || !simple {
        return None;
    }
    match Number::parse(text)?.into_value() {
        Value::Float(_) if digits.len() > MAX_DIGITS + 1 || !digits.contains('.') => None,
        number => Some(number),
    }
}

/// Returns the key by which rows with this value are looked up. Numbers use their shortest text, so `7`, `7.0` and
/// `"7"` are the same key, and `"007"` is a different one.
///
/// # Errors
/// Kind `Invalid` for a value that JSON cannot represent.
pub fn key_text(value: &Value) -> Result<String> {
    match value {
        // Quotes distinguish the text `null` from null.
        Value::Str(text) if plain_number(text).is_none() => Value::Str(text.clone()).to_json(),
        Value::Str(text) => Ok(text.to_string()),
        _ => value.as_i64().map_or_else(|| value.to_json(), |n| Ok(n.to_string())),
    }
}

/// Returns the error for a non-numeric operand, with the value in its message.
#[must_use]
pub fn not_a_number(code: &'static str, value: &Value) -> Error {
    Error::invalid(code, format!("{} is not a number", display_value(value)))
}

/// Formats a value for a message: text and numbers verbatim, truncated after 40 characters, and other values by their
/// kind.
#[must_use]
pub fn display_value(value: &Value) -> String {
    const MAX_CHARS: usize = 40;
    let text = match value {
        Value::Null => return "null".to_owned(),
        Value::Str(text) => text.to_string(),
        Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => {
            value.to_json().unwrap_or_else(|_| "nan".to_owned())
        }
        other => return format!("a value of kind {}", other.kind()),
    };
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("`{}…`", &text[..end]),
        None => format!("`{text}`"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::value;

    const NUMBER: Comparison = Comparison::Number;

    #[test]
    fn numeric_text_compares_with_numbers_by_value() {
        assert!(NUMBER.equal(&value!("10.0"), &value!(10)));
        assert_eq!(NUMBER.order(&value!("21.5"), &value!(20)), Some(Ordering::Greater));
        assert_eq!(NUMBER.order(&value!("100"), &value!("20")), Some(Ordering::Greater));
        assert!(
            !NUMBER.equal(&value!("1.0"), &value!("1")),
            "two strings are equal only if they are identical"
        );
        assert_eq!(NUMBER.order(&value!("2022-03-01"), &value!("2024")), Some(Ordering::Less));
        assert_eq!(NUMBER.order(&value!("2024"), &value!("2022-03-01")), Some(Ordering::Greater));
        assert_eq!(NUMBER.order(&value!("n/a"), &value!(10)), None);
        assert_eq!(NUMBER.order(&value!(null), &value!(10)), None);
        assert_eq!(NUMBER.order(&value!(true), &value!(10)), None);
    }

    #[test]
    fn text_comparison_does_not_parse_numbers() {
        let text = Comparison::Text;
        assert!(!text.equal(&value!("10"), &value!(10)));
        assert_eq!(text.order(&value!("100"), &value!("20")), Some(Ordering::Less));
        assert_eq!(text.order(&value!("100"), &value!(20)), None);
        assert_eq!(text.order(&value!(100), &value!(20.5)), Some(Ordering::Greater));
    }

    #[test]
    fn long_ids_keep_every_digit() {
        let a = value!("1234567890123456789012");
        let b = value!("1234567890123456789013");
        assert_eq!(NUMBER.order(&a, &b), Some(Ordering::Less));
        assert!(NUMBER.equal(&value!("18446744073709551615"), &value!(u64::MAX)));
        assert!(!NUMBER.equal(&value!("9007199254740993"), &value!(9_007_199_254_740_992.0)));
    }

    #[test]
    fn sorting_orders_values_by_kind() {
        let mut values = [
            value!(null),
            value!({}),
            value!([]),
            value!("a"),
            value!("2"),
            value!("10"),
            value!(""),
            value!(1.5),
            value!(true),
        ];
        values.sort_by(|a, b| SortKey::new(NUMBER, a).cmp(&SortKey::new(NUMBER, b)));
        assert_eq!(Value::list(values.to_vec()), value!([true, 1.5, "2", "10", "", "a", [], {}, null]));
    }

    #[test]
    fn plain_number_accepts_only_lossless_text() {
        for (text, number) in
            [("7", value!(7)), ("-10.50", value!(-10.5)), ("0", value!(0)), ("0.25", value!(0.25))]
        {
            assert_eq!(plain_number(text), Some(number), "{text}");
        }
        for text in [
            "01067",
            "+4179",
            "1E5",
            "1234567890123456789012",
            "0.1234567890123456789",
            " 7",
            ".5",
            "5.",
            "-",
            "",
            "n/a",
        ] {
            assert_eq!(plain_number(text), None, "{text}");
        }
    }

    #[test]
    fn keys_are_equal_across_numbers_and_their_plain_text() {
        let key = |value: Value| key_text(&value).unwrap();
        assert_eq!(key(value!(7)), key(value!("7")));
        assert_eq!(key(value!(7.0)), key(value!("7")));
        assert_ne!(key(value!(7)), key(value!("007")));
        assert_ne!(key(value!(null)), key(value!("null")));
    }

    fn any_value() -> impl Strategy<Value = Value> {
        let number = prop_oneof![
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            (-20_i64..20).prop_map(|n| Value::from(n as f64 / 2.0)),
            (-2_i64..3).prop_map(|n| Value::from((1_i64 << 53) + n)),
            Just(value!(9_007_199_254_740_992.0)),
            Just(value!(f64::NAN)),
        ];
        let text = prop_oneof![
            "[a-c]{0,2}",
            "-?[0-9]{1,3}(\\.[0-9]{1,2})?",
            "[0-9]{1,2}[ae-][0-9]?",
            "[0-9]{17,40}"
        ];
        let leaf = prop_oneof![
            4 => number,
            4 => text.prop_map(Value::from),
            1 => any::<bool>().prop_map(Value::from),
            1 => Just(Value::Null),
        ];
        leaf.prop_recursive(2, 8, 3, |inner| prop::collection::vec(inner, 0..3).prop_map(Value::list))
    }

    /// Whether exactly one of two compared strings, possibly inside lists, is numeric. Sorting puts that one first.
    fn only_one_is_numeric(a: &Value, b: &Value) -> bool {
        match (a, b) {
            (Value::Str(a), Value::Str(b)) => Number::parse(a).is_some() != Number::parse(b).is_some(),
            (Value::List(a), Value::List(b)) => {
                a.iter().zip(b.iter()).any(|(a, b)| only_one_is_numeric(a, b))
            }
            _ => false,
        }
    }

    fn comparison() -> impl Strategy<Value = Comparison> {
        prop_oneof![Just(Comparison::Number), Just(Comparison::Text)]
    }

    proptest! {
        #[test]
        fn sorting_is_a_total_order(by in comparison(), a in any_value(), b in any_value(), c in any_value()) {
            let key = |value| SortKey::new(by, value);
            prop_assert_eq!(key(&a).cmp(&key(&b)), key(&b).cmp(&key(&a)).reverse());
            prop_assert_eq!(key(&a).cmp(&key(&a)), Ordering::Equal);
            if key(&a) <= key(&b) && key(&b) <= key(&c) {
                prop_assert!(key(&a) <= key(&c));
            }
        }

        #[test]
        fn sorting_agrees_with_comparison(by in comparison(), a in any_value(), b in any_value()) {
            let numbers_first = by == Comparison::Number && only_one_is_numeric(&a, &b);
            if let Some(order) = by.order(&a, &b).filter(|_| !numbers_first) {
                prop_assert_eq!(order, SortKey::new(by, &a).cmp(&SortKey::new(by, &b)));
            }
            if by.equal(&a, &b) && !a.is_null() && a.as_list().is_none() {
                prop_assert_eq!(by.order(&a, &b), Some(Ordering::Equal));
            }
        }

        #[test]
        fn a_number_equals_its_text(n in any::<i64>(), x in -1e15_f64..1e15) {
            prop_assert!(NUMBER.equal(&value!(n), &Value::from(n.to_string())));
            prop_assert!(NUMBER.equal(&value!(x), &Value::from(x.to_string())));
        }

        #[test]
        fn plain_numbers_lose_no_digit(text in "-?[0-9]{1,20}(\\.[0-9]{0,17})?(E[0-9])?") {
            if let Some(number) = plain_number(&text) {
                let printed = number.to_json().unwrap();
                let normalize = |text: &str| match text.split_once('.') {
                    Some(_) => text.trim_end_matches('0').trim_end_matches('.').replace("-0", "0"),
                    None => text.replace("-0", "0"),
                };
                prop_assert_eq!(normalize(&printed), normalize(&text));
            }
        }
    }
}
