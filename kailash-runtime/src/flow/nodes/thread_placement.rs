//! Moves a node to a dedicated thread while its calls are slow, and back to the executor when they are quick.
//!
//! ```text
//! computes or blocks      thread
//! computes, bounded       executor ── calls are slow ──> thread ── calls are quick again ──> executor
//! anything else           executor
//! ```
//! A thread costs two context switches for each single item, many times the work of a filter.

use std::{
    future::poll_fn,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    task::Poll,
    time::{Duration, Instant},
};

use kailash_core::{
    Error, ErrorKind, Result, Text,
    locks::MutexExt,
    node::{BoxFuture, Outputs},
};
use tokio::{
    runtime::Handle,
    sync::oneshot,
    task::{coop::consume_budget, yield_now},
};

use super::node_task::NodeTask;

/// The average time that a call may take on the executor: about the cost of the context switches.
const CALL_BUDGET_US: u64 = 20;
/// A call after a pause may take a tenth of that pause, up to this. It is slow only because the processor's caches are cold.
const MAX_BUDGET_AFTER_PAUSE_US: u64 = 1000;
/// The accumulated time over budget that moves a node to a thread. It is longer than a preemption by the kernel.
const MAX_EXCESS_US: u64 = 5000;
/// The cap on the accumulated excess: 50,000 quick calls offset it.
const EXCESS_CAP_US: u64 = 1_000_000;

type NodeFuture = BoxFuture<'static, Result<Outputs>>;

/// The cost of the recent calls of a bounded node. Only that node writes it.
#[derive(Default)]
pub(in crate::flow) struct CallCost {
    excess_us: AtomicU64,
    is_slow: AtomicBool,
    last_end: Mutex<Option<Instant>>,
}

impl CallCost {
    fn record(&self, started: Instant, calls: usize) {
        let ended = Instant::now();
        let pause =
            started.saturating_duration_since(self.last_end.locked().replace(ended).unwrap_or(started));
        self.add(ended.saturating_duration_since(started), pause, calls.max(1) as u64);
    }

    /// Returns whether the node has to move.
    fn add(&self, elapsed: Duration, pause: Duration, calls: u64) -> bool {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let budget = (micros(pause) / 10).min(MAX_BUDGET_AFTER_PAUSE_US).max(calls * CALL_BUDGET_US);
        let excess = self.excess_us.load(Relaxed).saturating_add(micros(elapsed)).saturating_sub(budget);
        self.excess_us.store(excess.min(EXCESS_CAP_US), Relaxed);
        let was_slow = self.is_slow.load(Relaxed);
        let is_slow = excess > if was_slow { 0 } else { MAX_EXCESS_US };
        self.is_slow.store(is_slow, Relaxed);
        is_slow != was_slow
    }

    /// Runs `future` to completion, or until `is_slow` no longer describes the calls.
    async fn run_while(&self, is_slow: bool, future: &mut NodeFuture) -> Option<Result<Outputs>> {
        poll_fn(|cx| match self.is_slow.load(Relaxed) == is_slow {
            true => future.as_mut().poll(cx).map(Some),
            false => Poll::Ready(None),
        })
        .await
    }
}

impl NodeTask {
    /// Records `calls` that have just ended.
    pub(super) fn record_cost(&self, started: Instant, calls: usize) {
        if let Some(cost) = &self.cost {
            cost.record(started, calls);
        }
    }

    /// Whether its calls take so long that the node needs a thread.
    pub(super) fn is_slow(&self) -> bool {
        self.cost.as_ref().is_some_and(|cost| cost.is_slow.load(Relaxed))
    }

    /// Lets [`run_bounded`] move the node if its last calls have changed whether it is slow.
    pub(super) async fn yield_to_move(&mut self, was_slow: bool) {
        if self.is_slow() == was_slow {
            consume_budget().await;
        } else {
            yield_now().await;
        }
    }
}

/// Runs `task` on the executor while its calls are quick, and on a thread while they are slow.
pub(in crate::flow) async fn run_bounded(name: Text, task: NodeTask, cost: Arc<CallCost>) -> Result<Outputs> {
    let mut future: NodeFuture = Box::pin(task.run());
    loop {
        if let Some(result) = cost.run_while(false, &mut future).await {
            return result;
        }
        // Send the future only once the thread exists, so that a failed spawn does not lose the node.
        let (sender, receiver) = oneshot::channel::<NodeFuture>();
        let slow = Arc::clone(&cost);
        let thread = spawn_on_thread(&name, async move {
            let mut future = receiver.await.map_err(|_| thread_ended())?;
            Ok((slow.run_while(true, &mut future).await, future))
        });
        let thread = match thread {
            Ok(thread) => thread,
            Err(error) => {
                tracing::warn!(node = %name, %error, "cannot start a thread for a slow node");
                return future.await;
            }
        };
        sender.send(future).map_err(|_| thread_ended())?;
        future = match thread.await? {
            (Some(result), _) => return result,
            (None, future) => future,
        };
    }
}

/// Runs `future` of `node` on a dedicated thread. Tokio's blocking pool is meant for short jobs.
///
/// # Errors
/// Kind `Unavailable`, code `flow.thread`.
pub(in crate::flow) fn spawn_on_thread<T, F>(
    node: &str,
    future: F,
) -> Result<impl Future<Output = Result<T>> + use<T, F>>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    let executor = Handle::current();
    let (sender, receiver) = oneshot::channel();
    let run = move || drop(sender.send(executor.block_on(future)));
    let thread = std::thread::Builder::new().name(format!("flow-{node}").chars().take(15).collect());
    let spawn_error =
        |error: std::io::Error| Error::new(ErrorKind::Unavailable, "flow.thread", error.to_string());
    thread.spawn(run).map_err(spawn_error)?;
    Ok(async { receiver.await.unwrap_or_else(|_| Err(thread_ended())) })
}

fn thread_ended() -> Error {
    Error::internal("the thread of a node exited unexpectedly")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_moves_when_its_calls_are_slow_on_average() {
        let cost = CallCost::default();
        let calls_until_move =
            |micros| (1..100_000).find(|_| cost.add(Duration::from_micros(micros), Duration::ZERO, 1));
        assert_eq!(calls_until_move(CALL_BUDGET_US), None);
        assert!(!cost.add(Duration::from_millis(4), Duration::ZERO, 1), "one preemption");
        assert_eq!(calls_until_move(0), None);
        assert_eq!(calls_until_move(CALL_BUDGET_US + 100), Some(51));
        assert_eq!(calls_until_move(CALL_BUDGET_US - 10), Some(510));
        assert!(cost.add(Duration::from_secs(3600), Duration::ZERO, 1));
        assert_eq!(calls_until_move(0), Some(50_000));
    }

    #[test]
    fn rare_calls_move_a_node_only_if_they_would_hold_up_the_executor() {
        let cost = CallCost::default();
        let pause = Duration::from_millis(100);
        let calls_until_move =
            |micros| (1..100_000).find(|_| cost.add(Duration::from_micros(micros), pause, 1));

        assert_eq!(calls_until_move(200), None);
        assert_eq!(calls_until_move(2000), Some(6));
    }
}
