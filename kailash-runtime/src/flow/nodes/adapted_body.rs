//! Adapts a whole-value body to a stream by calling it once for each item.
//!
//! Its outputs inherit the item's id, time and metadata.

use kailash_core::{
    Error, Result, Value,
    node::{CallLimits, Context, Inputs, Item, ItemBatch, Outcome, StreamAdapter, Wake, Whole, Woken},
};

use crate::{
    plan::{FlowMember, StreamForm},
    run::{call_body, call_body_with_items, cannot_suspend_error, catch_panic, timeout_error},
    schedule::too_many_outputs_error,
};

/// A whole-value body that is called with stream items.
pub(in crate::flow) struct AdaptedBody<'p> {
    pub(in crate::flow) plan: &'p FlowMember,
    body: &'p Whole,
    adapter: StreamAdapter,
    port: usize,
}

impl<'p> AdaptedBody<'p> {
    /// Returns the body of a node that is neither a source nor a stage.
    pub(super) fn of(plan: &'p FlowMember) -> Option<Self> {
        let Some(StreamForm::Adapted { body, adapter, port }) = &plan.form else { return None };
        Some(Self { plan, body, adapter: *adapter, port: *port })
    }

    pub(super) fn call_limits(&self) -> Option<CallLimits> {
        self.plan.call_limits()
    }

    /// Lets the body work on `batch` in place. Returns `None` if it cannot.
    pub(super) fn call_with_items(&self, batch: &mut ItemBatch, cx: &Context) -> Option<Result<()>> {
        match (self.body, self.adapter) {
            (Whole::Compute(body), StreamAdapter::PerBatch) => {
                call_body_with_items(&**body, batch, &self.plan.inputs, cx)
            }
            _ => None,
        }
    }

    /// Like [`call`](Self::call), for a body that only computes.
    pub(super) fn compute(&self, item: &Item, cx: &Context, emitted: &mut [Vec<Item>]) -> Result<()> {
        let Whole::Compute(body) = self.body else {
            return Err(Error::internal("the body does not compute"));
        };
        let outcome = call_body(&**body, self.inputs_for(item, None), cx)?;
        self.collect(outcome, item, emitted).map(drop)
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
        let mut inputs = self.inputs_for(item, joined);
        if is_due {
            inputs.set_woken(Woken::Time);
        }

        let outcome = match self.body {
            Whole::Inline(body) | Whole::Compute(body) => call_body(&**body, inputs, cx)?,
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
        self.collect(outcome, item, emitted)
    }

    fn inputs_for(&self, item: &Item, joined: Option<&[(usize, Value)]>) -> Inputs {
        let mut inputs = self.plan.inputs.clone();
        match (joined, self.adapter) {
            (Some(values), _) => values.iter().for_each(|(port, value)| inputs.set(*port, value.clone())),
            (None, StreamAdapter::PerItem) => inputs.set(self.port, item.value.clone()),
            (None, StreamAdapter::PerBatch) => inputs.set(self.port, Value::list(vec![item.value.clone()])),
        }
        inputs
    }

    fn collect(&self, outcome: Outcome, item: &Item, emitted: &mut [Vec<Item>]) -> Result<Option<Wake>> {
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
