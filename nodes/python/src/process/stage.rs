//! The stage that passes items through a process.
//!
//! A crash does not tell which item has caused it. The items of that request are therefore sent again one by one, and
//! only an item that also fails alone is given up.

use std::{collections::HashMap, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Result, Text,
    exec::RetryDelays,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Stage, StageState},
};
use tokio::time::{sleep, timeout};

use super::{
    Answer, Fault, KeyStates, Request,
    keeper::{ProcessKeeper, hung},
};

const MAX_REQUEST_ITEMS: usize = 256;
/// The waits for a sink that takes nothing.
const FULL_SINK_DELAYS: RetryDelays = RetryDelays::from_millis(10, 1000);

pub(super) struct ProcessStage {
    keeper: ProcessKeeper,
    states: KeyStates,
    has_started: bool,
    /// The number of items for the next request. Slow code answers after a few, and the others would be sent in vain.
    request_items: usize,
}

impl ProcessStage {
    pub(super) fn new(keeper: ProcessKeeper) -> Self {
        Self { keeper, states: KeyStates::default(), has_started: false, request_items: MAX_REQUEST_ITEMS }
    }

    /// Returns the items that have a key, and their keys.
    async fn with_keys(&mut self, items: Vec<Item>, out: &mut dyn Emit) -> Result<(Vec<Item>, Vec<Text>)> {
        let node = &self.keeper.node;
        let mut keyed = (Vec::with_capacity(items.len()), Vec::with_capacity(items.len()));
        let mut in_batch = HashMap::new();
        for item in items {
            match self.states.key_of(&item.value, &node.key, node.max_keys, &mut in_batch) {
                Ok(key) => keyed.extend([(item, key)]),
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        Ok(keyed)
    }

    /// Sends the first of `items`, and returns how many it has sent with the outcome.
    async fn exchange(
        &mut self,
        port: usize,
        (items, keys): (&[Item], &[Text]),
        cx: &Context,
    ) -> Result<(usize, Result<Answer>)> {
        let limit = self.keeper.node.timeout;
        let input = self.keeper.node.inputs[port].clone();
        let request = Request { input: &input, items, keys, states: &self.states };
        let process = self.keeper.process(cx).await?;
        let mut sent = items.len();
        let answered = timeout(limit, async {
            sent = process.send(request, cx).await?;
            process.receive().await
        });
        let answer = match answered.await.unwrap_or_else(|_| Err(Fault::Lost(hung("answer", limit)))) {
            Ok(answer) => Ok(answer),
            Err(Fault::Refused(error)) => Err(error),
            Err(Fault::Lost(error)) => {
                tracing::warn!(target: "kailash::print", "{}: restarting: {error}", self.keeper.node.id);
                self.keeper.discard();
                Err(error)
            }
        };
        Ok((sent, answer))
    }

    async fn apply(&mut self, answer: Answer, items: &[Item], out: &mut dyn Emit) -> Result<()> {
        self.states.update(answer.states);
        out.emit(MAIN_PORT, answer.emitted.into_iter().map(|emitted| emitted.into_item(items)).collect())
            .await?;
        for (index, error) in answer.failed {
            out.leave_out(items.get(index).cloned().unwrap_or_default(), error).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Stage for ProcessStage {
    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        if !self.has_started {
            self.wake(cx, out).await?;
        }

        self.states.0.join_budget(cx);
        let (items, keys) = self.with_keys(items, out).await?;
        let mut next = 0;
        // The items before this index were part of a failed request.
        let mut suspects_end = 0;
        let mut delays = FULL_SINK_DELAYS;
        while next < items.len() {
            let restarted = self.keeper.restart(cx).await;
            cx.check()?;
            // If the stage failed here, the flow would repeat the earlier items of the batch, or lose the states.
            if let Err(error) = restarted {
                out.leave_out(items[next].clone(), error).await?;
                next += 1;
                continue;
            }
            let is_suspect = next < suspects_end;
            let range = next..items.len().min(next + if is_suspect { 1 } else { self.request_items });
            let (sent, answer) =
                self.exchange(port, (&items[range.clone()], &keys[range.clone()]), cx).await?;
            match answer {
                Ok(answer) => {
                    let taken = answer.taken.min(sent);
                    self.apply(answer, &items[range], out).await?;
                    next += taken;
                    self.request_items = if taken < sent { taken.max(1) } else { 2 * self.request_items };
                    self.request_items = self.request_items.min(MAX_REQUEST_ITEMS);
                    if taken == 0 {
                        sleep(delays.next_delay()).await;
                    } else {
                        delays = FULL_SINK_DELAYS;
                    }
                }
                // A process may have been killed while it was idle, so only a hang proves a single item guilty at once.
                Err(error) if is_suspect || sent == 1 && error.code() != "process.died" => {
                    out.leave_out(items[next].clone(), error).await?;
                    next += 1;
                }
                Err(_) => suspects_end = next + sent,
            }
        }
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        !self.states.0.state.is_empty()
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.states.0.state)
    }

    async fn resume(&mut self, cx: &Context) -> Result<()> {
        self.states.check_format()?;
        self.states.0.take_over_or_warn(cx);
        Ok(())
    }

    fn next_wake(&mut self, _: &Context) -> Option<Duration> {
        if self.has_started { self.keeper.until_reload() } else { Some(Duration::ZERO) }
    }

    /// Loads the code before the first item, so that a mistake in it fails the flow at its start.
    async fn wake(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<()> {
        if std::mem::replace(&mut self.has_started, true) {
            return self.keeper.reload(cx).await;
        }
        self.keeper.process(cx).await.map(drop)
    }

    async fn pause(&mut self, _: &Context) -> Result<()> {
        self.keeper.stop().await
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        self.keeper.stop().await.map(|()| Outputs::default())
    }
}
