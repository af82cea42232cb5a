//! Waiting for room on a full disk: whatever a member must write down before it goes on is tried until it is written.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use kailash_core::Result;
use tokio_util::sync::CancellationToken;

use super::blocking;

/// How long until a full disk is tried again.
const AGAIN: Duration = Duration::from_millis(200);

/// Who waits for room.
#[derive(Default)]
pub(super) struct Room {
    waits: AtomicBool,
    closed: CancellationToken,
}

impl Room {
    /// Does `work`, again and again while nothing but room lacks for it and nobody has closed this.
    ///
    /// # Errors
    /// Those of `work`.
    pub(super) async fn for_work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Clone + Send + 'static,
    ) -> Result<T> {
        loop {
            let done = blocking(work.clone()).await;
            let is_full = done.as_ref().is_err_and(|error| error.code() == "log.full");
            self.waits.store(is_full, Ordering::Relaxed);
            if !is_full || self.closed.run_until_cancelled(tokio::time::sleep(AGAIN)).await.is_none() {
                return done;
            }
        }
    }

    /// Returns when this is closed and `is_full` reports that another write waits for disk space.
    pub(super) async fn closed_while(&self, is_full: impl Fn() -> bool) {
        self.closed.cancelled().await;
        while !is_full() {
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Whether something waits.
    pub(super) fn is_wanted(&self) -> bool {
        self.waits.load(Ordering::Relaxed)
    }

    /// Lets nothing wait any more: what there is no room for fails.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }
}
