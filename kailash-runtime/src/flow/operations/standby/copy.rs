//! [`PartCopy`]: the ledgers of a movable part on one host.
//!
//! ```text
//! <folder>/complete           the copy has every record from the last snapshot on
//! <folder>/restored           the copy comes from a backup, and has neither led nor caught up since
//! <folder>/<hash of a node>/  the ledger of a node or of one of its replicas
//! ```

use std::{
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, RunId, Text,
    folders::sync_folder,
    locks::MutexExt,
    log::{Appended, Disk, Folder, RESTORED_MARK, SegmentLog, disk_error},
};
use tokio::{
    sync::{OwnedMutexGuard, watch},
    time::Instant,
};

use super::fenced;
use crate::{
    flow::storage::{
        disk_writes::DiskWrites,
        durable::{RecoveredCheckpoint, folder_error, hash_of, open_log},
    },
    task::{self, blocking},
};

/// The file whose existence marks a complete copy.
const COMPLETE: &str = "complete";

/// The interval at which a waiting write checks whether the disk is full.
pub(super) const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long a standby keeps the state in memory for a takeover that does not come.
const LOADED_LIFETIME: Duration = Duration::from_secs(30);

/// The ledgers of a part on one host, which is its owner or a standby. Clones share them.
#[derive(Clone)]
pub struct PartCopy(pub(super) Arc<CopyFiles>);

pub(super) struct CopyFiles {
    pub(super) flow: RunId,
    pub(super) ledgers: Vec<LedgerCopy>,
    is_complete: AtomicBool,
    is_restored: AtomicBool,
    /// The highest epoch so far, and a number that changes with each new writer.
    writer: watch::Sender<(u64, u64)>,
    /// The current writer holds this lock: the owner, or one session of a standby.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Last, so that the folder stays locked until the logs are closed.
    folder: Folder,
}

pub(super) struct LedgerCopy {
    pub(super) name: Text,
    pub(super) log: Arc<SegmentLog>,
    /// An index before which an owner has released all records.
    pub(super) released: AtomicU64,
    /// The state, if it was loaded ahead of a takeover, and when.
    loaded: Mutex<Option<(RecoveredCheckpoint, Instant)>>,
}

/// The right to write to a copy.
pub(super) struct WriterTurn {
    _guard: OwnedMutexGuard<()>,
    number: u64,
}

impl PartCopy {
    /// Opens or creates the copy in `folder`, with the [ledgers](super::MovablePart::ledgers) of a part of `flow`. Blocks.
    ///
    /// # Errors
    /// A damaged ledger; kind `Conflict` while another process uses the folder; storage errors.
    pub fn open(folder: &Path, flow: RunId, ledgers: &[Text]) -> Result<Self> {
        let root = Folder::open(folder)?;
        let paths: Vec<_> = ledgers.iter().map(|name| folder.join(hash_of(name))).collect();
        let is_complete = folder.join(COMPLETE).exists() && paths.iter().all(|path| path.is_dir());
        if !is_complete {
            root.remove(COMPLETE).map_err(|error| folder_error(&error, folder))?;
        }
        let open = |(name, path): (&Text, _)| {
            let log = Arc::new(open_log(Folder::open(path)?)?);
            Ok(LedgerCopy { name: name.clone(), log, released: AtomicU64::new(0), loaded: Mutex::new(None) })
        };
        Ok(Self(Arc::new(CopyFiles {
            flow,
            ledgers: ledgers.iter().zip(paths).map(open).collect::<Result<_>>()?,
            is_complete: AtomicBool::new(is_complete),
            is_restored: AtomicBool::new(folder.join(RESTORED_MARK).exists()),
            writer: watch::Sender::new((0, 0)),
            turn: Arc::default(),
            folder: root,
        })))
    }

