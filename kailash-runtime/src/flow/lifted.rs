//! A node's whole form, called with one item at a time. What it gives is that item still: its number, its time, what is known of it.

use std::{sync::Arc, time::Instant};

use kailash_core::{
    Error, Result, Value,
    node::{Context, Item, Outcome, StreamAdapter, Wake, Whole, Woken},
};

use super::placement::CallCost;
use crate::{
    plan::FlowMember,
    run::{cannot_suspend_error, catch_panic, timeout_error},
    schedule::too_many_outputs_error,
};

/// A whole form that takes items.
pub(super) struct Lifted<'p> {
    pub(super) plan: &'p FlowMember,
    pub(super) body: &'p Whole,
    pub(super) lift: StreamAdapter,
    pub(super) port: usize,
    pub(super) cost: Option<Arc<CallCost>>,
}

impl Lifted<'_> {
    /// Calls it with `item` and adds what it gives to `given`, by output. `joined` holds the values of all inputs if there are several.
    /// Returns what the node waits for if it suspends. `is_due` marks the call after that wait has elapsed.
    pub(super) async fn call(
        &self,
        item: &Item,
        joined: Option<&[(usize, Value)]>,
        is_due: bool,
        cx: &Context,
        given: &mut [Vec<Item>],
    ) -> Result<Option<Wake>> {
        let mut inputs = self.plan.inputs.clone();
        if is_due {
            inputs.set_woken(Woken::Time);
        }
        match (joined, self.lift) {
            (Some(values), _) => values.iter().for_each(|(port, value)| inputs.set(*port, value.clone())),
            (None, StreamAdapter::PerItem) => inputs.set(self.port, item.value.clone()),
            (None, StreamAdapter::PerBatch) => inputs.set(self.port, Value::list(vec![item.value.clone()])),
        }
        let outcome = match self.body {
            Whole::Inline(body) | Whole::Compute(body) => {
                let timed = self.cost.as_ref().map(|cost| (cost, Instant::now()));
                let outcome = catch_panic(|| body.run(inputs, cx));
                if let Some((cost, began)) = timed {
                    cost.note(began.elapsed()).await;
                }
                outcome?
            }
            Whole::Future(body) => {
                let work = catch_panic(|| Ok(body.run(inputs, cx.clone())))?;
                match self.plan.options.timeout() {
                    Some(limit) => tokio::time::timeout(limit, work)
                        .await
                        .unwrap_or_else(|_| Err(timeout_error(limit)))?,
                    None => work.await?,
                }
            }
            Whole::Scope(_) => return Err(Error::internal("a workflow cannot be a stage")),
        };
        let outputs = match outcome {
            Outcome::Done(outputs) => outputs,
            Outcome::Suspend(wake) if self.plan.suspends => return Ok(Some(wake)),
            Outcome::Suspend(_) => return Err(cannot_suspend_error()),
        };
        if outputs.len() > given.len() {
            return Err(too_many_outputs_error(outputs.len(), given.len()));
        }
        for (at, value) in outputs.into_iter().enumerate() {
            match (self.lift, value) {
                (_, None) => {}
                (StreamAdapter::PerBatch, Some(Value::List(values))) if at == 0 => {
                    given[at].extend(values.iter().map(|value| item.with_value(value.clone())));
                }
                (_, Some(value)) => given[at].push(item.with_value(value)),
            }
        }
        Ok(None)
    }
}
