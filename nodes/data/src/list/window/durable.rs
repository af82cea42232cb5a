//! `Window` after a durable link. Each item of the open window is a state entry, so a checkpoint writes only new items.

use std::ops::Range;

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value, from_value,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Stage, StageState},
    to_value,
};
use serde::{Deserialize, Serialize};

use super::{WindowBuffer, plain::PlainWindows};

/// The state key of the [`WindowCursor`].
const CURSOR_KEY: &str = "window";

/// Returns the state key of the item at `position` in the stream.
fn item_key(position: u64) -> String {
    format!("item/{position}")
}

/// The state that is stored in addition to the items.
#[derive(Serialize, Deserialize)]
struct WindowCursor {
    /// The stream positions of the stored items, which are the most recent ones.
    items: Range<u64>,
    skip: usize,
    seen: usize,
    index: u64,
}

/// A [`WindowBuffer`] whose items survive a restart.
pub(super) struct DurableWindow {
    windows: PlainWindows,
    state: StageState,
    /// The positions of the items in the state.
    stored: Range<u64>,
    /// Restored items. They are windowed again with the next batch, because `size` may be smaller now.
    restored: Vec<Value>,
}

impl DurableWindow {
    pub(super) fn new(windows: PlainWindows) -> Self {
        Self { windows, state: StageState::default(), stored: 0..0, restored: Vec::new() }
    }

    /// Updates the state after `count` more items.
    fn store(&mut self, count: usize) -> Result<()> {
        let WindowBuffer { buffered, skip, seen, index, .. } = &self.windows.buffer;
        let end = self.stored.end + count as u64;
        let items = end - buffered.len() as u64..end;
        for position in self.stored.start..items.start.min(self.stored.end) {
            self.state.remove(&item_key(position));
        }
        for (position, value) in items.clone().rev().zip(buffered.iter().rev()).take(count) {
            self.state.set(item_key(position), value.clone());
        }
        self.stored = items.clone();
        self.state
            .set(CURSOR_KEY, to_value(&WindowCursor { items, skip: *skip, seen: *seen, index: *index })?);
        Ok(())
    }
}

#[async_trait]
impl Stage for DurableWindow {
    async fn resume(&mut self, _: &Context) -> Result<()> {
        let Some(cursor) = self.state.get(CURSOR_KEY) else { return Ok(()) };
        let WindowCursor { items, skip, seen, index } = from_value(cursor)?;
        let values: Option<Vec<Value>> =
            items.clone().map(|position| self.state.get(&item_key(position)).cloned()).collect();
        self.restored = values.ok_or_else(|| Error::internal("an item of the stored window is missing"))?;
        self.stored = items;
        self.windows.buffer.skip = skip;
        self.windows.buffer.seen = seen;
        self.windows.buffer.index = index;
        Ok(())
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let restored = std::mem::take(&mut self.restored);
        let count = self.windows.add(restored, items, cx, out).await?;
        self.store(count)
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.process(MAIN_PORT, Vec::new(), cx, out).await?;
        self.windows.finish(cx, out).await
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{super::WindowCount, *};
    use crate::list::restarts::with_restarts;

    fn open(size: usize, step: usize) -> Box<dyn Stage> {
        let cx = kailash_nodes_kit::testing::flow_context();
        Box::new(DurableWindow::new(PlainWindows::new(WindowCount { size, step, partial: true }, &cx)))
    }

    fn numbers(count: i64) -> Vec<Value> {
        (0..count).map(Value::from).collect()
    }

    #[test]
    fn checkpoint_writes_only_new_items() {
        let recording = with_restarts(|_| open(1000, 1000), &numbers(500), 5).unwrap();
        assert_eq!(recording.entries_written, 500 + 100);
    }

    #[test]
    fn stored_items_are_windowed_with_the_new_size() {
        let recording =
            with_restarts(|batch| if batch == 0 { open(9, 9) } else { open(2, 2) }, &numbers(5), 5).unwrap();
        let windows: Vec<_> =
            recording.items.iter().map(|window| window.get("items").unwrap().to_json().unwrap()).collect();
        assert_eq!(windows, ["[0,1]", "[2,3]", "[4]"]);
    }

    proptest! {
        #[test]
        fn restarts_do_not_change_windows(count in 0_i64..60, size in 1_usize..8, step in 1_usize..10, batch in 1_usize..9) {
            let mut buffer = WindowBuffer::new(WindowCount { size, step, partial: true });
            let mut expected: Vec<_> = numbers(count).into_iter().filter_map(|item| buffer.push(item)).collect();
            expected.extend(buffer.partial_window());
            prop_assert_eq!(with_restarts(|_| open(size, step), &numbers(count), batch).unwrap().items, expected);
        }
    }
}
