//! The one rule by which data is masked, whether it is shown whole or as a preview.

use super::{MASK, ends_with, is_sensitive_name, mask_text, masked};
use crate::{Map, Value};

/// What a reader gets to see of an entry of a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visibility {
    /// The value, with the secrets in it masked.
    Shown,
    /// The keys of its map.
    OnlyKeys,
    Hidden,
}

impl Visibility {
    /// Returns that of `value` under `key`, in a map of the visibility `outer`.
    pub(crate) fn of_entry(key: &str, value: &Value, outer: Self) -> Self {
        // Any header may carry a credential, whatever its name.
        let holds_headers = ends_with(key, "headers");
        match value {
            // That a credential is absent explains many failures and reveals nothing.
            Value::Null | Value::Bool(_) => Self::Shown,
            _ if outer == Self::OnlyKeys || is_sensitive_name(key) => Self::Hidden,
            Value::Map(_) if holds_headers => Self::OnlyKeys,
            _ if holds_headers => Self::Hidden,
            _ => Self::Shown,
        }
    }
}

/// Returns an item with its secrets masked as in a preview, but with nothing cut.
#[must_use]
pub fn mask_data(value: &Value) -> Value {
    mask_as(value, Visibility::Shown)
}

/// Returns whether [`mask_data`] would change `value`.
#[must_use]
pub fn has_secrets(value: &Value) -> bool {
    has_secrets_as(value, Visibility::Shown)
}

fn has_secrets_as(value: &Value, visibility: Visibility) -> bool {
    match value {
        _ if visibility == Visibility::Hidden => value.as_str() != Some(MASK),
        Value::Str(text) => masked(text) != text.as_str(),
        Value::List(items) => items.iter().any(has_secrets),
        Value::Map(map) => map.iter().any(|(key, entry)| {
            masked(key) != key.as_str() || has_secrets_as(entry, Visibility::of_entry(key, entry, visibility))
        }),
        _ => false,
    }
}

fn mask_as(value: &Value, visibility: Visibility) -> Value {
    match value {
        _ if visibility == Visibility::Hidden => MASK.into(),
        Value::Str(text) => mask_text(text).into(),
        Value::List(items) => items.iter().map(mask_data).collect(),
        Value::Map(map) => {
            let entries = map.iter().map(|(key, entry)| {
                (mask_text(key).into(), mask_as(entry, Visibility::of_entry(key, entry, visibility)))
            });
            entries.collect::<Map>().into()
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    #[test]
    fn whole_item_shows_no_more_than_its_preview() {
        let item = value!({
            "n": 1,
            "headers": {"X-Session": "s-1", "Absent": null},
            "source": "host=db password=s-2",
            "credentials": {"user": "ada", "value": "s-3"},
            "rows": [{"api_key": "s-4"}],
        });

        let whole = mask_data(&item);
        assert_eq!(whole, item.preview());
        assert!(!whole.to_json().unwrap().contains("s-"));
    }

    #[test]
    fn only_what_masking_changes_has_secrets() {
        assert!(has_secrets(&value!({"rows": [{"api_key": "s"}]})));
        assert!(has_secrets(&value!("password=s")));
        assert!(!has_secrets(&value!({"text": "*** ALARM ***", "password": "***", "celsius": (f64::NAN)})));
    }
}
