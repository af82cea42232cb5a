//! What a host learns and is to know after a restart too: saved every few minutes, and when the host stops.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use kailash_core::{Error, Result};
use kailash_edge::{resources::Allocation, warming::Warming};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    supervise::{Policy, Supervisor},
    unusable::UnusableFiles,
};

/// How often it is saved. A crash takes what was learnt since.
const EVERY: Duration = Duration::from_secs(5 * 60);

/// A handle to something that can save itself.
pub(super) trait Learnt: Clone + Send + Sync + 'static {
    /// What it is about: the name of its task.
    const ABOUT: &'static str;

    /// Saves it. Blocks.
    ///
    /// # Errors
    /// Failing storage; what was saved before stays.
    fn save(&self) -> Result<()>;
}

impl Learnt for Allocation {
    const ABOUT: &'static str = "resources";

    fn save(&self) -> Result<()> {
        self.save()
    }
}

impl Learnt for Warming {
    const ABOUT: &'static str = "warming";

    fn save(&self) -> Result<()> {
        self.save()
    }
}

/// Opens the saved states in `folder` and reports the damaged ones; a `temporary` state if the folder cannot be used. Blocks.
pub(super) fn open<L: Learnt>(
    folder: &Path,
    open: impl FnOnce(&Path) -> Result<L>,
    temporary: impl FnOnce() -> Result<L>,
    unusable: &UnusableFiles,
) -> Result<L> {
    let files = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    // Files with an extension are unfinished or were renamed before.
    let mut states: Vec<PathBuf> = files.filter(|path| path.extension().is_none()).collect();
    states.iter().for_each(|state| unusable.require_file(state));
    states.retain(|state| state.exists());
    let opened = open(folder);
    // Opening renames a state whose content is damaged, and logs why.
    for state in states.iter().filter(|state| !state.exists()) {
        let error = Error::invalid("state.damaged", "the saved state is damaged");
        unusable.report(state, "it was renamed to `*.damaged`, and its history starts empty", error);
    }
    opened.or_else(|error| {
        unusable.report(folder, "its history is kept in memory only", error);
        temporary()
    })
}

/// Saves `learnt` every few minutes, until the supervisor stops.
pub(super) fn begin<L: Learnt>(learnt: &L, supervisor: &mut Supervisor) {
    let kept = learnt.clone();
    supervisor.start(L::ABOUT, Policy::Restart, move |stop| keep(kept.clone(), stop));
}

async fn keep<L: Learnt>(learnt: L, stop: CancellationToken) -> Result<()> {
    while stop.run_until_cancelled(sleep(EVERY)).await.is_some() {
        save(&learnt).await;
    }
    Ok(())
}

/// Saves `learnt` for the last time, with `patience`.
pub(super) async fn end<L: Learnt>(learnt: &L, patience: Duration) {
    if timeout(patience, save(learnt)).await.is_err() {
        tracing::warn!(about = L::ABOUT, "the last of what was learnt is not saved in time");
    }
}

async fn save<L: Learnt>(learnt: &L) {
    let learnt = learnt.clone();
    match spawn_blocking(move || learnt.save()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(about = L::ABOUT, %error, "what was learnt is not saved"),
        Err(error) => tracing::error!(about = L::ABOUT, %error, "saving what was learnt had panicked"),
    }
}
