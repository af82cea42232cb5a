//! The idempotency key that an item takes along when a change moves it to a backlog.

use std::sync::Arc;

use kailash_core::{Text, Value, node::Item};

/// The metadata entry in which an item of a backlog has its idempotency key.
pub(in crate::flow) const CARRIED_KEY: &str = "\0idempotency key";

/// Removes the idempotency key that an item of a backlog may carry.
pub(in crate::flow) fn take_carried_key(item: &mut Item) -> Option<Text> {
    let meta = item.meta.as_mut().filter(|meta| meta.get(CARRIED_KEY).is_some())?;
    let key = Arc::make_mut(meta).remove(CARRIED_KEY);
    item.meta.take_if(|meta| meta.is_empty());
    key.as_ref().and_then(Value::as_str).map(Text::from)
}
