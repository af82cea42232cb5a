//! What a host does by itself again and again, with what came out last.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        mpsc::{RecvTimeoutError, Sender, channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, Value};

/// What a host can do by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routine {
    /// Looking at how resources are used.
    Analysis,
    /// Deciding how much capacity they need.
    Scaling,
    /// Looking for savings.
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

/// A routine under way, in a thread of its own: no executor has to live as long. It ends when this is dropped.
pub(super) struct Repeated {
    latest: Arc<Mutex<Option<Value>>>,
    end: Sender<()>,
    thread: JoinHandle<()>,
}

impl Repeated {
    /// Does `work` now and then every `every`, for as long as it gives something.
    ///
    /// # Errors
    /// Kind `Unavailable` if there can be no thread for it.
    pub(super) fn start(
        routine: Routine,
        every: Duration,
        work: impl Fn() -> Option<Value> + Send + 'static,
    ) -> Result<Self> {
        let (end, ended) = channel::<()>();
        let latest = Arc::new(Mutex::new(None));
        let told = Arc::clone(&latest);
        let repeat = move || {
            while let Some(result) = work() {
                *told.lock().unwrap_or_else(PoisonError::into_inner) = Some(result);
                if ended.recv_timeout(every) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        };
        let thread = thread::Builder::new().name(routine.name().to_owned()).spawn(repeat);
        let thread = thread
            .map_err(|error| Error::new(ErrorKind::Unavailable, "resources.routine", error.to_string()))?;
        Ok(Self { latest, end, thread })
    }

    /// What came out last, if it was done once.
    pub(super) fn latest(&self) -> Option<Value> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Ends it, after what it does now. Returns what came out last.
    pub(super) fn stop(self) -> Option<Value> {
        let Self { latest, end, thread } = self;
        drop(end);
        if thread.join().is_err() {
            tracing::error!(target: "kailash_edge::allocate::routine", "a background task of the resource management panicked");
        }
        latest.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
