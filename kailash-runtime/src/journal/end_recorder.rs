//! The port through which a program stores the end of a run itself, together with its result.

use async_trait::async_trait;
use kailash_core::{Error, Result, RunId, RunStatus, exec::Timestamp};

use crate::Results;

/// Stores the last record of a run in place of the journal; see [`Prepared::end_with`](crate::Prepared::end_with).
///
/// The end is reported only once it is stored, and the run's other records are then deleted. A crash in between leaves
/// the run in the journal, so check whether its end is stored before you resume it.
///
/// Such a run enters the journal only after 100 ms, or before its first side effect, or when a caller waits for that.
#[async_trait]
pub trait EndRecorder: Send + Sync {
    /// Returns when the end is durable.
    ///
    /// # Errors
    /// A storage failure. The run is then reported as failed, and stays in the journal.
    async fn record(&self, run: RunEnding<'_>) -> Result<()>;
}

/// A run that has completed, failed or been cancelled.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct RunEnding<'a> {
    /// The id of the run.
    pub run: RunId,
    /// The time at which it started; the same as `at` if the runtime has no journal.
    pub began: Timestamp,
    /// The time at which it ended.
    pub at: Timestamp,
    /// How it ended.
    pub status: RunStatus,
    /// The reason why it did not complete.
    pub error: Option<&'a Error>,
    /// The outputs of its nodes, and its workflow.
    pub results: &'a Results,
}
