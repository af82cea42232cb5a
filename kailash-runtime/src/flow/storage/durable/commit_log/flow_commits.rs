//! The use of a commit log by one start of a flow.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{Error, Result, locks::MutexExt};

use super::{
    CommitMark,
    format::CommitEntry,
    queue::{Deadline, OnWritten, POSITION_DELAY, QueuedRecord},
    shared_log::{self, SharedCommitLog},
};
use crate::flow::storage::durable::Ledger;

/// Which log a flow uses, and how.
#[derive(Clone, Default)]
pub(in crate::flow) struct CommitSettings {
    /// The folder below which all flows share one log. Without one, the flow has its own.
    pub(in crate::flow) root: Option<PathBuf>,
    /// The least time between two commits, unless something cannot wait.
    pub(in crate::flow) sync_interval: Duration,
}

/// How soon a checkpoint must be on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::flow) enum Urgency {
    /// It holds only what its node would compute again from its durable links, so it can wait for another commit.
    Position,
    /// As soon as the sync interval allows.
    Items,
    AtOnce,
}

/// The records of one checkpoint.
pub(in crate::flow::storage::durable) struct CheckpointRecords {
    pub(in crate::flow::storage::durable) ledger: Arc<Ledger>,
    /// The name of its folder.
    pub(in crate::flow::storage::durable) ledger_name: Bytes,
    /// The index of the first record in that ledger.
    pub(in crate::flow::storage::durable) first: u64,
    pub(in crate::flow::storage::durable) records: Vec<Bytes>,
    pub(in crate::flow::storage::durable) urgency: Urgency,
    /// Whether they hold no items and depend only on what is on disk, so that they may pass the records of other ledgers.
    pub(in crate::flow::storage::durable) may_overtake: bool,
    pub(in crate::flow::storage::durable) on_written: OnWritten,
}

pub(in crate::flow) struct FlowCommits {
    shared: Arc<SharedCommitLog>,
    mark: CommitMark,
    /// The ledger folder, with the mark.
    folder: PathBuf,
    sync_interval: Duration,
    is_stopping: AtomicBool,
    /// Locked while their files are written, and empty after the stop.
    ledgers: Mutex<Vec<Arc<Ledger>>>,
    /// Whether one of them has a segment that no reader needs.
    may_purge: AtomicBool,
}

