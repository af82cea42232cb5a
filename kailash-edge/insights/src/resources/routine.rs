//! Periodic background routines of a host, with their latest results.

use std::{
    sync::{
        Arc, Mutex,
        mpsc::{RecvTimeoutError, Sender, channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, Value, locks::MutexExt};

/// A periodic background task of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routine {
    /// Analyzes resource usage.
    Analysis,
    /// Makes scaling decisions.
    Scaling,
    /// Searches for cost savings.
    Saving,
}

impl Routine {
    const fn name(self) -> &'static str {
        match self {
            Self::Analysis => "analyzer",
            Self::Scaling => "scaler",
            Self::Saving => "optimizer",
        }
    }
}

/// A running routine. It has a dedicated thread, so it does not depend on the lifetime of an executor. Dropping this
/// value stops it.
pub(super) struct RoutineThread {
    latest: Arc<Mutex<Option<Value>>>,
    stop_tx: Sender<()>,
    thread: JoinHandle<()>,
}

impl RoutineThread {
    /// Runs `task` now and then once per `interval`, until it returns `None`.
    ///
    /// # Errors
    /// Kind `Unavailable` if the thread cannot be spawned.
    pub(super) fn spawn(
        routine: Routine,
        interval: Duration,
        task: impl Fn() -> Option<Value> + Send + 'static,
    ) -> Result<Self> {
        let (stop_tx, stop_rx) = channel::<()>();
        let latest = Arc::new(Mutex::new(None));
        let shared_latest = Arc::clone(&latest);
        let run_loop = move || {
            while let Some(result) = task() {
                *shared_latest.locked() = Some(result);
                if stop_rx.recv_timeout(interval) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        };
        let thread = thread::Builder::new().name(routine.name().to_owned()).spawn(run_loop);
        let thread = thread
            .map_err(|error| Error::new(ErrorKind::Unavailable, "resources.routine", error.to_string()))?;
        Ok(Self { latest, stop_tx, thread })
    }

    /// Returns the latest result, if an iteration has completed.
    pub(super) fn latest(&self) -> Option<Value> {
        self.latest.locked().clone()
    }

    /// Stops the routine after its current iteration and returns its latest result.
    pub(super) fn stop(self) -> Option<Value> {
        let Self { latest, stop_tx, thread } = self;
        drop(stop_tx);
        if thread.join().is_err() {
            tracing::error!(target: "kailash_edge::allocate::routine", "a background task of the resource management panicked");
        }
        latest.locked().take()
    }
}
