//! Chains: a quick node runs in the task that has given it work, right after the node that has woken it.
//!
//! ```text
//! task of the source:   source ──wakes──> filter ──wakes──> map ──wakes──> sink     then the commit log is woken
//! ```
//! A message thus passes a row of nodes without the scheduler, which would wake a second thread, and all their checkpoints
//! are in one commit. Each node keeps its own task, so a chain needs no plan. It ends wherever a node waits, and a node that
//! is busy runs in its own task until it is quick again.

use std::{
    cell::RefCell,
    collections::VecDeque,
    future::poll_fn,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Wake, Waker},
    thread::Thread,
    time::{Duration, Instant},
};

use kailash_core::{
    Result, RunId,
    locks::MutexExt,
    node::{BoxFuture, Outputs},
};

/// The number of nodes that one chain runs. Two nodes that keep waking each other then return to their own tasks.
const MAX_STEPS: usize = 64;

/// A node is busy once it has worked this much longer than a quarter of the time. Another core is then worth waking.
const MAX_EXCESS: Duration = Duration::from_millis(2);
/// The cap on that excess, so that a node is quick again after a second without work.
const EXCESS_CAP: Duration = Duration::from_millis(250);

type NodeFuture = BoxFuture<'static, Result<Outputs>>;

thread_local! {
    static CHAIN: RefCell<RunningChain> = RefCell::default();
}

#[derive(Default)]
struct RunningChain {
    /// The start of the flow whose nodes may join. `None` outside of a chain.
    flow: Option<RunId>,
    woken: VecDeque<Arc<ChainedNode>>,
    steps: usize,
    to_unpark: Option<Thread>,
}

struct ChainedNode {
    flow: RunId,
    is_busy: AtomicBool,
    slot: Mutex<NodeSlot>,
}

struct NodeSlot {
    /// `None` while a task polls it, and after its end.
    future: Option<NodeFuture>,
    result: Option<Result<Outputs>>,
    own_task: Waker,
    /// Whether a task has tried to poll the future while another one had it.
    is_wanted: bool,
    is_abandoned: bool,
    excess: Duration,
    polled_at: Instant,
}

/// Runs the `future` of a node of `flow`, in its own task or in the chain of one that wakes it.
pub(crate) async fn run_chained(flow: RunId, future: NodeFuture) -> Result<Outputs> {
    let slot = NodeSlot {
        future: Some(future),
        result: None,
        own_task: Waker::noop().clone(),
        is_wanted: false,
        is_abandoned: false,
        excess: Duration::ZERO,
        polled_at: Instant::now(),
    };
    let node =
        OwnedNode(Arc::new(ChainedNode { flow, is_busy: AtomicBool::new(false), slot: Mutex::new(slot) }));
    poll_fn(|cx| node.poll(cx)).await
}

/// Unparks `thread` when the present chain has ended, or at once outside of one.
pub(crate) fn unpark_after_chain(thread: &Thread) {
    let defer = |chain: &RefCell<RunningChain>| {
        let mut chain = chain.borrow_mut();
        // Only a node that stops another flow wakes a second thread.
        chain.flow.is_some() && chain.to_unpark.get_or_insert_with(|| thread.clone()).id() == thread.id()
    };
    if !CHAIN.try_with(defer).unwrap_or(false) {
        thread.unpark();
    }
}

/// The node as its own task holds it. The wakers of a future refer to its node, so the future must be dropped from here.
struct OwnedNode(Arc<ChainedNode>);

impl OwnedNode {
    fn poll(&self, cx: &Context<'_>) -> Poll<Result<Outputs>> {
        let node = &self.0;
        node.slot.locked().own_task.clone_from(cx.waker());

        if node.is_busy.load(Relaxed) || CHAIN.with_borrow(|chain| chain.flow.is_some()) {
            node.step();
        } else {
            let chain = ChainGuard::begin(node.flow);
            node.step();
            while let Some(next) = chain.next() {
                next.step();
            }
        }

        match node.slot.locked().result.take() {
            Some(result) => Poll::Ready(result),
            None => Poll::Pending,
        }
    }
}

impl Drop for OwnedNode {
    fn drop(&mut self) {
        let mut slot = self.0.slot.locked();
        slot.is_abandoned = true;
        let future = slot.future.take();
        drop(slot);
        drop(future);
    }
}

/// Ends the chain of this thread when it is dropped, also after a panic.
struct ChainGuard;

impl ChainGuard {
    fn begin(flow: RunId) -> Self {
        CHAIN.with_borrow_mut(|chain| {
            chain.flow = Some(flow);
            chain.steps = 0;
        });
        Self
    }

    fn next(&self) -> Option<Arc<ChainedNode>> {
        CHAIN.with_borrow_mut(|chain| chain.woken.pop_front())
    }
}

