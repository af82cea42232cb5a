//! Starts tokio tasks behind erased types, and paces those that poll.
//!
//! tokio compiles its task machinery again for each type of future or closure. These functions box
//! their argument, so tasks share that code. It costs an allocation; call tokio directly for a task per node or item.

use std::{any::Any, sync::LazyLock, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Error, Result};
use tokio::{
    task::{JoinError, JoinHandle},
    time::{Instant, Sleep, sleep_until},
};

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(future.boxed())
}

/// Like [`tokio::task::spawn_blocking`]: `work` starts at once, and continues if the result is dropped.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> BoxFuture<'static, Result<T, JoinError>> {
    let task = spawn_erased(Box::new(move || Box::new(work())));
    Box::pin(async move {
        Ok(*task.await?.downcast().unwrap_or_else(|_| unreachable!("the task returns the result of `work`")))
    })
}

/// Runs disk or CPU work off the executor. A panic in `work` becomes an internal error.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    spawn_blocking(work).await.map_err(|error| Error::internal(format!("a blocking task failed: {error}")))?
}

type ErasedResult = Box<dyn Any + Send>;

fn spawn_erased(work: Box<dyn FnOnce() -> ErasedResult + Send>) -> JoinHandle<ErasedResult> {
    tokio::task::spawn_blocking(work)
}

/// Waits at most `period`, until the process is a multiple of it old. Tasks that poll with it share their wake-ups.
pub fn next_tick(period: Duration) -> Sleep {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let start = *START;
    let now = Instant::now();
    let passed = now.saturating_duration_since(start).as_nanos() % period.as_nanos().max(1);
    sleep_until(now + period - Duration::from_nanos_u128(passed))
}
