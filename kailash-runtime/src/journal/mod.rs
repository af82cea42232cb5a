//! The run journal: results are persisted before they are reported, so that a crash loses none of them.
//!
//! ```text
//! unit done ──> buffer ──append──> run log, durable ──> effectful successors start, success is reported
//!                                      │
//! after a crash: JournaledRun ──> the schedule is replayed; recorded units do not run again
//! ```
//! Pure and idempotent nodes do not wait for the log. A node with side effects starts only when the results it depends
//! on and its own `Started` record are durable.

mod blocked_runs;
mod documents;
mod end_recorder;
mod history;
pub(crate) mod interruptions;
mod journaled_run;
mod node_timer;
mod notes;
mod reader;
mod record;
mod replay;
mod retry;
mod salvage;
mod signal_keys;
mod signal_waits;
mod signals;
mod summary;
mod suspended;
pub(crate) mod time_checks;
mod timeline;
mod writer;

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, Result, RunId, RunStatus,
    exec::{BlobStore, RunLog, Timestamp},
};

pub(crate) use blocked_runs::{BlockedRunGuard, BlockedRuns};
pub(crate) use documents::EncodedDocuments;
pub use end_recorder::{EndRecorder, RunEnding};
pub use history::{HistoryEntry, TimedHistoryEntry};
pub use journaled_run::{JournaledRun, RunEnd};
pub(crate) use journaled_run::{
    PriorRun, RecordedResult, RecordedUnits, SuspensionState, in_doubt_error, run_ended_error,
};
pub(crate) use node_timer::{NodeTime, NodeTimer};
pub use notes::NodeNotes;
pub(crate) use notes::PendingNotes;
pub use record::ResumeCondition;
pub(crate) use record::{FORMAT, JournalRecord, MemoryChange, Payload, StoredError, UnitPath};
pub use replay::Replayer;
pub(crate) use retry::{CarriedResult, leaves_doubt};
pub use retry::{CarriedResults, RetryOptions};
pub use salvage::{SalvageOutcome, Salvaged};
pub use signal_keys::RunSignal;
pub(crate) use signal_keys::SignalKeys;
pub use signal_waits::SignalWaits;
pub(crate) use signals::{SignalBuffer, SignalUsage};
pub use summary::{LastRecord, Summary};
pub(crate) use summary::{PRIORITY_LABEL, TIME_LABEL, priority_of};
pub use timeline::TimelineEntry;
pub(crate) use writer::{JournalWriter, RecordDetails, UnitAdmission};

/// Storage for the journals of runs.
///
/// ```
/// # use kailash_core::{Registry, Services, WorkflowBuilder, workflow::Params};
/// # let mut registry = Registry::new();
/// # registry.function("Double", |item: i64| item * 2)?;
/// # let workflow = WorkflowBuilder::new("double").add_node("Double", "double", ()).build(&registry)?;
/// # use std::sync::Arc;
/// # use kailash_core::log::{Folder, FolderBlobStore, LogSettings, SegmentRunLog};
/// # use kailash_runtime::{Journal, LocalRuntime, Settings};
/// # let folder = tempfile::tempdir().unwrap();
/// let log = SegmentRunLog::open(Folder::open(folder.path().join("log"))?, LogSettings::default())?;
/// let journal = Journal::new(Arc::new(log), Arc::new(FolderBlobStore::open(folder.path().join("blobs"))?));
/// let settings = Settings { journal: Some(journal), ..Settings::default() };
/// LocalRuntime::with_settings(Services::default(), settings)?.execute(&workflow, Params::new().at("item", 21))?;
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone)]
pub struct Journal {
    pub(crate) log: Arc<dyn RunLog>,
    pub(crate) blobs: Arc<dyn BlobStore>,
    /// The runs that are blocked until the journal accepts their records.
    pub(crate) blocked: Arc<BlockedRuns>,
}

impl Journal {
    /// Creates a journal that stores records in `log` and large values in `blobs`.
    #[must_use]
    pub fn new(log: Arc<dyn RunLog>, blobs: Arc<dyn BlobStore>) -> Self {
        Self { log, blobs, blocked: Arc::default() }
    }

