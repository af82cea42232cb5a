//! Gives one step or one request at a time access to the folder of a move.
//!
//! File operations outlive a cancelled future, and a request outlives a sender that is cut off. A new turn therefore ends
//! the previous one, and waits only for its current operation.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
};

use kailash_core::{Error, ErrorKind, Result, locks::MutexExt};
use kailash_runtime::task::blocking;
use tokio_util::sync::CancellationToken;

use super::folder::MoveFolder;

/// The folders that are in use, each with its lock and its latest turn.
type FolderLocks = HashMap<PathBuf, (Weak<Mutex<()>>, CancellationToken)>;

/// The turns of a host.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Mutex<FolderLocks>>);

impl Turns {
    pub(super) fn take(&self, folder: MoveFolder) -> Turn {
        let mut locks = self.0.locked();
        locks.retain(|_, (lock, _)| lock.strong_count() > 0);
        let previous = locks.get(&folder.path).and_then(|(lock, ended)| {
            ended.cancel();
            lock.upgrade()
        });
        let lock = previous.unwrap_or_default();
        let ended = CancellationToken::new();
        locks.insert(folder.path.clone(), (Arc::downgrade(&lock), ended.clone()));
        Turn { folder: Arc::new(folder), lock, ended }
    }

    /// Calls `operation` unless a folder below `parent` is in use. No turn starts meanwhile.
    pub(super) fn unless_in_use(&self, parent: &Path, operation: impl FnOnce() -> Result<()>) -> Result<()> {
        let locks = self.0.locked();
        let is_in_use =
            locks.iter().any(|(path, (lock, _))| path.starts_with(parent) && lock.strong_count() > 0);
        if is_in_use { Ok(()) } else { operation() }
    }
}

/// The right to use the folder of a move, until it is dropped or the next turn is taken.
pub(super) struct Turn {
    pub(super) folder: Arc<MoveFolder>,
    lock: Arc<Mutex<()>>,
    ended: CancellationToken,
}

impl Turn {
    /// Calls `operation` on a blocking thread. A long operation passes its token to [`check_turn`].
    pub(super) async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&MoveFolder, &CancellationToken) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let folder = Arc::clone(&self.folder);
        let lock = Arc::clone(&self.lock);
        let ended = self.ended.clone();
        blocking(move || {
            let _exclusive = lock.locked();
            check_turn(&ended)?;
            operation(&folder, &ended)
        })
        .await
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.ended.cancel();
    }
}

pub(super) const SUPERSEDED: &str = "migration.superseded";

/// Fails if the turn has ended.
pub(super) fn check_turn(ended: &CancellationToken) -> Result<()> {
    if ended.is_cancelled() {
        return Err(Error::new(ErrorKind::Cancelled, SUPERSEDED, "a later step has replaced this transfer"));
    }
    Ok(())
}
