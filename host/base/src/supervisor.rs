//! Supervises the background tasks of a host: restarts failed tasks, and stops all tasks in order.

use std::{
    future::Future,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use kailash_core::{
    Error, Result, Retry,
    exec::{Backoff, Jitter, RetryPolicy},
    locks::MutexExt,
    node::BoxFuture,
};
use kailash_runtime::task;
use tokio::{sync::Notify, task::JoinHandle, time::Instant};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::AbortOnDropHandle,
};

/// The delays before a failed task restarts.
const RESTART_POLICY: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    delay_ms: 100,
    max_delay_ms: 30_000,
    backoff: Backoff::Exponential,
    jitter: Jitter::None,
};

/// A task that ran this long counts as healthy, so its next failure resets the backoff.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(60);

/// Exponential backoff between restarts. It resets after a period without failure.
pub struct RestartBackoff {
    attempt: u32,
    started: Instant,
}

impl RestartBackoff {
    /// Creates the backoff for a task that starts now.
    pub fn start() -> Self {
        Self { attempt: 0, started: Instant::now() }
    }

    /// Records a failure with `error`, and returns the delay before the restart.
    pub fn next_delay(&mut self, error: Error) -> Duration {
        self.attempt = if self.started.elapsed() > BACKOFF_RESET_AFTER { 1 } else { self.attempt + 1 };
        RESTART_POLICY.next_delay(self.attempt, &error.with_retry(Retry::Now), 0.0).unwrap_or_default()
    }

    /// Records that the task restarts now.
    pub fn record_start(&mut self) {
        self.started = Instant::now();
    }
}

/// The reaction to the failure of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailurePolicy {
    /// The task restarts after a delay that grows with each failure.
    Restart,
    /// The host stops.
    StopHost,
}

/// Runs tasks, and stops them in reverse start order. Dropping it stops all tasks at once, for example when startup
/// fails.
#[derive(Default)]
pub struct Supervisor {
    tasks: Mutex<Vec<SupervisedTask>>,
    /// Notified when an essential task fails.
    failed: Arc<Notify>,
    ignores_tasks: bool,
}

type TaskFactory = Box<dyn Fn(CancellationToken) -> BoxFuture<'static, Result<()>> + Send + Sync>;

struct SupervisedTask {
    name: &'static str,
    /// Cancels the task when dropped.
    stop: DropGuard,
    handle: JoinHandle<()>,
}

impl Supervisor {
    /// Starts a task. `make_future` creates its future, and again after a failure if `policy` restarts it. The future
    /// must end when its token is cancelled.
    pub fn start<F, Fut>(&mut self, name: &'static str, policy: FailurePolicy, make_future: F)
    where
        F: Fn(CancellationToken) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        self.start_boxed(name, policy, Box::new(move |stop| Box::pin(make_future(stop))));
    }

    /// Makes [`Supervisor::start`] do nothing from now on.
    pub fn ignore_further_tasks(&mut self) {
        self.ignores_tasks = true;
    }

    fn start_boxed(&mut self, name: &'static str, policy: FailurePolicy, make_future: TaskFactory) {
        if self.ignores_tasks {
            return;
        }
        let stop = CancellationToken::new();
        let token = stop.clone();
        let failed = Arc::clone(&self.failed);
        let handle = task::spawn(async move {
            let mut backoff = RestartBackoff::start();
            // A panic is a failure like any other.
            while let Err(error) = join(AbortOnDropHandle::new(task::spawn(make_future(token.clone())))).await
            {
                tracing::error!(target: "kailash::host::supervisor", task = name, %error, "a task of the host failed");
                if token.is_cancelled() {
                    return;
                }
                if policy == FailurePolicy::StopHost {
                    failed.notify_one();
                    return;
                }
                tokio::select! {
                    () = tokio::time::sleep(backoff.next_delay(error)) => {}
                    () = token.cancelled() => return,
                }
                backoff.record_start();
            }
        });
        let tasks = self.tasks.get_mut().unwrap_or_else(PoisonError::into_inner);
        tasks.push(SupervisedTask { name, stop: stop.drop_guard(), handle });
    }

    /// Waits until an essential task has failed.
    pub async fn failed(&self) {
        self.failed.notified().await;
    }

    /// Stops every task, and aborts each one that takes longer than `stop_timeout`.
    pub async fn stop(&self, stop_timeout: Duration) {
        while let Some(SupervisedTask { name, stop, handle }) = self.pop_last() {
            drop(stop);
            let abort = handle.abort_handle();
            if tokio::time::timeout(stop_timeout, handle).await.is_err() {
                tracing::warn!(
                    target: "kailash::host::supervisor",
                    task = name,
                    "a task of the host did not stop in time and was aborted"
                );
                abort.abort();
            }
        }
    }

    /// Removes the most recently started task.
    fn pop_last(&self) -> Option<SupervisedTask> {
        self.tasks.locked().pop()
    }
}

async fn join(task: AbortOnDropHandle<Result<()>>) -> Result<()> {
    task.await.unwrap_or_else(|error| Err(Error::internal(format!("the task did not complete: {error}"))))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failed_task_restarts_until_it_succeeds() {
        let calls = Arc::new(AtomicU32::new(0));
        let ended = Arc::new(Notify::new());
        let mut supervisor = Supervisor::default();
        let counted = Arc::clone(&calls);
        let notify = Arc::clone(&ended);
        supervisor.start("fails twice", FailurePolicy::Restart, move |_| {
            let call = counted.fetch_add(1, Ordering::SeqCst);
            let notify = Arc::clone(&notify);
            async move {
                match call {
                    0 => Err(Error::internal("no")),
                    1 => panic!("the task panics"),
                    _ => {
                        notify.notify_one();
                        Ok(())
                    }
                }
            }
        });
        ended.notified().await;
        assert_eq!(calls.load(Ordering::SeqCst), 3);
    }

    #[tokio::test]
    async fn the_failure_of_an_essential_task_is_reported() {
        let mut supervisor = Supervisor::default();
        supervisor.start("fails", FailurePolicy::StopHost, |_| async { Err(Error::internal("no")) });
        supervisor.failed().await;
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_stop_in_reverse_order_and_a_stuck_task_is_aborted() {
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut supervisor = Supervisor::default();
        for name in ["first", "second"] {
            let order = Arc::clone(&order);
            supervisor.start(name, FailurePolicy::Restart, move |stop| {
                let order = Arc::clone(&order);
                async move {
                    stop.cancelled().await;
                    order.lock().unwrap().push(name);
                    Ok(())
                }
            });
        }
        let held = Arc::new(());
        let weak = Arc::downgrade(&held);
        supervisor.start("deaf", FailurePolicy::Restart, move |_| {
            let held = Arc::clone(&held);
            async move {
                std::future::pending::<()>().await;
                drop(held);
                Ok(())
            }
        });
        supervisor.stop(Duration::from_secs(1)).await;
        assert_eq!(*order.lock().unwrap(), ["second", "first"]);
        let released = async {
            while weak.strong_count() > 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(1), released)
            .await
            .expect("an aborted task releases its resources");
    }

    #[tokio::test]
    async fn dropping_the_supervisor_stops_its_tasks() {
        let mut supervisor = Supervisor::default();
        let stopped = Arc::new(Notify::new());
        let notify = Arc::clone(&stopped);
        supervisor.start("listens", FailurePolicy::Restart, move |stop| {
            let notify = Arc::clone(&notify);
            async move {
                stop.cancelled().await;
                notify.notify_one();
                Ok(())
            }
        });
        drop(supervisor);
        stopped.notified().await;
    }
}
