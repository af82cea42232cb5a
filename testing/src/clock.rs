//! The test clock: it jumps to the next timer when the run is idle, and stops while a real node works.
//!
//! The run is driven on an executor whose clock is paused. Real bodies are polled there too, but their sockets, timers
//! and tasks belong to a second executor that runs in real time.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    time::Duration,
};

use kailash_core::exec::{Clock, Monotonic, Timestamp};
use tokio::{runtime::Handle, time::Instant};

/// One year, which is also the longest single sleep: tokio's timer wheel spans about two.
pub(crate) const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// The time of a test run.
pub(crate) struct TestClock {
    paused: Handle,
    real: Handle,
    start: Timestamp,
    origin: Instant,
}

impl TestClock {
    /// Creates a clock that shows `start` now, and follows the clock of the executor `paused`.
    pub(crate) fn new(paused: Handle, real: Handle, start: Timestamp) -> Self {
        let origin = now_of(&paused);
        Self { paused, real, start, origin }
    }

    /// Returns the test time since the start.
    pub(crate) fn elapsed(&self) -> Duration {
        now_of(&self.paused).saturating_duration_since(self.origin)
    }

    /// Waits for `duration` of test time.
    pub(crate) async fn sleep(&self, duration: Duration) {
        self.sleep_until(self.elapsed().saturating_add(duration)).await;
    }

    /// Waits until `elapsed` of test time has passed since the start.
    pub(crate) async fn sleep_until(&self, elapsed: Duration) {
        while self.elapsed() < elapsed {
            tokio::time::sleep(elapsed.saturating_sub(self.elapsed()).min(YEAR)).await;
        }
    }

    /// Calls `work` in the context of the real-time executor.
    pub(crate) fn in_real_time<T>(&self, work: impl FnOnce() -> T) -> T {
        let _context = self.real.enter();
        work()
    }

    /// Awaits `work` in real time, and stops the test clock meanwhile.
    ///
    /// The clock continues after `timeout` of real time, so that the timeout of a node that hangs can expire. It also
    /// continues while `is_blocked` is set, because the work then waits for another node.
    pub(crate) async fn await_in_real_time<F: Future>(
        &self,
        timeout: Option<Duration>,
        is_blocked: &AtomicBool,
        work: F,
    ) -> F::Output {
        let mut work = pin!(work);
        let mut hold = None;
        poll_fn(|task| {
            let poll = self.in_real_time(|| work.as_mut().poll(task));
            if poll.is_ready() || is_blocked.load(Ordering::Relaxed) {
                hold = None;
            } else if hold.is_none() {
                hold = Some(self.hold(timeout));
            }
            poll
        })
        .await
    }

    /// Stops the clock until the sender is dropped, or for `timeout` of real time.
    fn hold(&self, timeout: Option<Duration>) -> mpsc::Sender<()> {
        let (sender, receiver) = mpsc::channel();
        // Tokio does not advance a paused clock while a blocking task exists.
        drop(self.paused.spawn_blocking(move || receiver.recv_timeout(timeout.unwrap_or(Duration::MAX))));
        sender
    }
}

/// Reads the clock of `executor`, from any thread or context.
fn now_of(executor: &Handle) -> Instant {
    let _context = executor.enter();
    Instant::now()
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        self.start.after(self.elapsed())
    }

    fn monotonic(&self) -> Monotonic {
        Monotonic::default().after(self.elapsed())
    }
}
