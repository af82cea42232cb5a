//! Adapts a whole-value body to a stream by calling it once for each item.
//!
//! Its outputs inherit the item's id, time and metadata.

use std::{sync::Arc, time::Instant};

use kailash_core::{
    Error, Result, Value,
    node::{CallLimits, Context, Item, Outcome, StreamAdapter, Wake, Whole, Woken},
};

use super::thread_placement::CallCost;
use crate::{
    plan::FlowMember,
    run::{call_body, cannot_suspend_error, catch_panic, timeout_error},
    schedule::too_many_outputs_error,
};

/// A whole-value body that is called with stream items.
pub(super) struct AdaptedBody<'p> {
    pub(super) plan: &'p FlowMember,
    pub(super) body: &'p Whole,
    pub(super) adapter: StreamAdapter,
    pub(super) port: usize,
    pub(super) cost: Option<Arc<CallCost>>,
}

impl AdaptedBody<'_> {
    pub(super) fn call_limits(&self) -> Option<CallLimits> {
        self.plan.call_limits()
    }

    /// Calls the body with `item` and appends its outputs to `emitted`, by output port. Returns the wake condition if
    /// the node suspends.
    ///
    /// `joined` holds the values of all inputs if there are several. `is_due` marks the call after the wait has
    /// elapsed.
    pub(super) async fn call(
        &self,
        item: &Item,
        joined: Option<&[(usize, Value)]>,
        is_due: bool,
        cx: &Context,
        emitted: &mut [Vec<Item>],
    ) -> Result<Option<Wake>> {
        let mut inputs = self.plan.inputs.clone();
        if is_due {
            inputs.set_woken(Woken::Time);
        }
        match (joined, self.adapter) {
            (Some(values), _) => values.iter().for_each(|(port, value)| inputs.set(*port, value.clone())),
            (None, StreamAdapter::PerItem) => inputs.set(self.port, item.value.clone()),
            (None, StreamAdapter::PerBatch) => inputs.set(self.port, Value::list(vec![item.value.clone()])),
        }
        let outcome = match self.body {
            Whole::Inline(body) | Whole::Compute(body) => {
                let timed = self.cost.as_ref().map(|cost| (cost, Instant::now()));
                let outcome = call_body(&**body, inputs, cx);
                if let Some((cost, started)) = timed {
                    cost.record(started).await;
                }
                outcome?
            }
            Whole::Future(body) => {
                let future = catch_panic(|| Ok(body.run(inputs, cx.clone())))?;
                match self.plan.options.timeout() {
                    Some(limit) => tokio::time::timeout(limit, future)
                        .await
                        .unwrap_or_else(|_| Err(timeout_error(limit)))?,
                    None => future.await?,
                }
            }
            Whole::Scope(_) => return Err(Error::internal("a workflow cannot be a stage")),
        };
        let outputs = match outcome {
            Outcome::Done(outputs) => outputs,
            Outcome::Suspend(wake) if self.plan.suspends => return Ok(Some(wake)),
            Outcome::Suspend(_) => return Err(cannot_suspend_error()),
        };
        if outputs.len() > emitted.len() {
            return Err(too_many_outputs_error(outputs.len(), emitted.len()));
        }
        for (output, value) in outputs.into_iter().enumerate() {
            match (self.adapter, value) {
                (_, None) => {}
                (StreamAdapter::PerBatch, Some(Value::List(values))) if output == 0 => {
                    emitted[output].extend(values.iter().map(|value| item.with_value(value.clone())));
                }
                (_, Some(value)) => emitted[output].push(item.with_value(value)),
            }
        }
        Ok(None)
    }
}
