//! Passes a whole list through a stage, as a run needs it.

use async_trait::async_trait;
use kailash_core::{
    Error, Reservation, Result, Value, memory_of,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Stage},
};
use kailash_nodes_kit::field::at_item;

/// The number of a list's items in one batch.
const BATCH_SIZE: usize = 1024;

/// Passes `values` through `stage`, and returns the list of items for each of its `outputs`.
pub(crate) async fn collect_outputs(
    mut stage: Box<dyn Stage>,
    values: Vec<Value>,
    outputs: usize,
    cx: &Context,
) -> Result<Outputs> {
    let mut lists = CollectedLists {
        ports: vec![Vec::new(); outputs],
        batch: Vec::new(),
        first_index: 0,
        memory: cx.reservation("the collected items"),
    };
    for batch in values.chunks(BATCH_SIZE) {
        cx.check()?;
        lists.batch = batch.to_vec();
        stage.process(MAIN_PORT, Item::all(batch.iter().cloned()), cx, &mut lists).await?;
        lists.first_index += batch.len();
        tokio::task::yield_now().await;
    }
    stage.finish(cx, &mut lists).await?;
    Ok(lists.ports.into_iter().map(|values| Some(Value::list(values))).collect())
}

struct CollectedLists {
    ports: Vec<Vec<Value>>,
    /// The current batch and its position in the list, for errors.
    batch: Vec<Value>,
    first_index: usize,
    memory: Reservation,
}

#[async_trait]
impl Emit for CollectedLists {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.memory.grow(memory_of(items.iter().map(|item| &item.value), u64::MAX))?;
        self.ports[port].extend(Item::values(items));
        Ok(())
    }

    async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
        let index = self.batch.iter().position(|value| *value == item.value).unwrap_or(0);
        Err(at_item(error, self.first_index + index))
    }
}
