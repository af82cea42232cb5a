//! Stream warnings: those that a node defers to the end of its stream, and those about large collected lists.

use kailash_core::{
    Result, Size, Value,
    node::{Context, StreamProgress},
};

/// The estimated size in bytes at which collected items are first reported.
const FIRST_WARNING_BYTES: u64 = 64 << 20;

/// Reports the warning that a node deferred to the end of its stream.
pub(crate) fn report_deferred_warning(cx: &Context) {
    if let Some(warning) = cx.stream().and_then(StreamProgress::take_warning) {
        cx.warn(warning.code(), 1, || warning.clone());
    }
}

/// Tracks the memory of a node's collected items. Warns at [`FIRST_WARNING_BYTES`] and whenever the size has doubled.
pub(super) struct CollectedSize {
    cx: Context,
    items: usize,
    bytes: u64,
    next_warning: u64,
}

impl CollectedSize {
    /// Creates an empty counter for the node with the context `cx`.
    pub(super) fn new(cx: Context) -> Self {
        Self { cx, items: 0, bytes: 0, next_warning: FIRST_WARNING_BYTES }
    }

    /// Adds the size of newly collected `items`.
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
            // Checked per item, so that the reported numbers do not depend on the batch size.
            if self.bytes > self.next_warning {
                self.warn();
            }
        }
        Ok(())
    }

    fn warn(&mut self) {
        self.next_warning = self.bytes.saturating_mul(2);
        let unit = self.cx.unit();
        let hint =
            "end the stream in a writer or in `Aggregate`; run an unbounded source with `kailash flow run`";
        tracing::warn!(
            target: "kailash::data", %unit, hint,
            "{} items (about {} MiB) are held in memory until the stream ends", self.items, self.bytes >> 20
        );
    }
}
