//! Warnings about streams: what a node left for the end of its stream, and lists of items that grow large.

use kailash_core::{
    Text, Value,
    node::{Context, Item, StreamProgress},
};

/// The estimated size in bytes at which collected items are first reported.
const LARGE: usize = 64 << 20;

/// How many levels of an item, and how many entries of a map, count for its size. Both bound the cost of an estimate.
const LEVELS: u8 = 4;
const ENTRIES: usize = 64;

/// Logs the warning that a node left for the end of its stream.
pub(crate) fn report_end(cx: &Context) {
    if let Some(warning) = cx.stream().and_then(StreamProgress::take_warning) {
        let (unit, hint) = (cx.unit(), warning.hint().unwrap_or_default());
        tracing::warn!(target: "kailash::data", %unit, hint, "{}", warning.message());
    }
}

/// The memory that the collected items of a node take. It is reported at [`LARGE`] and whenever it has doubled.
pub(super) struct CollectedSize {
    cx: Context,
    items: usize,
    bytes: usize,
    next_warning: usize,
}

impl CollectedSize {
    /// No items yet, of the node with the context `cx`.
    pub(super) fn new(cx: Context) -> Self {
        Self { cx, items: 0, bytes: 0, next_warning: LARGE }
    }

    /// Counts `items`, which are collected.
    pub(super) fn add(&mut self, items: &[Item]) {
        self.items += items.len();
        self.bytes =
            items.iter().map(|item| size(&item.value, LEVELS)).fold(self.bytes, usize::saturating_add);
        if self.bytes <= self.next_warning {
            return;
        }
        self.next_warning = self.bytes.saturating_mul(2);
        let unit = self.cx.unit();
        let hint = "end the stream in a writer or in `Aggregate`; run a source without an end with `kailash flow run`";
        tracing::warn!(
            target: "kailash::data", %unit, hint,
            "{} items (about {} MiB) are held in memory until the stream ends", self.items, self.bytes >> 20
        );
    }
}

/// An estimate of the bytes that `value` takes. The first item of a list stands for all.
fn size(value: &Value, levels: u8) -> usize {
    let held = match value {
        Value::Str(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(array) => array.len().saturating_mul(size_of::<f32>()),
        Value::List(items) if levels > 0 => {
            items.first().map_or(0, |first| size(first, levels - 1).saturating_mul(items.len()))
        }
        Value::Map(map) if levels > 0 => {
            let keys = map.len().saturating_mul(size_of::<Text>());
            map.values().take(ENTRIES).map(|value| size(value, levels - 1)).fold(keys, usize::saturating_add)
        }
        _ => 0,
    };
    held.saturating_add(size_of::<Value>())
}
