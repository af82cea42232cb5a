//! Runs the blocking work of services off the executor.

use kailash_core::{Error, ErrorKind, Result};

/// Runs `job` on a thread that may block. Unlike `Context::blocking`, it works outside a run.
pub async fn blocking<T: Send + 'static>(job: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(job).await.unwrap_or_else(|error| {
        Err(match error.try_into_panic() {
            Ok(panic) => Error::panicked(&*panic),
            Err(_) => {
                Error::new(ErrorKind::Cancelled, "run.cancelled", "the executor shut down before the job ran")
            }
        })
    })
}
