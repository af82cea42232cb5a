//! Reads the records of one run, page by page.

use kailash_core::{Error, Result, RunId};

use super::{Journal, JournalRecord};

/// The number of records per read.
const PAGE_SIZE: usize = 1000;

/// A cursor over the journal of one run.
pub(super) struct RecordReader<'j> {
    journal: &'j Journal,
    run: RunId,
    next: u64,
}

impl<'j> RecordReader<'j> {
    pub(super) fn new(journal: &'j Journal, run: RunId) -> Self {
        Self { journal, run, next: 0 }
    }

    /// Returns the next records with their positions, or `None` at the end.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`, if the run has no records; corrupt storage.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<(u64, JournalRecord)>>> {
        let entries = self.journal.log.read(self.run, self.next, PAGE_SIZE).await?;
        let Some(last) = entries.last() else {
            return if self.next == 0 { Err(unknown_run_error(self.run)) } else { Ok(None) };
        };
        self.next = last.seq + 1;
        entries
            .iter()
            .map(|entry| Ok((entry.seq, JournalRecord::decode(&entry.body)?)))
            .collect::<Result<_>>()
            .map(Some)
    }

    /// Returns the number of records read so far.
    pub(super) fn count(&self) -> u64 {
        self.next
    }
}

/// The error for a run whose first record is not in the journal.
pub(super) fn unknown_run_error(run: RunId) -> Error {
    Error::missing("run.unknown", format!("there is no run {run} in the journal"))
}