    /// Returns whether the copy has a whole state. A copy that is being filled, or whose files were lost, has not.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.0.is_complete.load(SeqCst)
    }

    /// Stores whether the copy [is complete](Self::is_complete). The empty copy of a part that has never run is.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn set_complete(&self, is_complete: bool) -> Result<()> {
        if self.is_complete() == is_complete {
            return Ok(());
        }
        self.0.is_complete.store(false, SeqCst);
        let files = Arc::clone(&self.0);
        blocking(move || {
            let folder = &files.folder;
            let write = || {
                folder.remove(COMPLETE)?;
                if is_complete {
                    folder.create(COMPLETE)?.sync()?;
                    // The folder itself may be new.
                    folder.path().ancestors().skip(1).take(2).try_for_each(sync_folder)?;
                }
                Ok(())
            };
            write().map_err(|error| folder_error(&error, folder.path()))
        })
        .await?;
        self.0.is_complete.store(is_complete, SeqCst);
        Ok(())
    }

    /// Returns whether the copy comes from a backup, and may therefore lack checkpoints that it has acknowledged.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        self.0.is_restored.load(SeqCst)
    }

    /// Records that no other copy is ahead of this one any more.
    pub(super) async fn finish_restore(&self) -> Result<()> {
        if self.is_restored() {
            let files = Arc::clone(&self.0);
            blocking(move || {
                files.folder.remove(RESTORED_MARK).map_err(|error| folder_error(&error, files.folder.path()))
            })
            .await?;
            self.0.is_restored.store(false, SeqCst);
        }
        Ok(())
    }

    /// Returns whether a failed write has left a ledger unusable until the copy is opened again.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.0.ledgers.iter().any(|ledger| ledger.log.broken().is_some())
    }

    /// Returns the size of the ledgers.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.ledgers.iter().flat_map(|ledger| ledger.log.segments()).map(|(_, bytes)| bytes).sum()
    }

    /// Returns what the disk has written for this copy, as the original or as a standby.
    #[must_use]
    pub fn disk_writes(&self) -> DiskWrites {
        self.0.ledgers.iter().map(|ledger| DiskWrites::of(ledger.log.write_meter())).sum()
    }

    /// Loads the state into memory, so that a takeover only has to read the records that follow.
    ///
    /// # Errors
    /// A corrupt record, or one that was purged meanwhile.
    pub async fn load_state(&self) -> Result<()> {
        let files = Arc::clone(&self.0);
        blocking(move || files.ledgers.iter().try_for_each(LedgerCopy::load)).await
    }

    /// Ends the turn of the current writer, and waits for its writes.
    ///
    /// # Errors
    /// Code `flow.fenced` if a later epoch has begun; a full or failed disk.
    pub(super) async fn take_turn(&self, epoch: u64) -> Result<WriterTurn> {
        let mut number = None;
        self.0.writer.send_if_modified(|writer| {
            if writer.0 <= epoch {
                *writer = (epoch, writer.1 + 1);
                number = Some(writer.1);
            }
            number.is_some()
        });
        let number = number.ok_or_else(fenced)?;
        let turn = WriterTurn { _guard: Arc::clone(&self.0.turn).lock_owned().await, number };
        if self.0.writer.borrow().1 != number {
            return Err(fenced());
        }
        for ledger in &self.0.ledgers {
            self.finish(ledger.log.truncate(u64::MAX)?).await?;
        }
        Ok(turn)
    }

    /// Waits until another writer asks for its turn.
    pub(super) async fn superseded(&self, turn: &WriterTurn) {
        // This cannot fail, because `self` owns the sender.
        drop(self.0.writer.subscribe().wait_for(|writer| writer.1 != turn.number).await);
    }

    /// Waits for a job of a log, unless the disk is full.
    pub(super) async fn finish(&self, job: Appended) -> Result<u64> {
        tokio::select! {
            biased;
            result = job => result,
            error = self.disk_full() => Err(error),
        }
    }

    /// Waits until a ledger is blocked on a full disk.
    pub(super) async fn disk_full(&self) -> Error {
        loop {
            tokio::time::sleep(DISK_CHECK_INTERVAL).await;
            if self.0.ledgers.iter().any(|ledger| ledger.log.is_blocked_on_full_disk()) {
                return disk_error(&std::io::ErrorKind::StorageFull.into(), "writing a copy of the state")
                    .with_hint("free some disk space on that host");
            }
        }
    }

    pub(super) fn ledger(&self, name: &str) -> Result<(usize, &LedgerCopy)> {
        let found = self.0.ledgers.iter().enumerate().find(|(_, ledger)| ledger.name == name);
        found.ok_or_else(|| {
            Error::new(ErrorKind::Conflict, "flow.changed", format!("the copy has no ledger for `{name}`"))
        })
    }
}

impl LedgerCopy {
    fn load(&self) -> Result<()> {
        let mut loaded = self.loaded.locked();
        let mut state = loaded.take().map_or_else(RecoveredCheckpoint::with_stage_state, |(state, _)| state);
        state.advance(&self.log)?;
        *loaded = Some((state, Instant::now()));
        Ok(())
    }

    /// Removes the loaded state. Blocks while it is being loaded.
    pub(super) fn take_loaded(&self) -> Option<RecoveredCheckpoint> {
        self.loaded.locked().take().map(|(state, _)| state)
    }

    /// Frees the loaded state if it has not been used for a while.
    pub(super) fn expire_loaded(&self) {
        if let Ok(mut loaded) = self.loaded.try_lock()
            && let Some(expired) = loaded.take_if(|(_, since)| since.elapsed() > LOADED_LIFETIME)
        {
            drop(task::spawn_blocking(move || drop(expired)));
        }
    }

    /// Adds the records in `range` to `hasher`. Blocks.
    pub(super) fn hash(&self, (from, to): (u64, u64), hasher: &mut blake3::Hasher) -> Result<()> {
        self.log.scan(from, to, |index, record| {
            hasher.update(blake3::hash(record).as_bytes()).update(&index.to_le_bytes());
            Ok(())
        })
    }
}
