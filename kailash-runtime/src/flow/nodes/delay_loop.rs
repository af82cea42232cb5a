//! The loop that runs a suspending node such as `Delay`.
//!
//! It holds each item until it is due and accepts others meanwhile.
//!
//! ```text
//! link ──> call ──suspends──> [ HeldItems ] ──due──> call again ──> link
//! ```
//! With durable links, both receiving and releasing items are checkpointed. After a crash, an item is therefore in
//! exactly one of the incoming link, the queue and the outgoing link.

use std::sync::Arc;

use kailash_core::{
    Error, Result,
    node::{Item, Outputs, Wake},
};

use super::{
    adapted_body::AdaptedBody,
    held_items::{DelayedItem, HeldItems},
    node_task::{NodeExit, NodeTask, elapsed},
    scope::FlowPhase,
};
use crate::{
    flow::{links::batch_sizer::BatchSizer, storage::durable::CheckpointWriter},
    run::report_deferred_warning,
};

impl NodeTask {
    /// Calls an adapted body with each item, and again at the time that the body requests.
    pub(super) async fn run_suspending(&mut self, adapted: &AdaptedBody<'_>) -> Result<NodeExit> {
        let flow = Arc::clone(&self.flow);
        let plan = adapted.plan;
        let mut queue = HeldItems::restore(
            self.checkpoints.as_mut().map(CheckpointWriter::state).transpose()?,
            &*flow.clock,
        )?;
        let mut joiner = self.open_joiner()?;
        let is_durable = self.checkpoints.is_some();
        self.begin_calls(is_durable && joiner.is_none());

        // Replicas preserve the order only if each finishes an item before it receives the next one.
        let is_serial = plan.flow.in_order && plan.replicas > 1;
        let mut sizer = if plan.has_effects || is_serial { BatchSizer::SINGLE } else { BatchSizer::ADAPTIVE };
        let mut outputs = vec![Vec::new(); plan.outputs.len()];
        let mut has_input = true;
        let is_pausing = loop {
            // A pausing node releases no more items. It saves all that still arrive for the next start.
            let is_pausing = self.is_pausing();
            let wait = queue.until_next(&*flow.clock).filter(|_| !is_pausing);
            if !has_input && wait.is_none() {
                break is_pausing;
            }
            self.inbox.holds_items = wait.is_some();
            let is_full = wait.is_some() && (is_serial || queue.is_full());
            tokio::select! {
                biased;
                () = flow.wait_for_phase(FlowPhase::Stopping), if is_durable && !is_pausing => continue,
                () = elapsed(wait) => {
                    self.wait_before_effects(adapted.call_limits().is_some()).await?;
                    sizer.start_batch();
                    for _ in 0..self.limit_to_capacity(sizer.size) {
                        let Some(delayed) = queue.pop_due(&*flow.clock) else { break };
                        self.next_call(None);
                        self.call_or_hold(adapted, delayed, true, &mut queue, &mut outputs).await?;
                    }
                }
                batch = self.recv(sizer.size), if has_input && !is_full => {
                    let Some((port, items)) = batch? else {
                        has_input = false;
                        continue;
                    };
                    self.wait_before_effects(adapted.call_limits().is_some()).await?;
                    sizer.start_batch();
                    for item in items {
                        let joined = self.join(joiner.as_mut(), port, &item).await?;
                        if joiner.is_none() || joined.is_some() {
                            let delayed = DelayedItem { item, joined };
                            self.call_or_hold(adapted, delayed, false, &mut queue, &mut outputs).await?;
                            self.next_call(None);
                        }
                    }
                }
            }
            sizer.finish_batch();
            if let Some(checkpoints) = &mut self.checkpoints {
                checkpoints.record_changes(queue.state());
            }
            self.checkpoint().await?;
        };
        self.close_joiner(joiner);
        report_deferred_warning(&self.cx);
        Ok(if is_pausing {
            NodeExit::Paused(Outputs::default())
        } else {
            NodeExit::Finished(Outputs::default())
        })
    }

    /// Calls the node with one item, and puts the item into `queue` if the node suspends.
    async fn call_or_hold(
        &mut self,
        adapted: &AdaptedBody<'_>,
        delayed: DelayedItem,
        is_due: bool,
        queue: &mut HeldItems,
        outputs: &mut [Vec<Item>],
    ) -> Result<()> {
        match self.call_item(adapted, (&delayed.item, delayed.joined.as_deref()), is_due, outputs).await? {
            None => Ok(()),
            Some(Wake::At(due)) => queue.push(delayed, due, &*self.flow.clock),
            Some(Wake::Signal(_) | Wake::Either { .. }) => {
                let error = Error::invalid(
                    "flow.stage",
                    "this node waits for a signal, and only runs receive signals",
                );
                Err(error.with_hint("move it into a workflow that a host runs"))
            }
        }
    }
}
