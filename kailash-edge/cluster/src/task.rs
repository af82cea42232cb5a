//! Runs blocking work off the executor.

use kailash_core::{Error, Result};
use tokio::task::spawn_blocking;

/// Runs disk or CPU work off the executor. A panic in `work` becomes an internal error.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    spawn_blocking(work).await.map_err(|error| Error::internal(format!("a blocking task failed: {error}")))?
}
