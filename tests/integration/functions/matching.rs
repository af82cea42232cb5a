//! The rules by which a result is compared with what a case expects.

use serde_json::{Value, json};

const TOLERANCE: f64 = 1e-6;

pub(crate) fn matches(expected: &Value, actual: &Value) -> bool {
    compare(expected, actual, false)
}

fn compare(expected: &Value, actual: &Value, is_exact: bool) -> bool {
    match (expected, actual) {
        (Value::Object(rules), _) if rules.keys().any(|key| key.starts_with('$')) => {
            rules.iter().all(|(rule, argument)| satisfies(rule, argument, actual))
        }
        (Value::Object(expected), Value::Object(actual)) => {
            (!is_exact || expected.len() == actual.len())
                && expected
                    .iter()
                    .all(|(key, value)| actual.get(key).is_some_and(|own| compare(value, own, is_exact)))
        }
        (Value::Array(expected), Value::Array(actual)) => {
            expected.len() == actual.len()
                && expected.iter().zip(actual).all(|(expected, actual)| compare(expected, actual, is_exact))
        }
        (Value::Number(expected), Value::Number(actual)) => {
            (expected.as_f64().unwrap() - actual.as_f64().unwrap()).abs() <= TOLERANCE
        }
        _ => expected == actual,
    }
}

fn satisfies(rule: &str, argument: &Value, actual: &Value) -> bool {
    match rule {
        "$any" => argument.as_array().unwrap().iter().any(|expected| matches(expected, actual)),
        "$not" => !matches(argument, actual),
        "$exactly" => compare(argument, actual, true),
        "$at_least" => actual.as_f64().is_some_and(|actual| actual >= argument.as_f64().unwrap()),
        "$at_most" => actual.as_f64().is_some_and(|actual| actual <= argument.as_f64().unwrap()),
        "$contains" => contains(actual, argument),
        "$length" => {
            let length = actual.as_array().map(Vec::len).or(actual.as_str().map(|text| text.chars().count()));
            json!(length) == *argument
        }
        _ => panic!("unknown rule {rule}"),
    }
}

fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (_, Value::Array(parts)) => parts.iter().all(|part| contains(whole, part)),
        (Value::String(whole), Value::String(part)) => whole.contains(part.as_str()),
        (Value::Array(items), _) => items.iter().any(|item| matches(part, item)),
        _ => false,
    }
}

#[test]
fn each_rule_accepts_and_rejects() {
    for (expected, good, bad) in [
        (json!({"a": null}), json!({"a": null, "b": 1}), json!({"b": 1})),
        (json!([1, 2]), json!([1.000_000_1, 2]), json!([1, 2, 3])),
        (json!(1), json!(1.0), json!(1.001)),
        (json!({"$any": [1, 2]}), json!(2), json!(3)),
        (json!({"$not": 1}), json!(null), json!(1)),
        (json!({"$exactly": {"a": {}}}), json!({"a": {}}), json!({"a": {"b": 1}})),
        (json!({"$at_least": 2}), json!(2), json!(1)),
        (json!({"$at_most": 2}), json!(2), json!(null)),
        (json!({"$contains": ["a", "b"]}), json!(["b", "c", "a"]), json!(["ab"])),
        (json!({"$contains": "b"}), json!("abc"), json!("ac")),
        (json!({"$length": 2}), json!("ab"), json!([1])),
    ] {
        assert!(matches(&expected, &good), "{expected} rejects {good}");
        assert!(!matches(&expected, &bad), "{expected} accepts {bad}");
    }
}
