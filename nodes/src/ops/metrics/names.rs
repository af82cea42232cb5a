//! Validates metric and label names (Prometheus, "Metric names and labels").

use kailash_core::{Error, Map, Result, Value};

/// The prefix of the host's own metrics.
const RESERVED_PREFIX: &str = "kailash_";

/// Validates a metric name.
///
/// # Errors
/// Kind `Invalid`, code `metrics.name`.
pub(super) fn check_metric(name: &str) -> Result<()> {
    if name.starts_with(RESERVED_PREFIX) {
        let message = format!("`{name}` uses the prefix reserved for host metrics");
        return Err(Error::invalid("metrics.name", message).with_hint("remove the prefix `kailash_`"));
    }
    let is_valid = is_word(name.strip_prefix(':').unwrap_or(name), |c| c == ':') || name == ":";
    if is_valid && name.len() <= 200 {
        return Ok(());
    }
    let message = format!("`{name}` is not a valid metric name");
    Err(Error::invalid("metrics.name", message)
        .with_hint("use up to 200 letters, digits, `_` and `:`, not starting with a digit"))
}

/// Validates the labels in `input` and returns them sorted by name.
///
/// # Errors
/// Kind `Invalid`, code `metrics.label`.
pub(super) fn labels(input: &Map) -> Result<Vec<(String, String)>> {
    let mut labels = Vec::with_capacity(input.len());
    for (name, value) in input {
        if !is_word(name, |_| false) || name.starts_with("__") || name.len() > 200 {
            return Err(Error::invalid("metrics.label", format!("`{name}` is not a valid label name"))
                .with_hint("use up to 200 letters, digits and `_`, not starting with a digit or `__`"));
        }
        let text = match value {
            Value::Str(text) if text.len() > 1000 => {
                let message = format!("the value of label `{name}` is longer than 1000 bytes");
                return Err(Error::invalid("metrics.label", message).with_fixed_limit("shorten the value"));
            }
            Value::Str(text) => text.as_str().to_owned(),
            Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => value.to_json()?,
            Value::Null => continue,
            other => {
                let message =
                    format!("the value of label `{name}` must be text or a number, not {}", other.kind());
                return Err(Error::invalid("metrics.label", message));
            }
        };
        labels.push((name.as_str().to_owned(), text));
    }
    labels.sort();
    Ok(labels)
}

fn is_word(text: &str, is_extra: impl Fn(char) -> bool) -> bool {
    let mut chars = text.chars();
    chars.next().is_some_and(|c| c.is_ascii_alphabetic() || c == '_' || is_extra(c))
        && chars.all(|c| c.is_ascii_alphanumeric() || c == '_' || is_extra(c))
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn names_of_metrics_follow_the_rules_of_prometheus() {
        for good in ["a", "_a", "jobs_total", "job:rate5m", ":a", "A9"] {
            assert!(check_metric(good).is_ok(), "{good}");
        }
        for bad in ["", "9a", "a-b", "a b", "ä", "a.b", "kailash_runs", &"x".repeat(201)] {
            assert_eq!(check_metric(bad).unwrap_err().code(), "metrics.name", "{bad}");
        }
    }

    #[test]
    fn labels_are_sorted_strings_and_null_is_omitted() {
        let input = value!({"b": "x", "a": 1, "ok": true, "none": null});
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let expected = [pair("a", "1"), pair("b", "x"), pair("ok", "true")];
        assert_eq!(labels(input.as_map().unwrap()).unwrap(), expected);
        for bad in [value!({"9": 1}), value!({"__a": 1}), value!({"a:b": 1}), value!({"a": []})] {
            assert_eq!(labels(bad.as_map().unwrap()).unwrap_err().code(), "metrics.label");
        }
        let long = value!({"a": ("x".repeat(1001))});
        assert_eq!(labels(long.as_map().unwrap()).unwrap_err().code(), "metrics.label");
    }
}
