//! Waits for the lock of a folder that a stopped host of this process has not released yet.
//!
//! Raft's workers and writes on blocking threads end after `Host::stop` has returned.

use std::time::Duration;

use kailash_core::Result;
use tokio::time::{Instant, sleep};

const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(10);

/// Repeats `open` for a short time while it fails with `log.locked`.
pub async fn when_unlocked<T>(mut open: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match open() {
            Err(error) if error.code() == "log.locked" && Instant::now() < deadline => {}
            opened => return opened,
        }
        sleep(LOCK_RETRY_DELAY).await;
    }
}
