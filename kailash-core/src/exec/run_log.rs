//! The run log interface, which stores the journals of runs so that they survive a crash.

use std::{collections::BTreeMap, sync::Mutex};

use async_trait::async_trait;
use bytes::Bytes;

use crate::{Error, ErrorKind, Result, RunId, locks::MutexExt};

/// A record of a run's journal: an opaque body and its sequence number. Numbers are consecutive from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The sequence number within the run.
    pub seq: u64,
    /// The record, at most 1 MiB. Larger payloads are stored as blobs.
    pub body: Bytes,
}

/// Stores the journals of runs. When `append` returns, the records are as durable as the implementation guarantees. The
/// records of a run are never reordered, changed or lost from the middle.
#[async_trait]
pub trait RunLog: Send + Sync {
    /// Appends records to `run`. `expected` is the current length of the journal, and so the sequence number of the
    /// first record.
    ///
    /// # Errors
    /// Kind `Conflict`: code `run_log.position` if another writer appended first, or [`TAKEN_OVER`] if the run has a
    /// new owner. Kind `Limit` for a record over 1 MiB.
    async fn append(&self, run: RunId, expected: u64, records: Vec<Bytes>) -> Result<()>;

    /// Returns up to `limit` records of `run`, starting at sequence number `from`. An unknown run has no records.
    ///
    /// # Errors
    /// Corrupt storage.
    async fn read(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<Entry>>;

    /// Returns the last record of `run`, or `None` for an unknown run.
    ///
    /// # Errors
    /// Corrupt storage.
    async fn last(&self, run: RunId) -> Result<Option<Entry>>;

    /// Returns up to `limit` run ids greater than `after`, in ascending order.
    ///
    /// # Errors
    /// Corrupt storage.
    async fn runs(&self, after: Option<RunId>, limit: usize) -> Result<Vec<RunId>>;

    /// Deletes the journal of a run. An unknown run is not an error.
    ///
    /// # Errors
    /// A storage failure.
    async fn prune(&self, run: RunId) -> Result<()>;
}

/// The maximum size of a record.
const MAX_RECORD_BYTES: usize = 1 << 20;

/// The error code, of kind `Conflict`, with which a log rejects a writer whose run now has another driver.
pub const TAKEN_OVER: &str = "run.elsewhere";

/// Rejects records over the size limit. Every implementation must call it.
///
/// # Errors
/// Kind `Limit`, code `run_log.record`.
pub fn check_record(records: &[Bytes]) -> Result<()> {
    if records.iter().all(|record| record.len() <= MAX_RECORD_BYTES) {
        return Ok(());
    }
    let error = Error::new(ErrorKind::Limit, "run_log.record", "a record exceeds the limit of 1 MiB")
        .with_fixed_limit("store large data as a blob");
    Err(error.with_retry(crate::Retry::Never))
}

/// An in-memory run log. It is not durable, but meets the rest of the contract.
#[derive(Debug, Default)]
pub struct MemoryRunLog(Mutex<BTreeMap<RunId, Vec<Bytes>>>);

#[async_trait]
impl RunLog for MemoryRunLog {
    async fn append(&self, run: RunId, expected: u64, records: Vec<Bytes>) -> Result<()> {
        check_record(&records)?;
        let mut runs = self.0.locked();
        let length = runs.get(&run).map_or(0, |journal| journal.len() as u64);
        if length != expected {
            let message = format!("the journal has {length} records, not {expected}");
            return Err(Error::new(ErrorKind::Conflict, "run_log.position", message));
        }
        runs.entry(run).or_default().extend(records);
        Ok(())
    }

    async fn read(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<Entry>> {
        let runs = self.0.locked();
        let journal = runs.get(&run).map(Vec::as_slice).unwrap_or_default();
        let entries = (0_u64..).zip(journal).map(|(seq, body)| Entry { seq, body: body.clone() });
        Ok(entries.skip_while(|entry| entry.seq < from).take(limit).collect())
    }

    async fn last(&self, run: RunId) -> Result<Option<Entry>> {
        let runs = self.0.locked();
        let journal = runs.get(&run).map(Vec::as_slice).unwrap_or_default();
        Ok((0_u64..).zip(journal).last().map(|(seq, body)| Entry { seq, body: body.clone() }))
    }

    async fn runs(&self, after: Option<RunId>, limit: usize) -> Result<Vec<RunId>> {
        let runs = self.0.locked();
        Ok(runs.keys().filter(|run| after.is_none_or(|after| **run > after)).take(limit).copied().collect())
    }

    async fn prune(&self, run: RunId) -> Result<()> {
        self.0.locked().remove(&run);
        Ok(())
    }
}
