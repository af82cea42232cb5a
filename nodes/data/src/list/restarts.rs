//! Test helper that restores a stage from its state before every batch, as after a crash.

use std::collections::HashMap;

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Text, Value,
    node::{Emit, Item, Outputs, Stage},
};
use kailash_nodes_kit::testing;

/// The results of a stage over all batches.
#[derive(Debug, Default)]
pub(super) struct StageRecording {
    pub(super) items: Vec<Value>,
    pub(super) errors: Vec<Error>,
    pub(super) outputs: Outputs,
    /// The number of state entries that were set or removed before the stage finished.
    pub(super) entries_written: usize,
}

#[async_trait]
impl Emit for StageRecording {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.items.extend(Item::values(items));
        Ok(())
    }

    async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
        self.errors.push(error);
        Ok(())
    }
}

/// Processes `values` in chunks of `batch`. `open` creates a new stage for each chunk index, and a last one that
/// finishes.
pub(super) fn with_restarts(
    open: impl Fn(usize) -> Box<dyn Stage>,
    values: &[Value],
    batch: usize,
) -> Result<StageRecording> {
    let cx = testing::context(1);
    let mut recording = StageRecording::default();
    let mut stored = HashMap::<Text, Value>::new();
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        for (index, values) in values.chunks(batch).map(Some).chain([None]).enumerate() {
            let mut stage = open(index);
            *stage.state().unwrap() = stored.clone().into_iter().collect();
            stage.resume(&cx).await?;
            let Some(values) = values else {
                recording.outputs = stage.finish(&cx, &mut recording).await?;
                break;
            };
            stage.process(0, Item::all(values.to_vec()), &cx, &mut recording).await?;
            for (key, value) in stage.state().unwrap().take_changes() {
                recording.entries_written += 1;
                match value {
                    Some(value) => stored.insert(key, value),
                    None => stored.remove(&key),
                };
            }
        }
        Ok(recording)
    })
}
