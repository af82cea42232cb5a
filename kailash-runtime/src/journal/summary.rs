//! Summarizes a run from its first and last record, without loading any blob.

use kailash_core::{
    Map, Result, RunId, RunStatus, Text,
    exec::{Priority, Timestamp},
};

use super::{Journal, JournalRecord, ResumeCondition, RunEnd, reader::unknown_run_error};

/// The label that stores the priority of a run, unless it is the default.
pub(crate) const PRIORITY_LABEL: &str = "priority";

/// The label that stores the logical time of a run in microseconds, unless it is the start.
pub(crate) const TIME_LABEL: &str = "time";

pub(super) fn logical_time_of(labels: &Map) -> Option<Timestamp> {
    labels.get(TIME_LABEL)?.as_i64().map(Timestamp::from_unix_micros)
}

/// Returns the priority of a run with these labels.
pub(crate) fn priority_of(labels: &Map) -> Priority {
    labels.get(PRIORITY_LABEL).and_then(|label| Priority::named(label.as_str()?)).unwrap_or_default()
}

/// An overview of a journaled run.
#[derive(Clone, Debug)]
pub struct Summary {
    /// The id of the run.
    pub run: RunId,
    /// The workflow's name.
    pub workflow: Text,
    /// The time at which the run started.
    pub began: Timestamp,
    /// The labels that the run was started with.
    pub labels: Map,
    /// How the run ended, if it has ended.
    pub end: Option<RunEnd>,
    /// The resume condition, if the run is suspended.
    pub wait: Option<ResumeCondition>,
    /// The number of records in its journal.
    pub records: u64,
}

/// The state of a run according to the last record of its journal.
#[derive(Clone, Debug)]
pub struct LastRecord {
    /// How the run ended, if it has ended.
    pub end: Option<RunEnd>,
    /// The resume condition, if the run is suspended.
    pub wait: Option<ResumeCondition>,
    /// The number of records in its journal.
    pub records: u64,
}

impl Summary {
    /// Returns the status according to the journal. A run that is neither ended nor suspended is `Running`, even if its
    /// process has died.
    #[must_use]
    pub fn status(&self) -> RunStatus {
        status(self.end.as_ref(), self.wait.as_ref())
    }

    /// Returns the time that the run is for, unless that is its start.
    #[must_use]
    pub fn logical_time(&self) -> Option<Timestamp> {
        logical_time_of(&self.labels)
    }

    /// Returns whether the run has sagas that a cancellation compensates.
    #[must_use]
    pub fn compensates(&self) -> bool {
        super::interruptions::compensates(&self.labels)
    }

    /// Returns the priority of the run.
    #[must_use]
    pub fn priority(&self) -> Priority {
        priority_of(&self.labels)
    }
}

impl LastRecord {
    /// Same as [`Summary::status`].
    #[must_use]
    pub fn status(&self) -> RunStatus {
        status(self.end.as_ref(), self.wait.as_ref())
    }
}

fn status(end: Option<&RunEnd>, wait: Option<&ResumeCondition>) -> RunStatus {
    match (end, wait) {
        (Some(end), _) => end.status,
        (None, Some(_)) => RunStatus::Suspended,
        (None, None) => RunStatus::Running,
    }
}

pub(super) async fn read(journal: &Journal, run: RunId) -> Result<Summary> {
    let first = journal.log.read(run, 0, 1).await?.pop().ok_or_else(|| unknown_run_error(run))?;
    let JournalRecord::RunStarted { at: began, name: workflow, labels, .. } =
        JournalRecord::decode(&first.body)?
    else {
        return Err(unknown_run_error(run));
    };
    let LastRecord { end, wait, records } = read_last(journal, run).await?;
    Ok(Summary { run, workflow, began, labels, end, wait, records })
}

pub(super) async fn read_last(journal: &Journal, run: RunId) -> Result<LastRecord> {
    let last = journal.log.last(run).await?.ok_or_else(|| unknown_run_error(run))?;
    let records = last.seq + 1;
    let (end, wait) = match JournalRecord::decode(&last.body)? {
        JournalRecord::Ended { at, status, error } => {
            (Some(RunEnd { at, status, error: error.map(Into::into) }), None)
        }
        JournalRecord::RunSuspended { wait, .. } => (None, Some(wait)),
        _ => (None, None),
    };
    Ok(LastRecord { end, wait, records })
}
