//! [`ResultStore`]: where runs end that leave a result in place of a journal.

use std::{collections::HashSet, sync::Arc};

use async_trait::async_trait;
use kailash_core::{Error, Result, RunId, exec::Timestamp, workflow::Document};
use kailash_runtime::{EndRecorder, RunEnd};

use super::RunSummary;

/// A log with one result for each run, which a device has for its pipelines.
#[async_trait]
pub trait ResultStore: Send + Sync {
    /// Returns a recorder that stores the idempotency key of a run with its result.
    fn for_run(&self, summary: Option<&RunSummary>) -> Arc<dyn EndRecorder>;

    /// Returns whether the runs of `document` end in the result log.
    fn records(&self, document: &Document) -> bool;

    /// Fails if the outbox is full and its policy rejects new runs.
    fn check_room(&self) -> Result<()>;

    /// Returns whether results wait for free disk space.
    fn is_blocked(&self) -> bool;

    /// Returns those of `runs` whose results the log has. Blocks while it reads the whole log.
    fn ended_among(&self, runs: &HashSet<RunId>) -> Result<HashSet<RunId>>;

    /// Calls `visit` with each run that has an idempotency key, among the last `records` of the log. Blocks.
    fn scan_keyed_runs(&self, records: usize, visit: &mut dyn FnMut(RunId, RunSummary)) -> Result<()>;

    /// Returns the error in the result of `run`, if the log still has it. A result does not keep the error's kind.
    async fn error_of(&self, run: RunId) -> Option<Error>;

    /// Stores the result of a run that has ended without being resumed.
    async fn record_without_outputs(
        &self,
        run: RunId,
        document: &Document,
        began: Timestamp,
        end: &RunEnd,
    ) -> Result<()>;
}
