//! The thread that merges blocks and applies retention, so that no node waits for a long merge.

use std::{
    sync::{
        Arc, Condvar, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
};

use kailash_core::{Error, locks::MutexExt};

use super::{HistorySettings, sample::Micros, store::Store};

/// Starts a thread when there is work. Dropping it cancels that work, and waits until the thread has let go of the store.
#[derive(Default)]
pub(super) struct Tidier(Arc<Shared>);

#[derive(Default)]
struct Shared {
    progress: Mutex<Progress>,
    has_ended: Condvar,
    is_cancelled: AtomicBool,
}

#[derive(Default)]
struct Progress {
    is_running: bool,
    /// The time of a request that the thread has not taken yet.
    requested_at: Option<Micros>,
    /// Why the last round has failed.
    failure: Option<Error>,
}

impl Tidier {
    pub(super) fn request(&self, store: &Arc<Store>, settings: HistorySettings, now: Micros) {
        let mut progress = self.0.progress.locked();
        progress.requested_at = Some(now);
        if progress.is_running {
            return;
        }

        let shared = Arc::clone(&self.0);
        let store = Arc::clone(store);
        match thread::Builder::new().name("history".to_owned()).spawn(move || shared.run(store, &settings)) {
            Ok(_) => progress.is_running = true,
            Err(error) => progress.failure = Some(Error::internal(format!("cannot start a thread: {error}"))),
        }
    }

    pub(super) fn wait(&self) {
        let idle = self.0.has_ended.wait_while(self.0.progress.locked(), |progress| progress.is_running);
        drop(idle.unwrap_or_else(PoisonError::into_inner));
    }

    pub(super) fn failure(&self) -> Option<String> {
        let progress = self.0.progress.locked();
        Some(format!("old blocks cannot be merged or removed: {}", progress.failure.as_ref()?))
    }
}

impl Shared {
    fn run(&self, store: Arc<Store>, settings: &HistorySettings) {
        let mut progress = self.progress.locked();
        while let Some(now) = progress.requested_at.take() {
            drop(progress);
            let tidy = std::panic::AssertUnwindSafe(|| store.tidy(settings, now, &self.is_cancelled));
            let result = std::panic::catch_unwind(tidy).unwrap_or_else(|panic| Err(Error::panicked(&*panic)));
            if let Err(error) = &result {
                tracing::warn!(target: "kailash_edge::history", %error, "cannot merge or remove old blocks");
            }

            progress = self.progress.locked();
            progress.failure = result.err();
        }

        drop(store);
        progress.is_running = false;
        self.has_ended.notify_all();
    }
}

impl Drop for Tidier {
    fn drop(&mut self) {
        self.0.is_cancelled.store(true, Relaxed);
        self.wait();
    }
}
