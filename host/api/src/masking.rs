//! Masks the secrets in what operators read: literal ones in pipelines, and settings that are named like one.

use std::cell::Cell;

use kailash_core::{
    Value,
    json::Lenient,
    secrets::{MASK, is_sensitive_name, mask_json},
};
use kailash_host_devices::uplink::SETTINGS_PREFIX;

/// Masks the secrets in a document, as for a stored workflow.
pub(crate) fn mask_document(document: &mut Value) {
    // Lenient JSON holds every value.
    let mut json = serde_json::to_value(Lenient(document, &Cell::new(0))).unwrap_or_default();
    mask_json(&mut json);
    *document = json.into();
}

/// Masks the secrets in the value of the entry `key`.
pub(crate) fn mask_entry(key: &str, value: &mut Value) {
    if key.strip_prefix(SETTINGS_PREFIX).is_some_and(is_sensitive_name) && !value.is_null() {
        *value = MASK.into();
    } else {
        mask_document(value);
    }
}
