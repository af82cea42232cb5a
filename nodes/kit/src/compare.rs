//! Comparison operators for nodes: `==`, `>`, `contains` and others.
//!
//! Text and numbers follow the rules of [`kailash_core::comparison`]. Unordered values (`"n/a"` and `10`, or null) do
//! not match `>`, `<`, `>=` or `<=`.

use std::cmp::Ordering;

pub use kailash_core::reading::{as_number, parse_number};
use kailash_core::{Error, Result, Value, comparison::Comparison};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A comparison operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Operator {
    /// Equal.
    #[default]
    #[serde(rename = "==")]
    Eq,
    /// Not equal.
    #[serde(rename = "!=")]
    Ne,
    /// Greater than.
    #[serde(rename = ">")]
    Gt,
    /// Less than.
    #[serde(rename = "<")]
    Lt,
    /// Greater than or equal.
    #[serde(rename = ">=")]
    Ge,
    /// Less than or equal.
    #[serde(rename = "<=")]
    Le,
    /// The left text, list or map contains the right text, item or key.
    #[serde(rename = "contains")]
    Contains,
    /// The left value is in the right text, list or map.
    #[serde(rename = "in")]
    In,
    /// The left value is not in the right text, list or map.
    #[serde(rename = "not_in")]
    NotIn,
    /// The left text starts with the right one.
    #[serde(rename = "starts_with")]
    StartsWith,
    /// The left text ends with the right one.
    #[serde(rename = "ends_with")]
    EndsWith,
    /// The left value is null or missing.
    #[serde(rename = "is_null")]
    IsNull,
    /// The left value is neither null nor missing.
    #[serde(rename = "not_null")]
    NotNull,
}

const NAMES: [(&str, Operator); 13] = [
    ("==", Operator::Eq),
    ("!=", Operator::Ne),
    (">", Operator::Gt),
    ("<", Operator::Lt),
    (">=", Operator::Ge),
    ("<=", Operator::Le),
    ("contains", Operator::Contains),
    ("in", Operator::In),
    ("not_in", Operator::NotIn),
    ("starts_with", Operator::StartsWith),
    ("ends_with", Operator::EndsWith),
    ("is_null", Operator::IsNull),
    ("not_null", Operator::NotNull),
];

impl std::str::FromStr for Operator {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        NAMES.iter().find(|(candidate, _)| *candidate == name).map(|(_, operator)| *operator).ok_or_else(
            || {
                let names: Vec<&str> = NAMES.iter().map(|(name, _)| *name).collect();
                Error::invalid("compare.operator", format!("unknown operator `{name}`"))
                    .with_hint(format!("one of: {}", names.join(" ")))
            },
        )
    }
}

impl std::fmt::Display for Operator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(NAMES.iter().find(|(_, operator)| operator == self).map_or("?", |(name, _)| name))
    }
}

/// Evaluates `left op right`.
///
/// # Errors
/// Kind `Invalid`, code `compare.operand`, if the operator does not support the kind of `right`.
pub fn matches(op: Operator, left: &Value, right: &Value) -> Result<bool> {
    matches_by(Comparison::default(), op, left, right)
}

/// Like [`matches()`], with a custom `comparison` for text.
///
/// # Errors
/// See [`matches()`].
pub fn matches_by(comparison: Comparison, op: Operator, left: &Value, right: &Value) -> Result<bool> {
    let order = || comparison.order(left, right);
    Ok(match op {
        Operator::Eq => comparison.equal(left, right),
        Operator::Ne => !comparison.equal(left, right),
        Operator::Gt => order() == Some(Ordering::Greater),
        Operator::Lt => order() == Some(Ordering::Less),
        Operator::Ge => order().is_some_and(Ordering::is_ge),
        Operator::Le => order().is_some_and(Ordering::is_le),
        Operator::Contains => contains(comparison, left, right)?,
        Operator::In => is_member(comparison, op, left, right)?,
        Operator::NotIn => !is_member(comparison, op, left, right)?,
        Operator::StartsWith => !left.is_null() && text_of(left).starts_with(affix(op, right)?),
        Operator::EndsWith => !left.is_null() && text_of(left).ends_with(affix(op, right)?),
        Operator::IsNull => left.is_null(),
        Operator::NotNull => !left.is_null(),
    })
}

/// Returns whether `container` contains `part`.
fn contains(comparison: Comparison, container: &Value, part: &Value) -> Result<bool> {
    Ok(match container {
        Value::Null => false,
        Value::List(items) => items.iter().any(|item| comparison.equal(item, part)),
        Value::Array(array) => {
            (0..array.len()).filter_map(|i| array.numbers().get(i)).any(|item| comparison.equal(&item, part))
        }
        Value::Map(map) => part.as_str().is_some_and(|key| map.contains_key(key)),
        _ if part.is_null() => return Err(operand_error(Operator::Contains, "a text", part)),
        other => text_of(other).contains(text_of(part).as_ref()),
    })
}

