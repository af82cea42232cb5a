//! The appends that the log has accepted and that are not durable yet.

use std::sync::Mutex;

use kailash_core::{Error, Result, locks::MutexExt};
use tokio::sync::Notify;

/// Counts the appends in flight, so that other writes can wait for them.
#[derive(Default)]
pub(super) struct AppendBacklog {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    appends: usize,
    bytes: usize,
    /// The error of the first failed append or purge. No later write may report success.
    failure: Option<Error>,
}

impl AppendBacklog {
    /// Counts an append of `bytes` that is about to be queued.
    pub(super) fn add(&self, bytes: usize) {
        let mut state = self.state.locked();
        state.appends += 1;
        state.bytes += bytes;
    }

    /// Records that an append of `bytes` is durable or has failed.
    pub(super) fn complete(&self, bytes: usize, failure: Option<Error>) {
        let mut state = self.state.locked();
        state.appends -= 1;
        state.bytes -= bytes;
        state.failure = state.failure.take().or(failure);
        drop(state);
        self.changed.notify_waiters();
    }

    /// Records the failure of a write in the background, so that the next write reports it.
    pub(super) fn fail(&self, failure: Error) {
        self.state.locked().failure.get_or_insert(failure);
        self.changed.notify_waiters();
    }

    /// Waits until all appends are durable.
    ///
    /// # Errors
    /// The failure of an earlier append.
    pub(super) async fn drained(&self) -> Result<()> {
        self.wait_until(|state| state.appends == 0).await
    }

    /// Waits until at most `max_bytes` are in flight.
    ///
    /// # Errors
    /// The failure of an earlier append.
    pub(super) async fn wait_for_capacity(&self, max_bytes: usize) -> Result<()> {
        self.wait_until(|state| state.bytes <= max_bytes).await
    }

    async fn wait_until(&self, condition: impl Fn(&State) -> bool) -> Result<()> {
        loop {
            let changed = self.changed.notified();
            {
                let state = self.state.locked();
                if let Some(failure) = &state.failure {
                    return Err(failure.clone());
                }
                if condition(&state) {
                    return Ok(());
                }
            }
            changed.await;
        }
    }
}
