//! Warnings about streams: what a node left for the end of its stream, and lists of items that grow large.

use kailash_core::{
    Result, Size, Value,
    node::{Context, StreamProgress},
};

/// The estimated size in bytes at which collected items are first reported.
const LARGE: u64 = 64 << 20;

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
    bytes: u64,
    next_warning: u64,
}

impl CollectedSize {
    /// No items yet, of the node with the context `cx`.
    pub(super) fn new(cx: Context) -> Self {
        Self { cx, items: 0, bytes: 0, next_warning: LARGE }
    }

    /// Counts `items`, which are collected.
    ///
    /// # Errors
    /// Kind `Limit`, code `value.memory`, if the items so far exceed the limit for the values of the run.
    pub(super) fn add(&mut self, items: &[Value]) -> Result<()> {
        let limit = self.cx.max_value_bytes();
        for item in items {
            self.items += 1;
            self.bytes = self.bytes.saturating_add(Size::of(item, limit).bytes);
            if self.bytes > limit {
                return Err(Size::exceeded("the items that are collected at the end of the stream", limit));
            }
            // For each item, so that the figures do not depend on the size of batches.
            if self.bytes > self.next_warning {
                self.warn();
            }
        }
        Ok(())
    }

    fn warn(&mut self) {
        self.next_warning = self.bytes.saturating_mul(2);
        let unit = self.cx.unit();
        let hint = "end the stream in a writer or in `Aggregate`; run a source without an end with `kailash flow run`";
        tracing::warn!(
            target: "kailash::data", %unit, hint,
            "{} items (about {} MiB) are held in memory until the stream ends", self.items, self.bytes >> 20
        );
    }
}