    /// Returns whether any run is blocked because the journal currently rejects writes, usually because its disk is
    /// full.
    #[must_use]
    pub fn is_blocked(&self) -> bool {
        self.blocked.any()
    }

    /// Returns a summary of `run` without loading its values.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`; corrupt storage.
    pub async fn summary(&self, run: RunId) -> Result<Summary> {
        summary::read(self, run).await
    }

    /// Reads only the last record of `run`, which is faster than reading its summary.
    ///
    /// # Errors
    /// Same as [`Journal::summary`].
    pub async fn tail(&self, run: RunId) -> Result<LastRecord> {
        summary::read_last(self, run).await
    }

    /// Returns the complete history of `run`.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`; corrupt storage.
    pub async fn history(&self, run: RunId) -> Result<Vec<HistoryEntry>> {
        history::read(self, run).await
    }

    /// Returns up to `limit` history entries of `run`, starting at position `from`. The page is empty past the end.
    ///
    /// # Errors
    /// Same as [`Journal::history`].
    pub async fn history_page(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<HistoryEntry>> {
        Ok(self.timed_history_page(run, from, limit).await?.into_iter().map(|timed| timed.entry).collect())
    }

    /// Like [`Journal::history_page`], with the times of the nodes.
    ///
    /// # Errors
    /// Same as [`Journal::history`].
    pub async fn timed_history_page(
        &self,
        run: RunId,
        from: u64,
        limit: usize,
    ) -> Result<Vec<TimedHistoryEntry>> {
        history::read_page(self, run, from, limit).await
    }

    /// Returns what happened to the nodes of `run`, in journal order. Unlike the history, it has their times and the
    /// inputs of failed nodes, so it is not meant for the callers of a workflow.
    ///
    /// # Errors
    /// Same as [`Journal::history`].
    pub async fn timeline(&self, run: RunId) -> Result<Vec<TimelineEntry>> {
        timeline::read(self, run).await
    }

    /// Loads the recorded state of `run`.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`; code `format.newer` for a journal of a later release; corrupt storage.
    pub async fn load(&self, run: RunId) -> Result<JournaledRun> {
        JournaledRun::read(self, run).await
    }

    /// Lists up to `limit` runs that follow `after`, in the order in which they started.
    ///
    /// # Errors
    /// Corrupt storage.
    pub async fn runs(&self, after: Option<RunId>, limit: usize) -> Result<Vec<RunId>> {
        self.log.runs(after, limit).await
    }

    /// Stores a signal for a suspended run that is not waiting for it. The run stays suspended and is not loaded.
    /// Returns `false` if the run waits, or may wait, for the signal; the caller must then resume the run with it. A
    /// repeated signal counts as stored. If a driver writes to the run concurrently, one of the two writers fails.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`; kind `Limit`, code `run.signals`, if the signal buffer is full; kind
    /// `Conflict`, code `signal.key`, if its key belongs to another signal; a storage failure.
    pub async fn buffer_signal(&self, run: RunId, signal: &RunSignal) -> Result<bool> {
        suspended::buffer_signal(self, run, signal).await
    }

    /// Ends a run that has no driver as `Cancelled`, at time `at`. Its sagas compensate nothing. If a driver writes to
    /// the run concurrently, one of the two writers fails.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`; kind `Conflict`, code `run.ended`; a storage failure.
    pub async fn cancel(&self, run: RunId, at: Timestamp) -> Result<RunEnd> {
        let summary = self.summary(run).await?;
        if summary.end.is_some() {
            return Err(run_ended_error(run));
        }
        let error = Error::new(ErrorKind::Cancelled, "run.cancelled", "the run was cancelled");
        let status = RunStatus::Cancelled;
        let record = JournalRecord::Ended { at, status, error: Some(StoredError::from(&error)) };
        let record = record.encode(&run.to_string(), &*self.blobs).await?;
        self.log.append(run, summary.records, vec![record]).await?;
        Ok(RunEnd { at, status, error: Some(error) })
    }

    /// Deletes a run and its blobs.
    ///
    /// # Errors
    /// A storage failure.
    pub async fn prune(&self, run: RunId) -> Result<()> {
        self.log.prune(run).await?;
        self.blobs.release(&run.to_string()).await
    }
}
