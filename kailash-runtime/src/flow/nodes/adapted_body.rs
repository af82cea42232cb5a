//! Adapts a whole-value body to a stream by calling it once for each item.
//!
//! Its outputs inherit the item's id, time and metadata.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use kailash_core::{
    Error, Result, Value,
    node::{CallLimits, Context, Item, Outcome, StreamAdapter, Wake, Whole, Woken},
};

use super::thread_placement::CallCost;
use crate::{
    plan::FlowMember,
    run::{call_body, call_body_with_item, cannot_suspend_error, catch_panic, timeout_error},
    schedule::too_many_outputs_error,
};

/// A whole-value body that is called with stream items.
pub(in crate::flow) struct AdaptedBody<'p> {
    pub(in crate::flow) plan: &'p FlowMember,
    pub(in crate::flow) body: &'p Whole,
    pub(super) adapter: StreamAdapter,
    pub(in crate::flow) port: usize,
    pub(in crate::flow) cost: Option<Arc<CallCost>>,
    /// Whether the body is adapted per batch, and has not declined to be called without a list.
    pub(super) takes_single_items: AtomicBool,
}

impl AdaptedBody<'_> {
    pub(in crate::flow) fn call_limits(&self) -> Option<CallLimits> {
        self.plan.call_limits()
    }

    /// Makes a `call` of a synchronous body. If that is slow, the node may continue on another thread.
    async fn timed<T>(&self, call: impl FnOnce() -> T) -> T {
        let Some(cost) = &self.cost else { return call() };
        let started = Instant::now();
        let result = call();
        cost.record(started).await;
        result
    }

    /// Calls the body with `item` and appends its outputs to `emitted`, by output port. Returns the wake condition if
    /// the node suspends.
    ///
    /// `joined` holds the values of all inputs if there are several. `is_due` marks the call after the wait has
    /// elapsed.
    pub(in crate::flow) async fn call(
        &self,
        item: &Item,
        joined: Option<&[(usize, Value)]>,
        is_due: bool,
        cx: &Context,
        emitted: &mut [Vec<Item>],
    ) -> Result<Option<Wake>> {
        if let (None, Whole::Inline(body) | Whole::Compute(body)) = (joined, self.body)
            && self.takes_single_items.load(Relaxed)
        {
            let call = || call_body_with_item(&**body, &item.value, &self.plan.inputs, cx);
            if let Some(values) = self.timed(call).await {
                emitted[0].extend(values?.into_iter().map(|value| item.with_value(value)));
                return Ok(None);
            }
            self.takes_single_items.store(false, Relaxed);
        }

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
                self.timed(|| call_body(&**body, inputs, cx)).await?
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
