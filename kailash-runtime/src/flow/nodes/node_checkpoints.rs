//! How a node task commits its checkpoints, and waits for the disk or for room in its links.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures_util::FutureExt;
use kailash_core::{
    Result,
    node::{Outputs, is_runtime_entry},
};

use super::{node_task::NodeTask, scope::FlowPhase};
use crate::flow::storage::durable::EncodedCheckpoint;

impl NodeTask {
    /// Commits a checkpoint if the node has durable links, then waits while they apply backpressure.
    pub(in crate::flow) async fn checkpoint(&mut self) -> Result<()> {
        self.commit(None).await?;
        self.wait_for_room(&self.errors.counters.activity.lacks_room).await
    }

    /// Waits while the durable links of the node apply backpressure. It sets `lacks_room` meanwhile if one is full.
    pub(super) async fn wait_for_room(&self, lacks_room: &AtomicBool) -> Result<()> {
        let Some(checkpoints) = &self.checkpoints else { return Ok(()) };
        match checkpoints.wait_for_capacity().now_or_never() {
            Some(result) => result,
            None => {
                // The consumer may be waiting for a commit, and a sync interval must not limit the throughput.
                checkpoints.commit_within(Duration::ZERO);
                lacks_room.store(checkpoints.ledger().index().has_full_link(), Relaxed);
                let result = tokio::select! {
                    result = checkpoints.wait_for_capacity() => result,
                    // Consumers free no more capacity, and few items are still to come.
                    () = self.flow.wait_for_phase(FlowPhase::Stopping) => checkpoints.flush().await,
                };
                lacks_room.store(false, Relaxed);
                result
            }
        }
    }

    /// Waits until a node with side effects may have the next ones. Its last checkpoint must be on disk for that, so that a
    /// crash repeats only one batch. A sync interval lifts this rule, unless the node `relies_on_state` that it has stored.
    pub(super) async fn wait_before_effects(&self, relies_on_state: bool) -> Result<()> {
        let Some(checkpoints) = self.checkpoints.as_ref().filter(|_| self.plan.has_effects) else {
            return Ok(());
        };
        if relies_on_state || checkpoints.sync_interval().is_zero() {
            checkpoints.flush().await?;
        }
        Ok(())
    }

    /// Returns whether all checkpoints are on disk.
    ///
    /// # Errors
    /// The error that has failed the ledger.
    pub(super) fn is_on_disk(&self) -> Result<bool> {
        let Some(checkpoints) = &self.checkpoints else { return Ok(true) };
        Ok(checkpoints.wait_for_disk().now_or_never().transpose()?.is_some())
    }

    /// Waits until all checkpoints are on disk.
    pub(in crate::flow) async fn flush(&self) -> Result<()> {
        match &self.checkpoints {
            Some(checkpoints) => checkpoints.flush().await,
            None => Ok(()),
        }
    }

    /// Writes the dead letters of the batch, and commits a checkpoint without waiting for the disk. Does nothing for a node
    /// without durable links.
    pub(in crate::flow) async fn commit(&mut self, final_outputs: Option<&Outputs>) -> Result<()> {
        match self.encode_checkpoint(final_outputs).await? {
            Some(checkpoint) => checkpoint.append(),
            None => Ok(()),
        }
    }

    /// Returns the checkpoint that [`commit`](Self::commit) would append. The caller must append it.
    pub(super) async fn encode_checkpoint(
        &mut self,
        final_outputs: Option<&Outputs>,
    ) -> Result<Option<EncodedCheckpoint>> {
        if self.may_change_held_state() {
            self.report_held_state();
        }

        let Some(checkpoints) = &mut self.checkpoints else { return Ok(None) };
        if let Some(letters) = &mut self.outbox.dead_letters {
            letters.flush().await?;
            checkpoints.record_changes(Some(&mut letters.state));
        }
        let errors = &self.errors;
        checkpoints.encode(
            self.inbox.durable_links(),
            self.outbox.take_uncommitted(),
            final_outputs,
            |error| errors.record_failure(1, error),
        )
    }

    /// The search for a state takes long among many entries that are none, such as the clocks of keys.
    fn may_change_held_state(&self) -> bool {
        match (&self.plan.state, &self.checkpoints) {
            (Some(state), Some(checkpoints)) => checkpoints.changed_keys().any(|key| state.has_entry(key)),
            _ => true,
        }
    }

    /// Unless its type declares more, the state of a source, or of a sink with one input, is only a position.
    pub(super) fn report_held_state(&self) {
        let Some(checkpoints) = &self.checkpoints else { return };
        let inputs = self.plan.ports.len();
        let passes_items_on = || (0..self.plan.outputs.len()).any(|port| self.outbox.is_linked(port));
        let holds_state = match &self.plan.state {
            Some(state) => checkpoints.keys().any(|key| state.has_entry(key)),
            None if inputs > 1 || inputs == 1 && passes_items_on() => {
                checkpoints.keys().any(|key| !is_runtime_entry(key))
            }
            None => false,
        };
        // One replica cannot speak for the others.
        if holds_state || self.plan.replicas == 1 {
            self.errors.counters.holds_state.store(holds_state, Relaxed);
        }
    }
}
