//! Tasks whose futures are dropped together with their owner.
//!
//! tokio drops the future of an aborted task some time later. Its port would still be bound when the gateway reopens,
//! so the owner drops the future itself.

use std::{
    future::poll_fn,
    sync::{Arc, Mutex},
    task::Poll,
};

use kailash_core::{locks::MutexExt, node::BoxFuture};
use tokio::task::JoinHandle;

/// The future of a task; `None` after the owner has dropped it.
type FutureSlot = Mutex<Option<BoxFuture<'static, bool>>>;

/// A task handle that drops the future synchronously when it is dropped.
pub(crate) struct OwnedTask {
    future: Arc<FutureSlot>,
    task: JoinHandle<bool>,
}

impl OwnedTask {
    /// Spawns `future`, whose output reports whether it succeeded.
    pub(crate) fn spawn(future: impl Future<Output = bool> + Send + 'static) -> Self {
        let future: BoxFuture<'static, bool> = Box::pin(future);
        let future = Arc::new(Mutex::new(Some(future)));
        let shared = Arc::clone(&future);
        let task = tokio::spawn(poll_fn(move |cx| match &mut *shared.locked() {
            Some(future) => future.as_mut().poll(cx),
            None => Poll::Ready(false),
        }));
        Self { future, task }
    }

    /// Waits for the task to end. Returns whether it succeeded.
    pub(super) async fn join(mut self) -> bool {
        (&mut self.task).await.unwrap_or(false)
    }
}

impl Drop for OwnedTask {
    fn drop(&mut self) {
        let future = self.future.locked().take();
        drop(future);
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn future_is_dropped_with_its_owner() {
        let resource = Arc::new(());
        let task_ref = Arc::clone(&resource);
        let task = OwnedTask::spawn(async move {
            std::future::pending::<()>().await;
            drop(task_ref);
            true
        });
        tokio::task::yield_now().await;
        assert_eq!(Arc::strong_count(&resource), 2);
        drop(task);
        assert_eq!(Arc::strong_count(&resource), 1);
        assert!(OwnedTask::spawn(async { true }).join().await);
    }
}
