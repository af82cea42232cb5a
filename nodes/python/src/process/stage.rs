//! The stage that passes items through a process.
//!
//! A crash does not tell which item has caused it. The items of that request are therefore sent again one by one, and
//! only an item that also fails alone is given up. A node with `retry` sends all items one by one, so that a further
//! attempt keeps their order and starts from the state before the failed one.

use std::{collections::HashMap, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Text,
    exec::RetryDelays,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Stage, StageState},
};
use tokio::time::{sleep, timeout};

use super::{
    Answer, Fault, KeyStates, Request, Work,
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
        work: Work<'_>,
        (items, keys): (&[Item], &[Text]),
        cx: &Context,
    ) -> Result<(usize, Result<Answer>)> {
        let limit = self.keeper.node.timeout;
        let request = Request { work, items, keys, states: &self.states };
        let process = self.keeper.process(cx).await?;
        let mut sent = keys.len();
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

    /// Emits what the code still holds for each key, if it has a method for that.
    async fn emit_rest(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        if !self.keeper.traits.has_rest {
            return Ok(());
        }

        let has_keys = !self.keeper.node.key.is_empty();
        let keys = if has_keys { self.states.keys() } else { vec![KeyStates::ONLY_KEY.into()] };
        let mut next = 0;
        while next < keys.len() {
            cx.check()?;
            let end = keys.len().min(next + MAX_REQUEST_ITEMS);
            let (sent, answer) = self.exchange(Work::Rest, (&[], &keys[next..end]), cx).await?;
            let answer = answer?;
            next += answer.taken.clamp(1, sent);
            self.apply(answer, &[], out).await?;
        }
        Ok(())
    }
}

/// Returns the error of a request that has had one item.
fn failure_of(answer: &Result<Answer>) -> Option<&Error> {
    match answer {
        Ok(answer) => answer.failed.first().map(|(_, error)| error),
        Err(error) => Some(error),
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
        self.load(cx).await?;

        self.states.0.join_budget(cx);
        let (items, keys) = self.with_keys(items, out).await?;
        let input = self.keeper.node.inputs[port].clone();
        let mut next = 0;
        let mut attempt = 0;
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
            let is_alone = is_suspect || out.retries_items() && !self.keeper.traits.takes_batch;
            let range = next..items.len().min(next + if is_alone { 1 } else { self.request_items });
            let batch = (&items[range.clone()], &keys[range.clone()]);
            let (sent, answer) = self.exchange(Work::Process(&input), batch, cx).await?;

            if sent == 1
                && let Some(error) = failure_of(&answer)
            {
                attempt += 1;
                if out.wait_to_retry(attempt, error).await? {
                    suspects_end = suspects_end.max(next + 1);
                    continue;
                }
            }
            attempt = 0;

            match answer {
                Ok(mut answer) => {
                    let taken = answer.taken.min(sent);
                    if let Some(field) = &self.keeper.node.answer_field {
                        answer.place_into(field, &items[next..next + taken]);
                    }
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
        self.states.0.count() > 0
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
    async fn load(&mut self, cx: &Context) -> Result<()> {
        if !std::mem::replace(&mut self.has_started, true) {
            self.keeper.process(cx).await?;
        }
        Ok(())
    }

    async fn wake(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<()> {
        if self.has_started { self.keeper.reload(cx).await } else { self.load(cx).await }
    }

    async fn pause(&mut self, _: &Context) -> Result<()> {
        self.keeper.stop().await
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.emit_rest(cx, out).await?;
        self.keeper.stop().await.map(|()| Outputs::default())
    }
}
