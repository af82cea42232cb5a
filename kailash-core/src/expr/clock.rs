//! The time that `now()` returns. The caller provides it, so that an evaluation can be repeated.

use std::cell::Cell;

use crate::exec::Timestamp;

/// The functions that read that time.
pub(super) const TIME_FUNCTIONS: [&str; 3] = ["now", "utcnow", "today_at"];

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

#[cfg(test)]
mod tests {
    use crate::expr::Expr;

    #[test]
    fn expression_reads_the_time_only_by_a_call() {
        for source in ["now()", "utcnow()[:10]", "at if at else today_at('06:00')"] {
            assert!(Expr::compile(source).unwrap().reads_time(), "{source}");
        }
        for source in ["snow", "item.now", "'now()'"] {
            assert!(!Expr::compile(source).unwrap().reads_time(), "{source}");
        }
    }
}
