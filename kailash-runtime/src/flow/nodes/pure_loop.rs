//! The loop of a pure node whose calls are quick, such as `Filter` or `Map`.
//!
//! Such a call takes less time than its bookkeeping, so the node is timed, counted and committed once for each batch.

use std::{sync::Arc, task::Poll, time::Instant};

use kailash_core::{
    Result,
    node::{Item, ItemBatch, Whole},
};
use tokio::sync::Mutex;

use super::{
    adapted_body::AdaptedBody,
    node_task::{NodeExit, NodeTask},
};
use crate::{
    flow::links::batch_sizer::{BatchSizer, MAX_BATCH_ITEMS},
    plan::{FlowMember, StreamForm},
};

/// Returns whether a node only computes a bounded result from each item, so that it can take whole batches.
pub(in crate::flow) fn is_quick_and_pure(plan: &FlowMember) -> bool {
    let Some(StreamForm::Adapted { body: Whole::Compute(body), .. }) = &plan.form else { return false };
    body.is_bounded() && plan.is_pure && !plan.suspends && plan.ports.len() == 1
}

/// Runs a node until its input ends. While it waits for items, it leaves `shared` to the node before it in its row.
pub(super) async fn run_pure(shared: &Mutex<NodeTask>, adapted: &AdaptedBody<'_>) -> Result<NodeExit> {
    let mut node = shared.lock().await;
    node.begin_calls(true);
    let row_entry = Arc::clone(&node.row_entry).open();

    let mut sizer = BatchSizer::ADAPTIVE;
    loop {
        let arrival = node.arrival();
        match node.try_recv(sizer.size).await? {
            Poll::Ready(Some((_, items))) => {
                sizer.start_batch();
                node.work_through(adapted, items).await?;
                sizer.finish_batch();
                node.pass_on().await?;
            }
            Poll::Ready(None) => return Ok(node.end_calls()),
            Poll::Pending => {
                drop(node);
                row_entry.announce();
                arrival.wait().await;
                node = shared.lock().await;
            }
        }
    }
}

impl NodeTask {
    /// Calls the body with all `items`. The last results stay in the outbox.
    async fn work_through(&mut self, adapted: &AdaptedBody<'_>, items: Vec<Item>) -> Result<()> {
        let mut batch = ItemBatch { open: items.into(), done: Vec::new() };
        loop {
            self.cx.check()?;
            let was_slow = self.is_slow();
            let computed = self.compute(adapted, &mut batch);
            self.yield_to_move(was_slow).await;
            if batch.open.is_empty() {
                return Ok(());
            }

            self.outbox.send_gathered().await?;
            // The call of a single item knows about retries and dead letters, and a pure body fails again in it.
            if computed.is_err()
                && let Some(item) = batch.open.pop_front()
            {
                let mut outputs = vec![Vec::new(); adapted.plan.outputs.len()];
                self.call_item(adapted, (&item, None), false, &mut outputs).await?;
                self.next_call(None);
            }
        }
    }

    /// Gathers the results for the open items of `batch` in the outbox. It may stop before the last.
    ///
    /// # Errors
    /// That of the first item that is still open.
    pub(super) fn compute(&mut self, adapted: &AdaptedBody<'_>, batch: &mut ItemBatch) -> Result<()> {
        let started = Instant::now();
        let open = batch.open.len();
        let computed = match adapted.call_with_items(batch, &self.cx) {
            Some(computed) => {
                self.record_cost(started, open - batch.open.len());
                self.outbox.gather(std::slice::from_mut(&mut batch.done));
                computed
            }
            None => self.compute_each(adapted, batch),
        };

        if batch.open.len() < open {
            self.errors.counters.record_success();
        }
        computed
    }

    /// Stops once the results are more than a batch, or would wait for slow calls.
    fn compute_each(&mut self, adapted: &AdaptedBody<'_>, batch: &mut ItemBatch) -> Result<()> {
        let mut outputs = vec![Vec::new(); adapted.plan.outputs.len()];
        let mut gathered = 0;
        while let Some(item) = batch.open.front() {
            self.cx.check()?;
            let started = Instant::now();
            adapted.compute(item, &self.cx, &mut outputs)?;
            self.record_cost(started, 1);

            batch.open.pop_front();
            gathered += self.outbox.gather(&mut outputs);
            self.next_call(None);
            if gathered > MAX_BATCH_ITEMS || self.is_slow() {
                break;
            }
        }
        Ok(())
    }
}
