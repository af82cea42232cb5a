//! The stage that sends the calls for several items to a worker in one request.
//!
//! A worker that dies or hangs does not tell which item has caused it. The items of that request are therefore called
//! again one by one, so that each has the result and the timeout that it has alone.

use std::mem;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Value,
    node::{CallInputs, CallOutputs, Context, Emit, Item, MAIN_PORT, Outputs, Stage},
};

use super::ScriptBody;
use crate::python::CallAnswer;

/// A request of this size takes no further item, because the worker holds all of them in its limited memory.
const MAX_REQUEST_BYTES: usize = 64 << 10;

pub(super) struct ScriptStage {
    pub(super) body: ScriptBody,
    pub(super) inputs_of: CallInputs,
    pub(super) outputs_of: CallOutputs,
}

/// What has become of a request for the first items of a batch.
enum RequestOutcome {
    /// The answers for at least one of them.
    Answered(Vec<CallAnswer>),
    /// This many of them must be called alone, because one of them is faulty.
    Suspects(usize),
}

impl ScriptStage {
    /// Sends as many of `items` as suit one request.
    async fn request(&self, items: &[Item], cx: &Context) -> RequestOutcome {
        let mut calls = Vec::new();
        let mut bytes = 0;
        for item in items {
            let encoded = (self.inputs_of)(&item.value, cx).and_then(|inputs| self.body.encode(&inputs));
            let Ok(inputs) = encoded else { break };
            bytes += inputs.len();
            calls.push(inputs);
            if bytes >= MAX_REQUEST_BYTES {
                break;
            }
        }

        let Some((first, further)) = calls.split_first_mut() else { return RequestOutcome::Suspects(1) };
        let call = self.body.script.to_call(mem::take(first));
        match self.body.pool.call_several(&call, further).await {
            Ok(answers) => RequestOutcome::Answered(answers),
            Err(error) if further.is_empty() => RequestOutcome::Answered(vec![CallAnswer::only(Err(error))]),
            Err(_) => RequestOutcome::Suspects(calls.len()),
        }
    }

    /// Returns what the node emits for `item`, from the `outputs` of its call.
    fn result_of(&self, item: &Item, outputs: Outputs, cx: &Context) -> Result<Option<Value>> {
        Ok((self.outputs_of)(&item.value, outputs, cx)?.take(MAIN_PORT))
    }

    async fn call_alone(&self, item: &Item, cx: &Context) -> Result<Option<Value>> {
        let outputs = self.body.call((self.inputs_of)(&item.value, cx)?, cx).await?;
        self.result_of(item, outputs, cx)
    }

    /// Emits the results among `answers`, which belong to the first of `items`, and deals with the failures.
    async fn pass_on(
        &self,
        items: &[Item],
        answers: Vec<CallAnswer>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        let mut results = Vec::with_capacity(answers.len());
        for (item, answer) in items.iter().zip(answers) {
            match self.body.outputs_of(answer, cx).and_then(|outputs| self.result_of(item, outputs, cx)) {
                Ok(result) => results.extend(result.map(|value| item.with_value(value))),
                Err(error) => {
                    out.emit(MAIN_PORT, mem::take(&mut results)).await?;
                    self.settle(item, Err(error), cx, out).await?;
                }
            }
        }
        out.emit(MAIN_PORT, results).await
    }

    /// Emits the result of the first `attempt` at `item`, or repeats its call as often as the flow allows.
    async fn settle(
        &self,
        item: &Item,
        mut attempt: Result<Option<Value>, Error>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        let mut failures = 0;
        loop {
            let error = match attempt {
                Ok(Some(value)) => return out.emit(MAIN_PORT, vec![item.with_value(value)]).await,
                Ok(None) => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Cancelled => return Err(error),
                Err(error) => error,
            };

            failures += 1;
            if !out.wait_to_retry(failures, &error).await? {
                return out.leave_out(item.clone(), error).await;
            }
            attempt = self.call_alone(item, cx).await;
        }
    }
}

#[async_trait]
impl Stage for ScriptStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let mut rest = &items[..];
        while !rest.is_empty() {
            cx.check()?;
            // No worker is held while the stage emits, because the next node may need the last one to make room.
            let done = match self.request(rest, cx).await {
                RequestOutcome::Answered(answers) => {
                    let count = answers.len();
                    self.pass_on(rest, answers, cx, out).await?;
                    count
                }
                RequestOutcome::Suspects(count) => {
                    for item in &rest[..count] {
                        self.settle(item, self.call_alone(item, cx).await, cx, out).await?;
                    }
                    count
                }
            };
            rest = &rest[done..];
        }
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    fn groups_calls(&self) -> bool {
        true
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}
