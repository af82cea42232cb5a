//! Starts and stops the threads that collect the metrics of the machine.

use std::{sync::mpsc, time::Duration};

use kailash_core::{Error, ErrorKind, Result};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Time to wait for collector threads to stop. A thread that reads an unresponsive disk may never stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// A dedicated thread that collects machine metrics, so that collection does not depend on the lifetime of an executor.
pub(super) struct CollectorThread {
    pub(super) period: Duration,
    pub(super) is_permanent: bool,
    cancel: DropGuard,
    /// Receives a message when the thread stops; disconnects without one if the thread panics.
    stopped: mpsc::Receiver<()>,
}

impl CollectorThread {
    pub(super) fn spawn(
        task: impl Future<Output = ()> + Send + 'static,
        period: Duration,
        is_permanent: bool,
    ) -> Result<Self> {
        let unavailable =
            |error: std::io::Error| Error::new(ErrorKind::Unavailable, "monitor.watch", error.to_string());
        let cancel = CancellationToken::new();
        let executor =
            tokio::runtime::Builder::new_current_thread().enable_time().build().map_err(unavailable)?;
        let task = cancel.clone().run_until_cancelled_owned(task);
        let (sender, stopped) = mpsc::channel();
        let thread = std::thread::Builder::new().name("monitor".to_owned());
        let body = move || {
            executor.block_on(task);
            // The receiver may have been dropped.
            sender.send(()).ok();
        };
        thread.spawn(body).map_err(unavailable)?;
        Ok(Self { period, is_permanent, cancel: cancel.drop_guard(), stopped })
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.stopped.try_recv(), Err(mpsc::TryRecvError::Empty))
    }
}

/// Stops `watches` and waits for their threads, with a timeout.
pub(super) fn stop_all(watches: impl IntoIterator<Item = CollectorThread>) {
    let cancel = |CollectorThread { cancel, stopped, .. }: CollectorThread| {
        drop(cancel);
        stopped
    };
    let stopping: Vec<_> = watches.into_iter().map(cancel).collect();
    let mut timeout = SHUTDOWN_TIMEOUT;
    for stopped in stopping {
        match stopped.recv_timeout(timeout) {
            Ok(()) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                tracing::error!(target: "kailash_edge::monitor::host", "the collector of machine metrics panicked");
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {
                tracing::warn!(target: "kailash_edge::monitor::host", "the collector of machine metrics does not stop and is abandoned");
                timeout = Duration::ZERO;
            }
        }
    }
}
