//! Moves data sets and models: a file or a folder in `datasets/` or `models/` of the data folder.
//!
//! ```text
//!              sender                                    receiver
//! copy         lists the files ── the missing bytes ───> appends them to the staged copy
//! synchronize  hashes the original <────── hash ──────── syncs and hashes the staged copy
//! cut over     checks that nothing has changed ────────> renames the staged copy
//! clean up     deletes the original, if it is unchanged and the receiver still has the copy
//! ```
//! The progress is on the two disks alone, so any process can repeat any step. If a host cannot prove that the other one
//! has the same files, both keep theirs.
//!
//! | File | Subject |
//! |---|---|
//! | `manifest` | The list of files, its limits and its hashes |
//! | `folder` | The folder of one move, with its receipts |
//! | `turn` | Exclusive access to that folder, off the async threads |
//! | `wire` | The messages, and their timeouts |
//! | `sender`, `original` | The sender's protocol, and its file operations |
//! | `receiver`, `staging` | The receiver's protocol, and its file operations |

mod folder;
mod manifest;
mod original;
mod receiver;
mod sender;
mod staging;
#[cfg(test)]
mod tests;
mod turn;
mod wire;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{Result, Text, folders::readable_paths};
use kailash_edge::orchestration::Workload;
use kailash_runtime::task;

pub(super) use self::wire::FilesRequest;
use self::{
    folder::{MoveFolder, TRASH, migration_of, moves_folders, remove, rename},
    sender::{FileSender, FilesPeer, until_unchanged},
    turn::{Turn, Turns},
};
use super::{
    movable::{Movable, MoveContext},
    peers::{PeerStream, PeerStreams},
    protocol::StreamRequest,
};

/// The data sets and models of a host.
#[derive(Clone)]
pub(super) struct FileStore {
    data: PathBuf,
    turns: Turns,
}

impl FileStore {
    pub(super) fn new(data: &Path) -> Self {
        Self { data: data.to_owned(), turns: Turns::default() }
    }

    /// Returns the steps that move a data set or a model. They fail for any other workload.
    pub(super) fn movable(&self, workload: &Workload) -> Box<dyn Movable> {
        Box::new(MovableFiles { store: self.clone(), workload: workload.clone() })
    }

    /// Serves one request of a sender, and replies to it.
    pub(super) async fn serve(&self, request: FilesRequest, stream: PeerStream) -> Result<()> {
        receiver::serve(self, request, stream).await
    }

    /// Deletes the staged copies and the receipts of the migrations that are not active. Never deletes a data set or a
    /// model.
    pub(super) async fn remove_abandoned(&self, is_active: impl Fn(&str) -> bool + Send + 'static) {
        let store = self.clone();
        let removed = task::blocking(move || {
            for moves in moves_folders(&store.data) {
                let trash = moves.join(TRASH);
                remove(&trash)?;
                for path in readable_paths(&moves) {
                    if migration_of(&path).is_some_and(|migration| !is_active(&migration)) {
                        // A sender may learn before this host that a migration is active.
                        store.turns.unless_in_use(&path, || rename(&path, &trash))?;
                        remove(&trash)?;
                    }
                }
            }
            Ok(())
        });
        if let Err(error) = removed.await {
            tracing::warn!(
                target: "kailash::host::placement::files",
                %error,
                "cannot delete the files of an ended migration"
            );
        }
    }

    /// Returns the size of a workload, unless it is missing or no migration may move it from here.
    async fn size(&self, workload: &Workload) -> Result<Option<u64>> {
        until_unchanged(|| {
            let data = self.data.clone();
            let workload = workload.clone();
            task::blocking(move || original::size(&data, &workload))
        })
        .await
    }

    fn turn(&self, migration: &str, workload: &Workload) -> Result<Turn> {
        Ok(self.turns.take(MoveFolder::new(&self.data, migration, workload)?))
    }
}

/// A data set or a model on the host that sends it.
struct MovableFiles {
    store: FileStore,
    workload: Workload,
}

impl MovableFiles {
    fn sender<'a>(&self, cx: &'a MoveContext) -> Result<FileSender<'a>> {
        Ok(FileSender {
            turn: self.store.turn(&cx.to.migration, &self.workload)?,
            migration: cx.to.migration.clone(),
            peer: Box::new(ClusterPeer { peers: cx.peers.clone(), host: cx.to.host.clone() }),
            meter: Some(&*cx.meter),
            bytes_per_s: cx.to.bytes_per_s,
            workloads: cx.request.workloads.len(),
            is_rollback: cx.to.host == cx.request.source,
            retry_time: sender::RETRY_TIME,
        })
    }
}

#[async_trait]
impl Movable for MovableFiles {
    async fn size(&self) -> Result<Option<u64>> {
        self.store.size(&self.workload).await
    }

    async fn copy(&self, cx: &MoveContext) -> Result<()> {
        self.sender(cx)?.copy().await
    }

    async fn synchronize(&self, cx: &MoveContext) -> Result<Option<Text>> {
        self.sender(cx)?.synchronize(!cx.request.is_emergency()).await
    }

    async fn cut_over(&self, cx: &MoveContext) -> Result<Option<Duration>> {
        self.sender(cx)?.cut_over().await.map(|()| None)
    }

    async fn validate(&self, cx: &MoveContext) -> Result<()> {
        self.sender(cx)?.validate().await
    }

    async fn clean_up(&self, cx: &MoveContext) -> Result<()> {
        self.sender(cx)?.clean_up().await
    }

    async fn abort(&self, cx: &MoveContext) -> Result<()> {
        self.sender(cx)?.abort().await
    }
}

/// A receiver in the cluster.
struct ClusterPeer {
    peers: PeerStreams,
    host: Text,
}

#[async_trait]
impl FilesPeer for ClusterPeer {
    fn host(&self) -> &str {
        &self.host
    }

    async fn send(&self, request: FilesRequest) -> Result<PeerStream> {
        self.peers.send(&self.host, &StreamRequest::Files(request)).await
    }
}
