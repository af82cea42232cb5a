//! Redacts sensitive fields from audit records.

use std::sync::Arc;

use kailash_core::{Map, Value};

/// The replacement for a redacted value.
const PLACEHOLDER: &str = "[redacted]";

/// Replaces the values of the fields in `names` with a placeholder, at any depth and ignoring case.
pub(super) fn redact(value: Value, names: &[String]) -> Value {
    if names.is_empty() {
        return value;
    }
    match value {
        Value::Map(map) => {
            let redacted = map.iter().map(|(name, value)| {
                let is_secret = names.iter().any(|secret| secret.eq_ignore_ascii_case(name));
                let value = if is_secret { PLACEHOLDER.into() } else { redact(value.clone(), names) };
                (name.clone(), value)
            });
            redacted.collect::<Map>().into()
        }
        Value::List(items) => {
            Arc::unwrap_or_clone(items).into_iter().map(|item| redact(item, names)).collect()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn named_fields_are_replaced_at_any_depth() {
        let input = value!({"user": "a", "Password": "x", "inner": [{"token": {"deep": 1}}, "password"]});
        let names = ["password".to_owned(), "token".to_owned()];
        let expected =
            value!({"user": "a", "Password": PLACEHOLDER, "inner": [{"token": PLACEHOLDER}, "password"]});
        assert_eq!(redact(input.clone(), &names), expected);
        assert_eq!(redact(input.clone(), &[]), input);
    }
}
