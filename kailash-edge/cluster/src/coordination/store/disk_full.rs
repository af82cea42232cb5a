//! Retries the writes that a member depends on while its disk is full.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use kailash_core::Result;
use tokio_util::sync::CancellationToken;

use super::blocking;

/// The delay between two attempts on a full disk.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Retries writes on a full disk, and records whether one is waiting.
#[derive(Default)]
pub(super) struct DiskFullRetry {
    is_blocked: AtomicBool,
    closed: CancellationToken,
}

impl DiskFullRetry {
    /// Runs `write`, and retries it while the disk is full, until this is closed.
    ///
    /// # Errors
    /// The errors of `write`.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        write: impl FnOnce() -> Result<T> + Clone + Send + 'static,
    ) -> Result<T> {
        loop {
            let result = blocking(write.clone()).await;
            let is_full = result.as_ref().is_err_and(|error| error.code() == "log.full");
            self.is_blocked.store(is_full, Ordering::Relaxed);
            if !is_full || self.closed.run_until_cancelled(tokio::time::sleep(RETRY_DELAY)).await.is_none() {
                return result;
            }
        }
    }

    /// Returns when this is closed and `is_full` reports that another write waits for disk space.
    pub(super) async fn closed_while(&self, is_full: impl Fn() -> bool) {
        self.closed.cancelled().await;
        while !is_full() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Returns whether a write waits for disk space.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_blocked.load(Ordering::Relaxed)
    }

    /// Stops retrying: writes on a full disk fail from now on.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }
}
