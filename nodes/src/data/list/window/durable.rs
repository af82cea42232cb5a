//! `Window` behind a durable link: each item of the open window is an entry of the state, so a checkpoint writes only new items.

use std::ops::Range;

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value, from_value,
    node::{Context, Emit, Item, Outputs, Stage, StageState},
    to_value,
};
use serde::{Deserialize, Serialize};

use super::Cutter;

/// The key of the [`Cursor`].
const CURSOR: &str = "window";

/// The key of the item at `position` in the stream.
fn item_key(position: u64) -> String {
    format!("item/{position}")
}

/// What is stored beside the items.
#[derive(Serialize, Deserialize)]
struct Cursor {
    /// The positions of the stored items, which are the last ones of the stream.
    items: Range<u64>,
    skip: usize,
    seen: usize,
    index: u64,
}

/// A [`Cutter`] whose items survive the process.
pub(super) struct DurableWindow {
    cutter: Cutter,
    state: StageState,
    /// The positions of the items in the state.
    stored: Range<u64>,
    /// Restored items. They are cut again with the next batch, because `size` may be smaller now.
    restored: Vec<Item>,
}

impl DurableWindow {
    pub(super) fn new(cutter: Cutter) -> Self {
        Self { cutter, state: StageState::default(), stored: 0..0, restored: Vec::new() }
    }

    /// Updates the state after `count` more items.
    fn store(&mut self, count: usize) -> Result<()> {
        let Cutter { held, skip, seen, index, .. } = &self.cutter;
        let end = self.stored.end + count as u64;
        let items = end - held.len() as u64..end;
        for position in self.stored.start..items.start.min(self.stored.end) {
            self.state.remove(&item_key(position));
        }
        for (position, value) in items.clone().rev().zip(held.iter().rev()).take(count) {
            self.state.set(item_key(position), value.clone());
        }
        self.stored = items.clone();
        self.state.set(CURSOR, to_value(&Cursor { items, skip: *skip, seen: *seen, index: *index })?);
        Ok(())
    }
}

#[async_trait]
impl Stage for DurableWindow {
    async fn resume(&mut self, _: &Context) -> Result<()> {
        let Some(cursor) = self.state.get(CURSOR) else { return Ok(()) };
        let Cursor { items, skip, seen, index } = from_value(cursor)?;
        let values: Option<Vec<Value>> =
            items.clone().map(|at| self.state.get(&item_key(at)).cloned()).collect();
        self.restored =
            Item::all(values.ok_or_else(|| Error::internal("an item of the stored window is missing"))?);
        (self.stored, self.cutter.skip, self.cutter.seen, self.cutter.index) = (items, skip, seen, index);
        Ok(())
    }

    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        let (count, mut all) = (items.len(), std::mem::take(&mut self.restored));
        all.extend(items);
        self.cutter.process(port, all, cx, out).await?;
        self.store(count)
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.process(0, Vec::new(), cx, out).await?;
        self.cutter.finish(cx, out).await
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{super::Window, *};
    use crate::data::list::restarts::with_restarts;

    fn open(size: usize, step: usize) -> Box<dyn Stage> {
        Box::new(DurableWindow::new(Cutter::new(Window { size, step: Some(step), partial: true })))
    }

    fn numbers(count: i64) -> Vec<Value> {
        (0..count).map(Value::from).collect()
    }

    #[test]
    fn a_checkpoint_writes_only_the_items_that_it_adds() {
        let done = with_restarts(|_| open(1000, 1000), &numbers(500), 5).unwrap();
        assert_eq!(done.entries_written, 500 + 100);
    }

    #[test]
    fn stored_items_are_cut_by_a_size_that_has_changed() {
        let done =
            with_restarts(|batch| if batch == 0 { open(9, 9) } else { open(2, 2) }, &numbers(5), 5).unwrap();
        let windows: Vec<_> =
            done.items.iter().map(|window| window.get("items").unwrap().to_json().unwrap()).collect();
        assert_eq!(windows, ["[0,1]", "[2,3]", "[4]"]);
    }

    proptest! {
        #[test]
        fn restarts_change_no_window(count in 0_i64..60, size in 1_usize..8, step in 1_usize..10, batch in 1_usize..9) {
            let mut cutter = Cutter::new(Window { size, step: Some(step), partial: true });
            let mut expected: Vec<_> = numbers(count).into_iter().filter_map(|item| cutter.push(item)).collect();
            expected.extend(cutter.rest());
            prop_assert_eq!(with_restarts(|_| open(size, step), &numbers(count), batch).unwrap().items, expected);
        }
    }
}
