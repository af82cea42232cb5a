//! Runs the asynchronous part of a command.

use anyhow::{Context, Result};
use futures_util::FutureExt;

/// Runs `future` to completion on the current thread.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> Result<T> {
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build();
    Ok(executor.context("cannot start the async runtime")?.block_on(future.boxed_local()))
}
