//! Guards calls to node bodies, so that a panic or an invalid outcome fails only that node.

use std::{
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    task::{Context as Task, Poll},
};

use kailash_core::{
    Error, Result,
    expr::EvaluationTime,
    node::{BoxFuture, Context, Inputs, ItemBatch, Outcome, Run, UnitKey},
};

use crate::plan::UnitPlan;

/// Calls `body` and converts a panic into an error.
pub(crate) fn catch_panic<T>(body: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|panic| Err(Error::panicked(&*panic)))
}

/// Calls a synchronous body at the logical time of `cx`, and converts a panic into an error.
pub(crate) fn call_body(body: &dyn Run, inputs: Inputs, cx: &Context) -> Result<Outcome> {
    let _now = EvaluationTime::set(cx.logical_time());
    catch_panic(|| body.run(inputs, cx))
}

/// Like [`call_body`], through [`Run::run_items`].
pub(crate) fn call_body_with_items(
    body: &dyn Run,
    batch: &mut ItemBatch,
    inputs: &Inputs,
    cx: &Context,
) -> Option<Result<()>> {
    let _now = EvaluationTime::set(cx.logical_time());
    catch_panic(|| body.run_items(batch, inputs, cx).transpose()).transpose()
}

/// The error for a body that suspends although its inputs are not retained for the wakeup.
pub(crate) fn cannot_suspend_error() -> Error {
    let message = "the node tried to suspend where suspension is not supported";
    Error::internal(message)
        .with_hint("its body must be declared as suspending, and it may not be part of a stream")
}

/// Rejects an outcome that the scheduler cannot accept, so that the node is never reported as finished.
pub(crate) fn validate_outcome(outcome: Outcome, planned: &UnitPlan) -> Result<Outcome> {
    match &outcome {
        Outcome::Suspend(_) if !planned.suspends => Err(cannot_suspend_error()),
        Outcome::Done(outputs) if outputs.len() > planned.slots.len() => {
            Err(crate::schedule::too_many_outputs_error(outputs.len(), planned.slots.len()))
        }
        Outcome::Done(_) | Outcome::Suspend(_) => Ok(outcome),
    }
}

/// Polls an async body and converts a panic into an error.
pub(crate) fn poll_catching_panic(
    future: &mut BoxFuture<'static, Result<Outcome>>,
    task: &mut Task<'_>,
) -> Poll<Result<Outcome>> {
    catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(task)))
        .unwrap_or_else(|panic| Poll::Ready(Err(Error::panicked(&*panic))))
}

/// The future of an async body, tagged with its unit. A panic fails only that node.
pub(crate) struct BodyFuture {
    pub(crate) unit: UnitKey,
    future: BoxFuture<'static, Result<Outcome>>,
}

impl BodyFuture {
    pub(crate) fn new(unit: UnitKey, future: BoxFuture<'static, Result<Outcome>>) -> Self {
        Self { unit, future }
    }
}

impl Future for BodyFuture {
    type Output = (UnitKey, Result<Outcome>);

    fn poll(mut self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<Self::Output> {
        let unit = self.unit;
        poll_catching_panic(&mut self.future, task).map(|outcome| (unit, outcome))
    }
}
