//! Termination detection and backpressure for the cycles of a flow.
//!
//! ```text
//!          ┌──── back link ───┐
//! count ──[v]──> halve ──> even? ──> print        terminates when its external inputs have ended, its links are empty
//!                                                 and all its nodes are idle
//! ```

use std::sync::{Arc, Mutex};

use kailash_core::locks::MutexExt;
use tokio::sync::Notify;

/// Tracks the nodes and links of one cycle to detect its termination.
#[derive(Default)]
pub(in crate::flow) struct CycleTermination(Mutex<CycleState>);

#[derive(Default)]
struct CycleState {
    /// For each link of the cycle, a function that returns its number of queued items.
    link_lengths: Vec<Box<dyn Fn() -> usize + Send>>,
    wakeups: Vec<Arc<Notify>>,
    /// For each node, whether it is idle and its external inputs have ended.
    idle: Vec<bool>,
    /// Whether the links are too full for the nodes to accept external input.
    is_congested: bool,
    /// Whether the cycle has terminated.
    is_terminated: bool,
}

/// The number of items on the links of a cycle above which it accepts no external input. Without this limit,
/// circulating items would fill all links and deadlock the cycle.
const MAX_ITEMS_IN_CYCLE: usize = 1024;

impl CycleState {
    fn queued_items(&self) -> usize {
        self.link_lengths.iter().map(|length| length()).sum()
    }
}

/// A node's membership in a cycle.
pub(in crate::flow) struct CycleMember {
    cycle: Arc<CycleTermination>,
    index: usize,
}

impl CycleTermination {
    /// Adds a link between two nodes of the cycle. `length` returns its number of queued items.
    pub(in crate::flow) fn add_link(&self, length: impl Fn() -> usize + Send + 'static) {
        self.0.locked().link_lengths.push(Box::new(length));
    }
}

impl CycleMember {
    /// Adds a node that waits on `wakeup` to `cycle`.
    pub(in crate::flow) fn new(cycle: &Arc<CycleTermination>, wakeup: &Arc<Notify>) -> Self {
        let mut state = cycle.0.locked();
        state.wakeups.push(Arc::clone(wakeup));
        state.idle.push(false);
        Self { cycle: Arc::clone(cycle), index: state.idle.len() - 1 }
    }

    /// Marks the node as active; a node must call this before it receives from a link. Returns whether the cycle is
    /// congested, in which case the node must skip its external inputs.
    pub(in crate::flow) fn mark_active(&self) -> bool {
        let mut state = self.cycle.0.locked();
        state.idle[self.index] = false;
        let was_congested = state.is_congested;
        state.is_congested = state.queued_items() > MAX_ITEMS_IN_CYCLE;
        if was_congested && !state.is_congested {
            state.wakeups.iter().for_each(|wakeup| wakeup.notify_waiters());
        }
        state.is_congested
    }

    /// Records that the node found no items. Returns whether the cycle has terminated.
    pub(in crate::flow) fn mark_idle(&self, external_inputs_ended: bool) -> bool {
        let mut state = self.cycle.0.locked();
        state.idle[self.index] = external_inputs_ended;
        if !state.is_terminated && state.idle.iter().all(|idle| *idle) {
            state.is_terminated = state.queued_items() == 0;
            if state.is_terminated {
                state.wakeups.iter().for_each(|wakeup| wakeup.notify_waiters());
            }
        }
        state.is_terminated
    }
}

impl Drop for CycleMember {
    fn drop(&mut self) {
        // A node that has ended emits no more items.
        self.mark_idle(true);
    }
}
