//! `Window` by count in a stream, without a key and metrics.

use async_trait::async_trait;
use kailash_core::{
    Reservation, Result, Value,
    node::{Context, Emit, Item, Outputs, Stage},
};

use super::{Out, WindowBuffer, WindowCount};

/// A [`WindowBuffer`] whose items count in the budget.
pub(super) struct PlainWindows {
    pub(super) buffer: WindowBuffer,
    memory: Reservation,
}

impl PlainWindows {
    pub(super) fn new(count: WindowCount, cx: &Context) -> Self {
        let memory = cx.reservation("the open window");
        Self { buffer: WindowBuffer::new(count), memory }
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
            windows.extend(self.push(value));
        }

        let mut taken = 0;
        for item in new {
            if let Err(error) = self.memory.check(self.buffer.growth_with(&item.value)) {
                out.leave_out(item, error).await?;
                continue;
            }

            taken += 1;
            windows.extend(self.push(item.value));
            self.buffer.check_size(windows.len(), cx)?;
        }

        if !windows.is_empty() {
            out.emit(Out::WINDOWS, Item::all(windows)).await?;
        }
        Ok(taken)
    }

    fn push(&mut self, value: Value) -> Option<Value> {
        let window = self.buffer.push(value);
        self.memory.set(self.buffer.bytes);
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
