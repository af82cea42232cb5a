//! `Window` by count in a stream, without a key and metrics.

use std::collections::VecDeque;

use async_trait::async_trait;
use kailash_core::{
    Reservation, Result, Value,
    node::{Context, Emit, Item, Outputs, Stage},
};

use super::{Out, WindowBuffer, WindowCount};
use crate::keyed::value_bytes;

/// A [`WindowBuffer`] whose items count in the budget.
pub(super) struct PlainWindows {
    pub(super) buffer: WindowBuffer,
    /// The memory of each buffered item.
    sizes: VecDeque<u64>,
    memory: Reservation,
}

impl PlainWindows {
    pub(super) fn new(count: WindowCount, cx: &Context) -> Self {
        let memory = cx.reservation("the open window");
        Self { buffer: WindowBuffer::new(count), sizes: VecDeque::new(), memory }
    }

    /// Takes the `restored` items, which are never refused, and then the `new` ones. Returns how many of those it took.
    pub(super) async fn add(
        &mut self,
        restored: Vec<Value>,
        new: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<usize> {
        let mut windows = Vec::new();
        for value in restored {
            let bytes = value_bytes(&value);
            windows.extend(self.push(value, bytes));
        }

        let mut taken = 0;
        for item in new {
            let bytes = value_bytes(&item.value);
            if let Err(error) = self.check_room(bytes) {
                out.leave_out(item, error).await?;
                continue;
            }

            taken += 1;
            windows.extend(self.push(item.value, bytes));
            self.buffer.check_size(windows.len(), cx)?;
        }

        if !windows.is_empty() {
            out.emit(Out::WINDOWS, Item::all(windows)).await?;
        }
        Ok(taken)
    }

    fn check_room(&self, bytes: u64) -> Result<()> {
        // An item that completes a window frees others.
        let stays = self.buffer.skip == 0 && self.buffer.buffered.len() + 1 < self.buffer.size;
        if stays { self.memory.check(bytes) } else { Ok(()) }
    }

    fn push(&mut self, value: Value, bytes: u64) -> Option<Value> {
        let window = self.buffer.push(value);

        self.sizes.push_back(bytes);
        let left = self.sizes.len() - self.buffer.buffered.len();
        let freed: u64 = self.sizes.drain(..left).sum();
        self.memory.set(self.memory.bytes() + bytes - freed);
        window
    }
}

#[async_trait]
impl Stage for PlainWindows {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.add(Vec::new(), items, cx, out).await.map(drop)
    }

    async fn finish(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        if let Some(window) = self.buffer.partial_window() {
            out.emit(Out::WINDOWS, vec![window.into()]).await?;
        }
        Ok(Outputs::default())
    }
}
