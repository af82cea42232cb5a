//! For tests: a stage that is opened anew from its state before every turn, as after a crash.

use std::{collections::HashMap, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, RunId, Text, UnitId, Value,
    event::What,
    exec::{Clock, SystemClock},
    node::{Context, Emit, Item, Outputs, RunScope, Stage, UnitKey},
};

/// What the stage did in all turns.
#[derive(Debug, Default)]
pub(super) struct Done {
    pub(super) items: Vec<Value>,
    pub(super) errors: Vec<Error>,
    pub(super) outputs: Outputs,
    /// How many entries of the state were set or removed before the end.
    pub(super) entries_written: usize,
}

#[async_trait]
impl Emit for Done {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.items.extend(Item::values(items));
        Ok(())
    }

    async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
        self.errors.push(error);
        Ok(())
    }
}

struct Scope(SystemClock);

impl RunScope for Scope {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        UnitId { run: RunId::from_u128(1), path: Vec::new() }
    }

    fn is_cancelled(&self) -> bool {
        false
    }

    fn clock(&self) -> &dyn Clock {
        &self.0
    }

    fn emit(&self, _: UnitKey, _: u32, _: What) {}

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// Gives `values` in turns of `batch` to stages that `open` makes for the number of a turn. The last turn finishes.
pub(super) fn with_restarts(
    open: impl Fn(usize) -> Box<dyn Stage>,
    values: &[Value],
    batch: usize,
) -> Result<Done> {
    let cx = Context::new(Arc::new(Scope(SystemClock::default())), UnitKey::default(), 1, None);
    let (mut done, mut stored) = (Done::default(), HashMap::<Text, Value>::new());
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        for (turn, values) in values.chunks(batch).map(Some).chain([None]).enumerate() {
            let mut stage = open(turn);
            *stage.state().unwrap() = stored.clone().into_iter().collect();
            stage.resume(&cx).await?;
            let Some(values) = values else {
                done.outputs = stage.finish(&cx, &mut done).await?;
                break;
            };
            stage.process(0, Item::all(values.to_vec()), &cx, &mut done).await?;
            for (key, value) in stage.state().unwrap().take_changes() {
                done.entries_written += 1;
                match value {
                    Some(value) => stored.insert(key, value),
                    None => stored.remove(&key),
                };
            }
        }
        Ok(done)
    })
}
