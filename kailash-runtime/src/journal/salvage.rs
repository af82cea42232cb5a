//! Copies the readable part of a damaged journal into a new one and marks incomplete runs as failed.
//!
//! ```text
//! records 0 1 2 3 4         intact: copied unchanged
//!         0 1 2 ~ 4         0 1 2 Ended(failed, journal.salvaged)
//!         ~ 1 2             lost
//! ```
//! A prefix may lack the `Started` or `Done` record of a node with side effects, and resuming from it would repeat
//! them. Every run that is not certainly intact therefore ends as failed. This includes runs whose last records may be
//! lost and runs with a missing blob.

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus, Text,
    exec::{BlobRef, BlobStore, Timestamp},
    log::{FoundRun, Salvage},
};

use super::{Journal, JournalRecord, Payload};

/// The number of record bytes per append.
const BATCH_BYTES: usize = 1 << 20;

/// The outcome of salvaging one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SalvageOutcome {
    /// The run is intact and was copied completely.
    Whole,
    /// The run is truncated: its reliable prefix was copied, and it is marked as failed with the code
    /// `journal.salvaged`.
    Cut,
    /// The first record of the run is lost, so nothing was copied.
    Lost,
}

impl SalvageOutcome {
    /// Returns the stable lower-case name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Whole => "whole",
            Self::Cut => "cut",
            Self::Lost => "lost",
        }
    }
}

/// The salvage report for one run of a damaged journal.
#[derive(Clone, Debug)]
pub struct Salvaged {
    /// The id of the run.
    pub run: RunId,
    /// The workflow's name, if the first record survived.
    pub workflow: Option<Text>,
    /// The outcome for this run.
    pub fate: SalvageOutcome,
    /// The number of records found.
    pub found: u64,
    /// The number of records copied, excluding the failure marker.
    pub kept: u64,
    /// The problems found in the run.
    pub problems: Vec<String>,
}

impl Journal {
    /// Copies every run in `scan`, with its blobs from `blobs`, into this journal, which must not contain any of them.
    /// A run that is not certainly intact is marked as failed at `now` and is never resumed.
    ///
    /// Until this function returns, the journal may contain runs that lack their failure marker.
    ///
    /// # Errors
    /// A storage failure of this journal.
    pub async fn salvage(
        &self,
        scan: &Salvage,
        blobs: &dyn BlobStore,
        now: Timestamp,
    ) -> Result<Vec<Salvaged>> {
        let mut salvaged = Vec::new();
        for run in scan.runs() {
            let mut copier = RunCopier::new(self, blobs, run);
            copier.copy_records(scan).await?;
            salvaged.push(copier.finish(scan, now).await?);
        }
        Ok(salvaged)
    }
}

/// Copies one run into the new journal.
struct RunCopier<'c> {
    target: &'c Journal,
    blobs: &'c dyn BlobStore,
    source: FoundRun,
    batch: Vec<Bytes>,
    bytes: usize,
    /// The number of records in the new journal.
    written: u64,
    ended: bool,
    intact: bool,
    report: Salvaged,
}

impl<'c> RunCopier<'c> {
    fn new(target: &'c Journal, blobs: &'c dyn BlobStore, source: FoundRun) -> Self {
        let FoundRun { run, records, .. } = source;
        let report = Salvaged {
            run,
            workflow: None,
            fate: SalvageOutcome::Lost,
            found: records,
            kept: 0,
            problems: Vec::new(),
        };
        Self {
            target,
            blobs,
            source,
            batch: Vec::new(),
            bytes: 0,
            written: 0,
            ended: false,
            intact: true,
            report,
        }
    }

    /// Records a problem, which means that the run is not intact.
    fn add_problem(&mut self, problem: impl Into<String>) {
        self.intact = false;
        self.report.problems.push(problem.into());
    }

    /// Copies the records that precede the first lost one.
    async fn copy_records(&mut self, scan: &Salvage) -> Result<()> {
        for seq in 0..self.source.prefix {
            let Some(body) = scan.record(self.source.run, seq) else {
                self.add_problem(format!("record {seq} cannot be read again"));
                break;
            };
            let mut record = match JournalRecord::decode(&body) {
                Ok(record) => record,
                Err(error) => {
                    self.add_problem(format!("record {seq}: {}", error.message()));
                    break;
                }
            };
            match &record {
                JournalRecord::RunStarted { name, .. } => self.report.workflow = Some(name.clone()),
                JournalRecord::Ended { .. } => self.ended = true,
                _ => {}
            }
            if self.report.workflow.is_none() {
                self.add_problem("its first record is not a start record");
                break;
            }
            for payload in record.payloads_mut() {
                if let Payload::Blob(blob) = payload {
                    self.copy_blob(seq, blob).await?;
                }
            }
            self.bytes += body.len();
            self.batch.push(body);
            if self.bytes >= BATCH_BYTES {
                self.flush().await?;
            }
        }
        self.flush().await
    }

    /// Copies a blob. A missing or corrupt blob is recorded as a problem of the run.
    async fn copy_blob(&mut self, seq: u64, blob: &BlobRef) -> Result<()> {
        match self.blobs.get(blob).await {
            Ok(content) => {
                let holder = self.source.run.to_string();
                self.target.blobs.put(&holder, content, &blob.media).await.map(drop)
            }
            Err(error) => {
                self.add_problem(format!("a value of record {seq}: {}", error.message()));
                Ok(())
            }
        }
    }

    async fn flush(&mut self) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        let count = batch.len() as u64;
        self.target.log.append(self.source.run, self.written, batch).await?;
        self.written += count;
        self.bytes = 0;
        Ok(())
    }

    /// Appends the failure marker unless the run is certainly intact, and returns the report.
    async fn finish(mut self, scan: &Salvage, now: Timestamp) -> Result<Salvaged> {
        self.report.kept = self.written;
        let FoundRun { run, prefix, records, last, doubt } = self.source;
        if prefix < records {
            self.add_problem(match prefix {
                0 => "its start record is lost".to_owned(),
                _ => format!("{} of its records are lost, starting with record {prefix}", last + 1 - records),
            });
        }
        if let Some(doubt) = doubt.filter(|_| !self.ended) {
            self.add_problem(doubt.reason());
        }
        if self.written == 0 {
            return Ok(self.report);
        }
        self.report.fate = if self.intact { SalvageOutcome::Whole } else { SalvageOutcome::Cut };
        if self.report.fate == SalvageOutcome::Cut {
            let end = scan.record(run, last).and_then(|body| JournalRecord::decode(&body).ok());
            let end = match end {
                Some(JournalRecord::Ended { at, status, .. }) => {
                    format!("; it had ended at {at}: {}", status.as_str())
                }
                _ => String::new(),
            };
            let message = format!("the journal was damaged: {}{end}", self.report.problems.join("; "));
            let error = Error::new(ErrorKind::Internal, "journal.salvaged", message)
                .with_retry(Retry::Never)
                .with_hint(
                    "check which side effects of its nodes happened before you run the workflow again",
                );
            let marker =
                JournalRecord::Ended { at: now, status: RunStatus::Failed, error: Some((&error).into()) };
            let marker = marker.encode(&run.to_string(), &*self.target.blobs).await?;
            self.target.log.append(run, self.written, vec![marker]).await?;
        }
        Ok(self.report)
    }
}