fn is_member(comparison: Comparison, op: Operator, part: &Value, container: &Value) -> Result<bool> {
    match container {
        Value::List(_) | Value::Array(_) | Value::Map(_) => contains(comparison, container, part),
        Value::Str(text) => Ok(!part.is_null() && text.contains(text_of(part).as_ref())),
        other => Err(operand_error(op, "a list, map or text", other)),
    }
}

fn affix(op: Operator, right: &Value) -> Result<&str> {
    right.as_str().ok_or_else(|| operand_error(op, "text", right))
}

fn operand_error(op: Operator, expected: &str, actual: &Value) -> Error {
    let message = format!("`{op}` expects {expected} on its right side, not {}", actual.kind());
    Error::invalid("compare.operand", message).with_hint("change `value` or `operator`")
}

/// Returns text unchanged, and the JSON form of a number or boolean. Other kinds yield empty text.
fn text_of(value: &Value) -> std::borrow::Cow<'_, str> {
    match value {
        Value::Str(text) => text.as_str().into(),
        Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => {
            value.to_json().unwrap_or_default().into()
        }
        _ => "".into(),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn evaluate(op: &str, left: impl Into<Value>, right: impl Into<Value>) -> bool {
        matches(op.parse().unwrap(), &left.into(), &right.into()).unwrap()
    }

    #[test]
    fn numeric_text_compares_with_a_number_by_value() {
        assert!(evaluate(">=", value!("10"), value!(10)));
        assert!(evaluate("<", value!("9"), value!(10)));
        assert!(evaluate("==", value!("10.0"), value!(10)));
        assert!(evaluate("!=", value!("10"), value!(11)));
        assert!(evaluate("in", value!("2"), value!([1, 2])));
        assert!(evaluate(">", value!(" 1e3 "), value!(999.5)));
    }

    #[test]
    fn texts_are_equal_only_if_identical() {
        assert!(!evaluate("==", value!("1.0"), value!("1")));
        assert!(evaluate(">", value!("10"), value!("9")));
        assert!(evaluate("<", value!("apple"), value!("pear")));
        assert!(evaluate("<", value!("10a"), value!("9")));
    }

    #[test]
    fn large_integers_in_text_keep_all_digits() {
        assert!(evaluate("<", value!("9007199254740992"), value!(9_007_199_254_740_993_i64)));
        assert!(evaluate("==", value!("18446744073709551615"), value!(u64::MAX)));
    }

    #[test]
    fn unordered_values_match_no_ordering_operator() {
        for op in [">", "<", ">=", "<="] {
            assert!(!evaluate(op, value!("n/a"), value!(10)), "{op}");
            assert!(!evaluate(op, value!(""), value!(0)), "{op}");
            assert!(!evaluate(op, value!(null), value!(0)), "{op}");
            assert!(!evaluate(op, value!("inf"), value!(0)), "{op}");
        }
    }

    #[test]
    fn null_equals_only_null() {
        assert!(evaluate("==", value!(null), value!(null)));
        assert!(evaluate("!=", value!(null), value!(0)));
        assert!(evaluate("is_null", value!(null), value!(null)));
        assert!(evaluate("not_null", value!(0), value!(null)));
    }

    #[test]
    fn containment_operators_work_on_texts_lists_and_maps() {
        assert!(evaluate("contains", value!("Python Programming"), value!("Python")));
        assert!(evaluate("contains", value!([1, "2"]), value!(2)));
        assert!(evaluate("contains", value!({"a": 1}), value!("a")));
        assert!(evaluate("contains", value!(123), value!("23")));
        assert!(!evaluate("contains", value!(null), value!("a")));
        assert!(evaluate("not_in", value!("x"), value!(["a", "b"])));
        assert!(evaluate("starts_with", value!("abc"), value!("ab")));
        assert!(evaluate("ends_with", value!("abc"), value!("bc")));
    }

    #[test]
    fn unsupported_operand_is_an_error() {
        let error = matches(Operator::In, &value!(1), &value!(1)).unwrap_err();
        assert_eq!(error.code(), "compare.operand");
        assert!(matches(Operator::StartsWith, &value!("1"), &value!(1)).is_err());
    }

    #[test]
    fn unknown_operator_error_lists_the_valid_operators() {
        let error = "=>".parse::<Operator>().unwrap_err();
        assert_eq!(error.code(), "compare.operator");
        assert!(error.hint().unwrap().contains(">= <="));
    }

    #[test]
    fn serialized_names_match_parsed_names() {
        for (name, operator) in NAMES {
            let json = serde_json::to_value(operator).unwrap();
            assert_eq!(json, name);
            assert_eq!(operator.to_string(), name);
        }
    }
}
