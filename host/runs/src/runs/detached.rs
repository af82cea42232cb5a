//! Protects an operation on a run from the cancellation of its caller.

use kailash_core::{Error, Result};
use kailash_runtime::task;

/// Runs `future` on a separate task, so that it completes even if the caller is cancelled.
pub(super) async fn run_detached<T: Send + 'static, E: From<Error> + Send + 'static>(
    future: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Result<T, E> {
    let result = task::spawn(future).await;
    result.unwrap_or_else(|error| {
        Err(Error::internal(format!("a detached operation on a run failed: {error}")).into())
    })
}
