//! How a node task waits after a failure, before it opens its source or stage again or repeats a call.

use std::time::Duration;

use kailash_core::{
    Error, Result,
    node::{Context, Item},
};

use super::{
    error_handling::reopen_delay,
    node_task::{NodeTask, deferred},
    scope::{FlowPhase, FlowScope},
};
use crate::run::jitter;

impl NodeTask {
    /// Opens a source or a stage, and retries as long as that may help.
    pub(super) async fn open_with_retry<T>(&mut self, open: impl Fn(&Context) -> Result<T>) -> Result<T> {
        let mut attempt = 0;
        loop {
            match crate::run::catch_panic(|| open(&self.cx)) {
                Ok(opened) => return Ok(opened),
                Err(error) => {
                    attempt += 1;
                    self.wait_to_reopen(error, attempt).await?;
                }
            }
        }
    }

    /// Reports `error` and waits until the failed node may be reopened.
    ///
    /// # Errors
    /// `error`, if reopening would not help or the first failure must fail the flow.
    pub(super) async fn wait_to_reopen(&mut self, error: Error, attempt: u32) -> Result<()> {
        self.errors.record_failure(0, &error)?;
        let delay = reopen_delay(&error, attempt, self.jitter(attempt));
        if delay.is_some() {
            self.mark_started();
        }

        self.outbox.send_error(Item::default(), &error).await?;
        if self.plan.ports.is_empty() {
            self.inbox.progress.record_source_failure();
            // Commit the error item now, not after the recovery. A source has no half-processed input.
            self.commit(None).await?;
        }
        self.wait_to_retry(delay.ok_or(error)?).await
    }

    /// Waits for `delay` before a retry.
    ///
    /// # Errors
    /// Code `flow.left` if the flow stops meanwhile and all inputs are durable: the next start delivers the items
    /// again.
    pub(super) async fn wait_to_retry(&self, delay: Duration) -> Result<()> {
        self.flow.wait_to_retry(delay, self.inbox.has_only_durable_links()).await
    }

    pub(in crate::flow) fn jitter(&self, attempt: u32) -> f64 {
        jitter(self.flow.id, self.cx.key(), attempt)
    }
}

impl FlowScope {
    /// Waits for `delay`. If the node `can_leave` its items to the next start, a stop ends the wait with `flow.left`.
    pub(super) async fn wait_to_retry(&self, delay: Duration, can_leave: bool) -> Result<()> {
        tokio::select! {
            () = tokio::time::sleep(delay) => Ok(()),
            () = self.wait_for_phase(FlowPhase::Stopping), if can_leave => Err(deferred()),
        }
    }
}