impl Drop for ChainGuard {
    fn drop(&mut self) {
        let to_unpark = CHAIN.with_borrow_mut(|chain| {
            chain.flow = None;
            chain.to_unpark.take()
        });
        to_unpark.iter().for_each(Thread::unpark);

        while let Some(node) = self.next() {
            node.wake_own_task();
        }
    }
}

impl ChainedNode {
    /// Polls the node once, unless another task is doing so.
    fn step(self: &Arc<Self>) {
        let mut slot = self.slot.locked();
        let Some(mut future) = slot.future.take() else {
            slot.is_wanted = true;
            return;
        };
        drop(slot);

        let started = Instant::now();
        let polled = future.as_mut().poll(&mut Context::from_waker(&Waker::from(Arc::clone(self))));
        let ended = Instant::now();

        let mut slot = self.slot.locked();
        let allowance = ended.saturating_duration_since(slot.polled_at) / 4;
        let earlier_excess = slot.excess.saturating_sub(allowance);
        slot.excess = (earlier_excess + ended.saturating_duration_since(started)).min(EXCESS_CAP);
        slot.polled_at = ended;
        self.is_busy.store(slot.excess > MAX_EXCESS, Relaxed);

        let must_wake = polled.is_ready() || std::mem::take(&mut slot.is_wanted);
        if polled.is_pending() && !slot.is_abandoned {
            slot.future = Some(future);
            drop(slot);
        } else {
            // The flow may start again once it has the result, so the node must have released its ledger by then.
            drop(slot);
            drop(future);
        }

        if let Poll::Ready(result) = polled {
            self.slot.locked().result = Some(result);
        }
        if must_wake {
            self.wake_own_task();
        }
    }

    fn wake_own_task(&self) {
        let own_task = self.slot.locked().own_task.clone();
        own_task.wake();
    }

    /// Adds the node to the chain of this thread, if there is one that takes it.
    fn join_chain(self: &Arc<Self>) -> bool {
        let join = |chain: &RefCell<RunningChain>| {
            let mut chain = chain.borrow_mut();
            if chain.flow != Some(self.flow) || chain.steps >= MAX_STEPS {
                return false;
            }
            if !chain.woken.iter().any(|node| Arc::ptr_eq(node, self)) {
                chain.woken.push_back(Arc::clone(self));
                chain.steps += 1;
            }
            true
        };
        !self.is_busy.load(Relaxed) && CHAIN.try_with(join).unwrap_or(false)
    }
}

impl Wake for ChainedNode {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.join_chain() {
            self.wake_own_task();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        sync::{mpsc, oneshot},
        task,
    };

    use super::*;

    /// Returns whether a node of the flow `other` gets its second message in the task of the node that sends it. It works
    /// for `first_takes` on the first.
    async fn is_chained(other: RunId, first_takes: Duration) -> bool {
        let (send, mut receive) = mpsc::unbounded_channel();
        let (ready, is_ready) = oneshot::channel();
        let (report, receiving_task) = oneshot::channel();
        let receiver = async move {
            let started = Instant::now();
            while started.elapsed() < first_takes {}
            ready.send(()).unwrap();
            let sending_task = receive.recv().await.unwrap();
            report.send(task::id() == sending_task).unwrap();
            Ok(Outputs::default())
        };
        let receiver = tokio::spawn(run_chained(other, Box::pin(receiver)));
        is_ready.await.unwrap();

        let sender = async move {
            send.send(task::id()).unwrap();
            Ok(Outputs::default())
        };
        tokio::spawn(run_chained(RunId::from_u128(1), Box::pin(sender))).await.unwrap().unwrap();
        receiver.await.unwrap().unwrap();
        receiving_task.await.unwrap()
    }

    #[tokio::test]
    async fn quick_node_runs_in_the_task_that_wakes_it() {
        // A preemption makes a node look busy.
        let mut attempts = 0;
        while !is_chained(RunId::from_u128(1), Duration::ZERO).await {
            attempts += 1;
            assert!(attempts < 100);
        }
    }

    #[tokio::test]
    async fn busy_node_runs_in_its_own_task() {
        assert!(!is_chained(RunId::from_u128(1), 2 * MAX_EXCESS).await);
    }

    #[tokio::test]
    async fn node_of_another_flow_runs_in_its_own_task() {
        assert!(!is_chained(RunId::from_u128(2), Duration::ZERO).await);
    }

    #[tokio::test]
    async fn aborted_task_drops_its_node() {
        let (_send, receive) = oneshot::channel::<()>();
        let (alive, is_dropped) = oneshot::channel::<()>();
        let node = async move {
            let _alive = alive;
            receive.await.unwrap();
            Ok(Outputs::default())
        };
        let task = tokio::spawn(run_chained(RunId::from_u128(1), Box::pin(node)));
        task::yield_now().await;

        task.abort();

        assert!(is_dropped.await.is_err());
    }
}
