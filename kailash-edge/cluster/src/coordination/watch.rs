//! Watches the changes of the replicated state in log order, from any retained index.

use std::collections::VecDeque;

use super::{
    Coordinator, coordinator::stopped_error, raft::watch::Receiver, state::Change, store::MachineStore,
};
use kailash_core::Result;

/// A stream of state changes, in the order in which this member applies them.
pub struct Watch {
    machine: MachineStore,
    progress: Receiver<u64>,
    next: u64,
    buffered: VecDeque<Change>,
}

impl Coordinator {
    /// Watches the changes from log index `from`, including those that are already applied. To resume a watch on any
    /// member, pass the index of its last change plus one.
    #[must_use]
    pub fn watch(&self, from: u64) -> Watch {
        let machine = self.0.machine.clone();
        Watch { progress: machine.progress(), machine, next: from, buffered: VecDeque::new() }
    }
}

impl Watch {
    /// Waits for the next change.
    ///
    /// # Errors
    /// Kind `Missing`, code `watch.forgotten`, if the changes were evicted from the history; their effect is in the
    /// state. Kind `Unavailable`, code `coordinate.stopped`.
    pub async fn next(&mut self) -> Result<Change> {
        loop {
            if let Some(change) = self.buffered.pop_front() {
                return Ok(change);
            }
            let from = self.next;
            self.progress
                .wait_for(|next| *next > from)
                .await
                .map_err(|_| stopped_error(&"its state machine has shut down"))?;
            let history = self.machine.history();
            self.buffered = history.since(from)?.into();
            self.next = history.next();
        }
    }
}
