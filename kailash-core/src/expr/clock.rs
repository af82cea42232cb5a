//! The time that `now()` returns. The caller provides it, so that an evaluation can be repeated.

use std::cell::Cell;

use crate::exec::Timestamp;

thread_local! {
    static NOW: Cell<Option<Timestamp>> = const { Cell::new(None) };
}

/// A guard that sets the result of `now()`, on this thread and until it is dropped. Without one, `now()` fails.
///
/// Runtimes set it for synchronous bodies. An async body sets it to
/// [`Context::logical_time`](crate::node::Context::logical_time), and drops it before the next `await`.
#[derive(Debug)]
pub struct EvaluationTime {
    previous: Option<Timestamp>,
}

impl EvaluationTime {
    /// Sets the time to `now`.
    #[inline]
    #[must_use]
    pub fn set(now: Timestamp) -> Self {
        Self { previous: NOW.replace(Some(now)) }
    }

    /// Returns whether an expression in `source` may read that time. It goes by the names of the functions alone.
    #[must_use]
    pub fn may_be_read_by(source: &str) -> bool {
        source.contains("now") || source.contains("today_at")
    }

    pub(super) fn current() -> Option<Timestamp> {
        NOW.get()
    }
}

impl Drop for EvaluationTime {
    #[inline]
    fn drop(&mut self) {
        NOW.set(self.previous);
    }
}
