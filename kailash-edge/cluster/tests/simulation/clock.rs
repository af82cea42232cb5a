//! The clocks of a simulated host: the executor's monotonic clock and an adjustable wall clock.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

use kailash_core::exec::{Clock, Monotonic, Timestamp};
use tokio::time::Instant;

/// Start of simulated time, in milliseconds since 1970-01-01T00:00:00Z.
const START_UNIX_MS: i64 = 1_760_000_000_000;

/// The clocks of a host.
#[derive(Clone)]
pub(crate) struct HostClock {
    started: Instant,
    /// Offset of the wall clock from true time, in ms.
    offset: Arc<AtomicI64>,
}

impl HostClock {
    /// Creates clocks that follow the current executor.
    pub(crate) fn new(offset: Arc<AtomicI64>) -> Self {
        Self { started: Instant::now(), offset }
    }
}

impl Clock for HostClock {
    fn now(&self) -> Timestamp {
        let elapsed = i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX);
        Timestamp::from_unix_millis(START_UNIX_MS + elapsed + self.offset.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Monotonic {
        Monotonic::default().after(self.started.elapsed())
    }
}
