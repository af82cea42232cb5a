//! Persists the learned state of resource allocation and warming, every few minutes and at shutdown.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{Error, Result, folders::readable_paths};
use kailash_edge::{resources::Allocation, warming::Warming};
use kailash_host_base::{
    service::{HostService, STOP_TIMEOUT, Startup},
    supervisor::FailurePolicy,
    unusable_files::UnusableFiles,
};
use kailash_runtime::task;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How often the state is saved. A crash loses the changes since the last save.
const SAVE_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// The time after which a fit of the warming model is given up.
#[cfg(feature = "serve")]
const REFIT_TIME_LIMIT: Duration = Duration::from_secs(60);

/// A handle to state that can be saved.
pub(crate) trait Persist: Clone + Send + Sync + 'static {
    /// The name of the state and of its task.
    const NAME: &'static str;

    /// Saves the state. Blocks.
    ///
    /// # Errors
    /// A storage failure. The previously saved state remains intact.
    fn save(&self) -> Result<()>;

    /// Does the learning that is too slow for the path of a run. It is called before each periodic save. Blocks.
    fn learn(&self) {}

    /// Ends the work that it does by itself, before the last save.
    fn pause(&self) {}
}

impl Persist for Allocation {
    const NAME: &'static str = "resources";

    fn save(&self) -> Result<()> {
        self.save()
    }
}

impl Persist for Warming {
    const NAME: &'static str = "warming";

    fn pause(&self) {
        self.pause_auto();
    }

    #[cfg(feature = "serve")]
    fn learn(&self) {
        if let Some(comparison) = self.refit(REFIT_TIME_LIMIT) {
            tracing::info!(
                target: "kailash::host::persistence",
                accepted = comparison.accepted,
                log_loss_before = comparison.log_loss_before,
                log_loss_fitted = comparison.log_loss_fitted,
                cold_starts_before = comparison.cold_starts_before,
                cold_starts_fitted = comparison.cold_starts_fitted,
                "fitted the warming model to the history of this host"
            );
        }
    }

    fn save(&self) -> Result<()> {
        self.save()
    }
}

/// Opens the saved states in `folder` and reports damaged ones. Falls back to `temporary` if there is no usable
/// folder. Blocks.
pub(crate) fn open<L: Persist>(
    folder: Option<&Path>,
    open: impl FnOnce(&Path) -> Result<L>,
    temporary: impl FnOnce() -> Result<L>,
    unusable: &UnusableFiles,
) -> Result<L> {
    let Some(folder) = folder else { return temporary() };
    let files = readable_paths(folder);
    // Files with an extension are unfinished or were renamed before.
    let mut states: Vec<PathBuf> = files.filter(|path| path.extension().is_none()).collect();
    states.iter().for_each(|state| unusable.require_file(state));
    states.retain(|state| state.exists());
    let opened = open(folder);
    // Opening renames a damaged state and logs the reason.
    for state in states.iter().filter(|state| !state.exists()) {
        let error = Error::invalid("state.damaged", "the saved state is damaged");
        unusable.report(state, "it was renamed to `*.damaged`, and its history starts empty", error);
    }
    opened.or_else(|error| {
        unusable.report(folder, "its history is kept in memory only", error);
        temporary()
    })
}

/// Saves a state every few minutes, and when the host stops.
pub(crate) struct StateSaver<L>(pub(crate) L);

#[async_trait]
impl<L: Persist> HostService for StateSaver<L> {
    async fn start(&self, startup: &mut Startup<'_>) {
        let handle = self.0.clone();
        startup.tasks.start(L::NAME, FailurePolicy::Restart, move |stop| save_until(handle.clone(), stop));
    }

    async fn close(&self) {
        self.0.pause();
        if timeout(STOP_TIMEOUT, save(&self.0)).await.is_err() {
            tracing::warn!(
                target: "kailash::host::persistence",
                state = L::NAME,
                "saving the learned state timed out at shutdown"
            );
        }
    }
}

async fn save_until<L: Persist>(state: L, stop: CancellationToken) -> Result<()> {
    while stop.run_until_cancelled(sleep(SAVE_INTERVAL)).await.is_some() {
        let learner = state.clone();
        let learned = stop.run_until_cancelled(task::spawn_blocking(move || learner.learn())).await;
        if let Some(Err(error)) = learned {
            tracing::error!(target: "kailash::host::persistence", state = L::NAME, %error, "learning panicked");
        }
        save(&state).await;
    }
    Ok(())
}

async fn save<L: Persist>(state: &L) {
    let state = state.clone();
    match task::spawn_blocking(move || state.save()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(
                target: "kailash::host::persistence",
                state = L::NAME,
                %error,
                "cannot save the learned state"
            );
        }
        Err(error) => {
            tracing::error!(
                target: "kailash::host::persistence",
                state = L::NAME,
                %error,
                "saving the learned state panicked"
            );
        }
    }
}
