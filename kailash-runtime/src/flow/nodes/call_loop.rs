//! The loop that calls an adapted body for each item, with retries.

use std::time::Instant;

use kailash_core::{
    ErrorKind, Result, Value,
    node::{Item, Outputs, Wake},
};

use super::{
    adapted_body::AdaptedBody,
    error_handling::item_retry_delay,
    node_task::{NodeExit, NodeTask, catch_panic},
};
use crate::{
    flow::links::batch_sizer::{BatchSizer, TARGET_BATCH_TIME},
    run::report_deferred_warning,
};

impl NodeTask {
    /// Runs an adapted body on each item until its input ends.
    pub(super) async fn run_adapted(&mut self, adapted: &AdaptedBody<'_>) -> Result<NodeExit> {
        let mut emitted: Vec<Vec<Item>> = vec![Vec::new(); adapted.plan.outputs.len()];
        // A crash repeats the side effects of the whole batch, so such a node gets batches of one item.
        let has_side_effects = adapted.plan.has_effects;
        // Offsets and fingerprints cover all received items, so such a batch must be committed as a whole.
        let is_atomic = self.inbox.has_durable_links() || self.checkpoints.is_some() && self.dedup.is_some();
        let mut sizer = match is_atomic {
            true if has_side_effects => BatchSizer::SINGLE,
            false if !adapted.plan.competes() => BatchSizer::MAX,
            _ => BatchSizer::ADAPTIVE,
        };
        let mut joiner = self.open_joiner()?;
        self.begin_calls(joiner.is_none());

        while let Some((port, items)) = self.recv(sizer.size).await? {
            self.wait_before_effects(adapted.call_limits().is_some()).await?;
            sizer.start_batch();
            let mut started = Instant::now();
            for item in items {
                let joined = self.join(joiner.as_mut(), port, &item).await?;
                if joiner.is_some() && joined.is_none() {
                    continue;
                }
                self.call_item(adapted, (&item, joined.as_deref()), false, &mut emitted).await?;
                if self.checkpoints.is_some()
                    && !is_atomic
                    && (has_side_effects || started.elapsed() > TARGET_BATCH_TIME)
                {
                    self.checkpoint().await?;
                    started = Instant::now();
                }
                self.next_call(None);
            }
            sizer.finish_batch();
            self.checkpoint().await?;
        }
        self.close_joiner(joiner);
        Ok(self.end_calls())
    }

    /// Makes the node ready for its first call. It `can_reload` unless it keeps items between calls.
    pub(super) fn begin_calls(&mut self, can_reload: bool) {
        self.cx = self.cx.clone().for_stream();
        self.inbox.reload.set_allowed(can_reload);
        self.mark_started();
    }

    pub(super) fn end_calls(&self) -> NodeExit {
        report_deferred_warning(&self.cx);
        let no_outputs = Outputs::default();
        if self.is_pausing() { NodeExit::Paused(no_outputs) } else { NodeExit::Finished(no_outputs) }
    }

    /// Calls an adapted body with one item, retries failures as allowed, and emits the outputs. Returns the wake
    /// condition if the node suspends. The arguments are those of [`AdaptedBody::call`].
    pub(super) async fn call_item(
        &mut self,
        adapted: &AdaptedBody<'_>,
        (item, joined): (&Item, Option<&[(usize, Value)]>),
        is_due: bool,
        outputs: &mut [Vec<Item>],
    ) -> Result<Option<Wake>> {
        let mut attempt = 0;
        let limits = adapted.call_limits().or_else(|| self.expiry_limits(item));
        let mut guard = limits.map(|limits| self.call_guard(limits, item, joined));
        let wake = loop {
            // A body that computes or blocks never yields, so the task would not notice by itself that the flow was cancelled.
            self.cx.check()?;
            if let Some(guard) = &guard
                && let Err(refusal) = self.begin_attempt(guard).await?
            {
                self.outbox.fail(item.clone(), joined, refusal).await?;
                break None;
            }
            let started = Instant::now();
            let called = catch_panic(adapted.call(item, joined, is_due, &self.cx, outputs)).await;
            let was_slow = self.is_slow();
            self.record_cost(started, 1);
            self.yield_to_move(was_slow).await;

            let error = match called {
                Ok(wake) => {
                    self.errors.counters.record_success();
                    break wake;
                }
                Err(error) if error.kind() == ErrorKind::Cancelled => return Err(error),
                Err(error) => match &mut guard {
                    Some(guard) => guard.judge(error),
                    None => error,
                },
            };
            attempt += 1;
            let retry = adapted.plan.options.retry.as_ref();
            let Some(delay) = item_retry_delay(&error, attempt, retry, self.jitter(attempt)) else {
                self.outbox.fail(item.clone(), joined, error).await?;
                break None;
            };
            if let Some(guard) = &guard {
                self.withdraw_attempt(guard).await?;
            }
            self.errors.record_retry(attempt, &error);
            self.wait_to_retry(delay).await?;
        };
        guard.into_iter().for_each(|guard| self.end_attempts(guard));
        // Emit now, because the next item may be slow.
        self.outbox.gather(outputs);
        self.outbox.send_gathered().await?;
        Ok(wake)
    }
}