impl FlowCommits {
    /// Lets the flow with the ledger `folder` use a commit log, which renames that folder. Returns `None` if the disk has
    /// too little room for one. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow::storage::durable) fn open(
        folder: &Path,
        settings: &CommitSettings,
    ) -> Result<Option<Arc<Self>>> {
        shared_log::join(folder, settings)
    }

    pub(super) fn new(
        shared: &Arc<SharedCommitLog>,
        mark: CommitMark,
        folder: PathBuf,
        sync_interval: Duration,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            mark,
            folder,
            sync_interval,
            is_stopping: AtomicBool::new(false),
            ledgers: Mutex::default(),
            may_purge: AtomicBool::new(false),
        }
    }

    pub(super) fn mark(&self) -> CommitMark {
        self.mark
    }

    pub(in crate::flow::storage::durable) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(in crate::flow) fn sync_interval(&self) -> Duration {
        self.sync_interval
    }

    pub(in crate::flow::storage::durable) fn add_ledger(&self, ledger: &Arc<Ledger>) {
        self.ledgers.locked().push(Arc::clone(ledger));
        self.shared.count_ledgers(1);
    }

    /// Queues `checkpoints` of different ledgers. Only its last record completes a checkpoint, so those records come last,
    /// and go into one commit.
    ///
    /// # Errors
    /// The error that has failed the log. No `on_written` is then called.
    pub(in crate::flow::storage::durable) fn append(
        &self,
        checkpoints: Vec<CheckpointRecords>,
    ) -> Result<()> {
        let urgency =
            checkpoints.iter().map(|checkpoint| checkpoint.urgency).max().unwrap_or(Urgency::Position);
        let may_overtake = matches!(&checkpoints[..], [only] if only.may_overtake);

        let mut queued = Vec::new();
        let mut last_records = Vec::new();
        for CheckpointRecords { ledger, ledger_name, first, records, on_written, .. } in checkpoints {
            for (index, record) in (first..).zip(records) {
                let entry =
                    CommitEntry { start: self.mark.start, ledger: ledger_name.clone(), index, record };
                let ledger = Arc::clone(&ledger);
                queued.push(QueuedRecord { entry, ledger, may_overtake, is_tied: false, on_written: None });
            }
            if let Some(last) = queued.pop() {
                let is_tied = !last_records.is_empty();
                last_records.push(QueuedRecord { is_tied, on_written: Some(on_written), ..last });
            }
        }
        queued.append(&mut last_records);

        let deadline = match urgency {
            _ if self.is_stopping.load(Relaxed) => Deadline::NOW,
            Urgency::AtOnce => Deadline::NOW,
            Urgency::Items => {
                let after_now = self.shared.queue.gather(self.mark.start);
                Deadline { after_now, after_last_commit: self.sync_interval }
            }
            Urgency::Position => {
                Deadline { after_now: POSITION_DELAY, after_last_commit: self.sync_interval }
            }
        };
        self.shared.queue.push(self.mark.start, queued, deadline)
    }

    /// Commits what waits no later than `interval` after the last commit.
    pub(in crate::flow) fn commit_within(&self, interval: Duration) {
        self.shared.queue.hurry(Deadline { after_now: Duration::ZERO, after_last_commit: interval });
    }

    /// Lets no checkpoint wait from now on, because the flow stops.
    pub(in crate::flow) fn begin_stop(&self) {
        self.is_stopping.store(true, Relaxed);
        self.commit_within(Duration::ZERO);
    }

    /// Returns the error of a full disk, while commits wait for room.
    pub(in crate::flow) fn obstacle(&self) -> Option<Error> {
        self.shared.queue.obstacle()
    }

    pub(in crate::flow::storage::durable) fn request_purge(&self) {
        if !self.may_purge.swap(true, Relaxed) {
            self.shared.wake_spiller();
        }
    }

    #[cfg(all(test, feature = "testing"))]
    pub(super) fn request_spill(&self) {
        self.shared.request_spill();
    }

    /// Returns whether all checkpoints so far are on disk.
    #[cfg(all(test, feature = "testing"))]
    pub(super) fn is_idle(&self) -> bool {
        self.ledgers.locked().iter().all(|ledger| !ledger.index().has_unflushed())
    }

    /// Blocks.
    pub(super) fn purge_ledgers(&self) {
        if self.may_purge.swap(false, Relaxed) {
            self.ledgers.locked().iter().for_each(|ledger| ledger.purge_files());
        }
    }

    /// Writes the committed records to the files of the ledgers. Blocks.
    pub(super) fn spill_ledgers(&self) -> Result<()> {
        spill(&self.ledgers.locked())
    }

    /// Completes the ledgers, and leaves the log. Returns the path that the ledger folder has then. Blocks.
    pub(in crate::flow::storage::durable) fn close(&self) -> PathBuf {
        self.shared.queue.finish(self.mark.start);

        // The lock keeps the log from being cut until it knows whether this flow still needs it.
        let mut ledgers = self.ledgers.locked();
        let completed = spill(&ledgers).and_then(|()| CommitMark::remove_from(&self.folder));
        self.shared.count_ledgers(-i64::try_from(ledgers.len()).unwrap_or(0));
        ledgers.clear();
        self.shared.remove_flow(self.mark.start, completed.is_ok());
        drop(ledgers);

        self.shared.close_if_unused();
        match completed {
            Err(error) if self.folder.exists() => {
                tracing::warn!(%error, "the newest checkpoints of a flow stay in the commit log until its next start");
                self.folder.clone()
            }
            _ => CommitMark::strip(&self.folder),
        }
    }
}

/// Tries all `ledgers`, because one may free the space that another lacks.
fn spill(ledgers: &[Arc<Ledger>]) -> Result<()> {
    let mut outcome = Ok(());
    for ledger in ledgers {
        outcome = outcome.and(ledger.spill());
    }
    outcome
}
