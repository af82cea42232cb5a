//! The shape of a value that was read from a machine.

use kailash_core::{Map, Text, Value};

/// Returns a reading. Its quality is `bad` if there is no `value`.
pub(crate) fn reading(name: &Text, value: Option<Value>, time: &Text) -> Value {
    let mut fields = Map::with_capacity(4);
    let quality = if value.is_some() { "good" } else { "bad" };
    fields.insert("name", name.clone());
    fields.insert("value", value.unwrap_or_default());
    fields.insert("time", time.clone());
    fields.insert("quality", quality);
    fields.into()
}
