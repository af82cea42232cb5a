//! What a long evaluation does now and then: it ends if its run has timed out, and frees the thread's other tasks.

use std::{
    cell::{Cell, RefCell},
    sync::OnceLock,
    time::{Duration, Instant},
};

use crate::{Result, node::Context};

/// The time after which a thread that keeps evaluating hands its other tasks over again.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(20);

static HAND_OVER_TASKS: OnceLock<fn()> = OnceLock::new();

thread_local! {
    /// The call for which this thread evaluates, if that has a timeout.
    static TIMED_CALL: RefCell<Option<Context>> = const { RefCell::new(None) };
    static LAST_HANDOVER: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Sets the function with which a thread gives its other tasks to another thread, when expressions keep it busy. It
/// holds for the whole process, and only the first call has an effect.
#[doc(hidden)]
pub fn on_long_evaluation(hand_over_tasks: fn()) {
    HAND_OVER_TASKS.get_or_init(|| hand_over_tasks);
}

/// A guard that ends the evaluations of this thread at the timeout of a call, until it is dropped.
#[doc(hidden)]
pub struct EvaluationDeadline {
    previous: Option<Context>,
}

impl EvaluationDeadline {
    /// Returns `None` without a timeout, and in a flow, where an evaluation that is ended would fail its item for good.
    #[inline]
    #[must_use]
    pub fn of(cx: &Context) -> Option<Self> {
        if !cx.is_in_timed_run() {
            return None;
        }
        Some(Self { previous: TIMED_CALL.replace(Some(cx.clone())) })
    }
}

impl Drop for EvaluationDeadline {
    fn drop(&mut self) {
        TIMED_CALL.set(self.previous.take());
    }
}

/// Checks that the call for which this thread evaluates may continue.
pub(super) fn check_call() -> Result<()> {
    TIMED_CALL.with_borrow(|call| match call {
        Some(cx) => cx.check(),
        None => Ok(()),
    })
}

/// Lets another thread take the tasks that wait for this one, unless that has just happened.
pub(super) fn free_other_tasks() {
    let Some(hand_over_tasks) = HAND_OVER_TASKS.get() else { return };
    if LAST_HANDOVER.get().is_some_and(|last| last.elapsed() < HANDOVER_INTERVAL) {
        return;
    }

    hand_over_tasks();
    LAST_HANDOVER.set(Some(Instant::now()));
}
