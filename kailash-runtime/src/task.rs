//! Starts tokio tasks behind erased types, and paces those that poll.
//!
//! tokio compiles its task machinery again for each type of future or closure. These functions box
//! their argument, so tasks share that code. It costs an allocation; call tokio directly for a task per node or item.

pub(crate) mod chain;

use std::{
    any::Any,
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::LazyLock,
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Error, Result};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::{JoinError, JoinHandle, block_in_place},
    time::{Instant, Sleep, sleep_until},
};

/// Returns a handle to the current tokio executor.
///
/// # Errors
/// Kind `Invalid`, code `runtime.executor`, if there is none.
pub fn current_executor() -> Result<Handle> {
    Handle::try_current().map_err(|_| {
        Error::invalid("runtime.executor", "a run must be started inside a tokio executor")
            .with_hint("call it from async code under tokio, or use `execute`")
    })
}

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

/// Runs CPU work that borrows from its caller. Meanwhile another thread takes the other tasks of this one, if the executor
/// has several.
pub fn compute_in_place<T>(work: impl FnOnce() -> T) -> T {
    if can_hand_over_tasks() { block_in_place(work) } else { work() }
}

/// Makes a thread of any executor in this process hand its other tasks over, once expressions have kept it busy for a
/// millisecond. Cheap expressions thus run where they are, and costly ones hold up no request.
pub fn keep_executor_responsive() {
    kailash_core::expr::on_long_evaluation(|| {
        if can_hand_over_tasks() {
            // A thread that has taken the tasks keeps them, and this one then finishes its present task on its own.
            #[expect(clippy::disallowed_methods, reason = "tokio reports no event when it has taken them")]
            block_in_place(|| std::thread::sleep(HANDOVER_TIME));
        }
    });
}

/// The time in which another thread can wake up and take the tasks. If it is late, the next handover reaches it.
const HANDOVER_TIME: Duration = Duration::from_micros(200);

fn can_hand_over_tasks() -> bool {
    thread_local! {
        static IS_ALLOWED: Cell<Option<bool>> = const { Cell::new(None) };
    }

    let has_threads =
        Handle::try_current().is_ok_and(|executor| executor.runtime_flavor() == RuntimeFlavor::MultiThread);
    if !has_threads || tokio::task::try_id().is_none() {
        return false;
    }

    // Only a panic shows that the task belongs to a `LocalSet`, which cannot move to another thread.
    let is_allowed =
        IS_ALLOWED.get().unwrap_or_else(|| catch_unwind(AssertUnwindSafe(|| block_in_place(|| ()))).is_ok());
    IS_ALLOWED.set(Some(is_allowed));
    is_allowed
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
