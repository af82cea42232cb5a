//! `Window` by count with a key or with metrics, such as the mean of each sensor's last ten values.

use std::{collections::VecDeque, sync::Arc};

use kailash_core::{Map, Result, Value, value};
use kailash_nodes_kit::field::Field;

use super::Out;
use super::{WindowBuffer, WindowCount, metrics::WindowMetrics};
use crate::keyed::{self, Emitted, Event, Key, KeyReader, KeyedLogic};

#[derive(Clone)]
pub(super) struct CountWindows {
    pub(super) count: WindowCount,
    pub(super) key: KeyReader,
    /// Without metrics, a window has its items.
    pub(super) metrics: Option<Arc<WindowMetrics>>,
}

impl CountWindows {
    /// Emits a `window` of `index` and `items` with its key and its metrics.
    fn emit(&self, window: Value, key: &Key, out: &mut Emitted) {
        let mut fields: Map = self.key.fields(key).collect();
        fields.extend(window.into_map().unwrap_or_default());
        if let Some(metrics) = &self.metrics {
            let items = fields.remove("items").and_then(|items| items.into_list().ok()).unwrap_or_default();
            let mut accumulators = metrics.empty();
            // Each item was checked when it arrived, unless the metrics have changed since.
            let added = (0..).zip(&items).filter_map(|(position, item)| {
                metrics.add(&mut accumulators, &metrics.read(item).ok()?, position).ok()
            });
            added.for_each(drop);
            fields.extend(metrics.results(accumulators));
        }
        out.push(Out::WINDOWS, fields);
    }
}

impl KeyedLogic for CountWindows {
    type State = WindowBuffer;

    fn settings(&self) -> Value {
        "count".into()
    }

    fn needs_time(&self) -> bool {
        false
    }

    fn fields(&self) -> Vec<Field> {
        self.metrics.iter().flat_map(|metrics| metrics.fields()).collect()
    }

    fn state_bytes(&self, buffer: &WindowBuffer) -> u64 {
        buffer.bytes
    }

    fn on_item(&self, slot: &mut Option<WindowBuffer>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        self.metrics.iter().try_for_each(|metrics| metrics.read(&event.item.value).map(drop))?;

        out.check_room(
            slot.as_ref().unwrap_or(&WindowBuffer::new(self.count)).growth_with(&event.item.value),
        )?;
        let buffer = slot.get_or_insert_with(|| WindowBuffer::new(self.count));

        // The buffer is this full only after a new version of the flow has made `size` smaller.
        let surplus = if buffer.buffered.len() >= buffer.size {
            buffer.bytes = 0;
            std::mem::take(&mut buffer.buffered)
        } else {
            VecDeque::new()
        };
        for item in surplus.into_iter().chain([event.item.value.clone()]) {
            if let Some(window) = buffer.push(item) {
                self.emit(window, event.key, out);
            }
        }
        Ok(())
    }

    fn describe(&self, buffer: &WindowBuffer, _: &Emitted) -> Value {
        value!({"index": (buffer.index), "count": (buffer.buffered.len()), "last": (buffer.buffered.back().cloned())})
    }

    fn on_end(&self, mut buffer: WindowBuffer, key: &Key, out: &mut Emitted) {
        buffer.partial_window().into_iter().for_each(|window| self.emit(window, key, out));
    }

    /// The items that have been in no window yet join the next one.
    fn merge(&self, newer: &mut WindowBuffer, older: WindowBuffer) -> bool {
        for item in older.buffered.into_iter().skip(older.seen) {
            newer.keep(item);
        }
        true
    }

    fn encode(&self, buffer: &WindowBuffer) -> Result<Value> {
        keyed::encode(&(&buffer.buffered, buffer.skip, buffer.seen, buffer.index))
    }

    fn decode(&self, stored: &Value) -> Option<WindowBuffer> {
        let (buffered, skip, seen, index): (VecDeque<Value>, _, _, _) = keyed::decode(stored)?;
        let bytes = buffered.iter().map(keyed::value_bytes).sum();
        Some(WindowBuffer { buffered, bytes, skip, seen, index, ..WindowBuffer::new(self.count) })
    }
}
