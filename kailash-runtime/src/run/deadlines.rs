//! When a run that starts or resumes will time out.

use std::time::Duration;

use kailash_core::exec::Monotonic;

/// The earliest ends of the timeouts of a run.
pub(super) struct RunDeadlines {
    /// While it executes.
    pub(super) active: Option<Monotonic>,
    /// While it is suspended.
    pub(super) suspended: Option<Monotonic>,
    now: Monotonic,
    /// The time since its first start.
    elapsed: Duration,
}

impl RunDeadlines {
    pub(super) fn new(now: Monotonic, elapsed: Duration) -> Self {
        Self { active: None, suspended: None, now, elapsed }
    }

    /// Adds a timeout. Unless it `spans_suspensions`, it begins again each time the run resumes.
    pub(super) fn add(&mut self, timeout: Option<Duration>, spans_suspensions: bool) {
        let Some(mut remaining) = timeout else { return };
        if spans_suspensions {
            remaining = remaining.saturating_sub(self.elapsed);
        }

        let deadline = self.now.after(remaining);
        self.active = self.active.into_iter().chain([deadline]).min();
        if spans_suspensions {
            self.suspended = self.suspended.into_iter().chain([deadline]).min();
        }
    }
}
