//! How long a source waits for items within one pull.

use std::time::Duration;

use kailash_core::node::Emit;

/// The wait of a pull that nothing interrupts.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// Waits for `next`, which must be cancel-safe. Returns `None` if the pull has to return first.
pub async fn within_pull<T>(out: &mut dyn Emit, next: impl Future<Output = T>) -> Option<T> {
    let Some(interruption) = out.interruption() else {
        return tokio::time::timeout(MAX_WAIT, next).await.ok();
    };
    tokio::select! {
        biased;
        next = next => Some(next),
        () = interruption => None,
    }
}
