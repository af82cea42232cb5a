//! Where a node of a flow runs: as a task of the executor, or on a thread of its own.
//!
//! ```text
//! computes or blocks      thread
//! computes, bounded       executor ── calls are slow ──> thread ── calls are quick again ──> executor
//! anything else           executor
//! ```
//! A thread costs two switches for each item that arrives alone, many times the work of a filter.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    task::Poll,
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Text,
    node::{BoxFuture, Outputs},
};
use tokio::{
    runtime::Handle,
    sync::oneshot,
    task::{coop::consume_budget, yield_now},
};

use super::member::Member;

/// What a call may take on average on the executor, in µs: about the cost of the thread switches.
const QUICK_US: u64 = 20;
/// How much time beyond that moves a node to a thread, in µs: more than the kernel takes away in a preemption.
const MAX_EXCESS_US: u64 = 5000;
/// The most excess that is remembered, in µs: 50,000 quick calls make up for it.
const EXCESS_CAP_US: u64 = 1_000_000;

type Work = BoxFuture<'static, Result<Outputs>>;

/// How slow the recent calls of a bounded node were. Only that node writes it.
#[derive(Default)]
pub(super) struct CallCost {
    excess_us: AtomicU64,
    is_slow: AtomicBool,
}

impl CallCost {
    /// Counts a call, and gives [`run_bounded`] the chance to move the node.
    pub(super) async fn note(&self, took: Duration) {
        if self.add(took) {
            yield_now().await;
        } else {
            consume_budget().await;
        }
    }

    /// Returns whether the node has to move.
    fn add(&self, took: Duration) -> bool {
        let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let excess = self.excess_us.load(Relaxed).saturating_add(took).saturating_sub(QUICK_US);
        self.excess_us.store(excess.min(EXCESS_CAP_US), Relaxed);
        let was_slow = self.is_slow.load(Relaxed);
        let is_slow = excess > if was_slow { 0 } else { MAX_EXCESS_US };
        self.is_slow.store(is_slow, Relaxed);
        is_slow != was_slow
    }

    /// Runs `work` to its end, or until `is_slow` no longer describes the calls.
    async fn run_while(&self, is_slow: bool, work: &mut Work) -> Option<Result<Outputs>> {
        poll_fn(|cx| match self.is_slow.load(Relaxed) == is_slow {
            true => work.as_mut().poll(cx).map(Some),
            false => Poll::Ready(None),
        })
        .await
    }
}

/// Runs `member` on the executor while its calls are quick, and on a thread while they are slow.
pub(super) async fn run_bounded(name: Text, member: Member, cost: Arc<CallCost>) -> Result<Outputs> {
    let mut work: Work = Box::pin(member.run());
    loop {
        if let Some(done) = cost.run_while(false, &mut work).await {
            return done;
        }
        // Handed over once the thread exists, so that the node is not lost without one.
        let ((sender, receiver), slow) = (oneshot::channel::<Work>(), Arc::clone(&cost));
        let thread = on_a_thread(&name, async move {
            let mut work = receiver.await.map_err(|_| thread_ended())?;
            Ok((slow.run_while(true, &mut work).await, work))
        });
        let thread = match thread {
            Ok(thread) => thread,
            Err(error) => {
                tracing::warn!(node = %name, %error, "cannot start a thread for a slow node");
                return work.await;
            }
        };
        sender.send(work).map_err(|_| thread_ended())?;
        work = match thread.await? {
            (Some(done), _) => return done,
            (None, work) => work,
        };
    }
}

/// Runs `work` of `node` on a thread of its own: those that tokio has for blocking work are for short work.
///
/// # Errors
/// Kind `Unavailable`, code `flow.thread`.
pub(super) fn on_a_thread<T, F>(node: &str, work: F) -> Result<impl Future<Output = Result<T>> + use<T, F>>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    let (executor, (sender, receiver)) = (Handle::current(), oneshot::channel());
    let work = move || drop(sender.send(executor.block_on(work)));
    let thread = std::thread::Builder::new().name(format!("flow-{node}").chars().take(15).collect());
    let lost = |error: std::io::Error| Error::new(ErrorKind::Unavailable, "flow.thread", error.to_string());
    thread.spawn(work).map_err(lost)?;
    Ok(async { receiver.await.unwrap_or_else(|_| Err(thread_ended())) })
}

fn thread_ended() -> Error {
    Error::internal("the thread of a node ended")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_moves_when_its_calls_are_slow_on_average() {
        let cost = CallCost::default();
        let calls_until_move = |micros| (1..100_000).find(|_| cost.add(Duration::from_micros(micros)));
        assert_eq!(calls_until_move(QUICK_US), None);
        assert!(!cost.add(Duration::from_millis(4)), "one preemption");
        assert_eq!(calls_until_move(0), None);
        assert_eq!(calls_until_move(QUICK_US + 100), Some(51));
        assert_eq!(calls_until_move(QUICK_US - 10), Some(510));
        assert!(cost.add(Duration::from_secs(3600)));
        assert_eq!(calls_until_move(0), Some(50_000));
    }
}
