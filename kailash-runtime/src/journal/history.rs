//! The human-readable history of a run, in journal order.

use kailash_core::{Error, Result, RunId, RunStatus, Text, UnitId, exec::Timestamp};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Journal, JournalRecord, UnitPath, interruptions,
    journaled_run::set_failed_member,
    reader::{RecordReader, unknown_run_error},
    time_checks,
};

/// One journal record, without its values.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct HistoryEntry {
    /// The position in the journal, from 0.
    pub seq: u64,
    /// `begun`, `started`, `done`, `failed`, `suspended`, `woken`, `signalled`, `parked`, `resumed` or `ended`.
    #[serde(rename = "type")]
    #[schemars(extend("enum" = [
        "begun", "started", "done", "failed", "suspended", "woken", "signalled", "parked", "resumed", "ended",
    ]))]
    pub what: &'static str,
    /// The node, with its iteration or item, as a `UnitId` prints it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<Text>,
    /// The time of a run-level record, or the time until which a suspended unit waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    /// The signal that was sent or that a unit waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signal: Option<Text>,
    /// The final status of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<RunStatus>,
    /// The stable error code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<Text>,
    /// The error message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// A [`HistoryEntry`] with the time that its node ran.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "Happened", description = "An entry of a run's history.")]
pub struct TimedHistoryEntry {
    /// The entry.
    #[serde(flatten)]
    pub entry: HistoryEntry,
    /// When a node that is `done`, `failed` or `suspended` started or was last woken. Release 0.1.0 did not record it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// How long it ran since then, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<f64>,
}

impl TimedHistoryEntry {
    fn new(run: RunId, seq: u64, record: JournalRecord) -> Self {
        let time = match &record {
            JournalRecord::Done { time, .. }
            | JournalRecord::Failed { time, .. }
            | JournalRecord::Suspended { time, .. } => *time,
            _ => None,
        };
        Self {
            entry: to_entry(run, seq, record),
            started_at: time.map(|time| time.started_at()),
            duration_ms: time.map(|time| time.duration().as_secs_f64() * 1e3),
        }
    }
}

pub(super) async fn read(journal: &Journal, run: RunId) -> Result<Vec<HistoryEntry>> {
    let mut records = RecordReader::new(journal, run);
    let mut history = Vec::new();
    while let Some(page) = records.next_page().await? {
        let visible = page.into_iter().filter(|(_, record)| is_visible(record));
        history.extend(visible.map(|(seq, record)| to_entry(run, seq, record)));
    }
    Ok(history)
}

pub(super) async fn read_page(
    journal: &Journal,
    run: RunId,
    from: u64,
    limit: usize,
) -> Result<Vec<TimedHistoryEntry>> {
    let entries = journal.log.read(run, from, limit).await?;
    if entries.is_empty() && journal.log.last(run).await?.is_none() {
        return Err(unknown_run_error(run));
    }
    entries
        .iter()
        .map(|entry| Ok(TimedHistoryEntry::new(run, entry.seq, JournalRecord::decode(&entry.body)?)))
        .collect()
}

/// Returns whether `record` is more than a note of the driver.
pub(super) fn is_visible(record: &JournalRecord) -> bool {
    !matches!(record, JournalRecord::Done { unit, .. } if is_synthetic(unit))
}

/// Returns whether `unit` stands for a decision of the driver, and not for a node.
pub(super) fn is_synthetic(unit: &UnitPath) -> bool {
    time_checks::is_check(unit) || interruptions::is_interruption(unit)
}

pub(super) fn to_entry(run: RunId, seq: u64, record: JournalRecord) -> HistoryEntry {
    let base = HistoryEntry {
        seq,
        what: "begun",
        unit: None,
        at: None,
        signal: None,
        status: None,
        code: None,
        message: None,
    };
    let unit = |path| Some(UnitId { run, path }.to_string().into());
    let code_and_message = |error| {
        let error = Error::from(error);
        (Some(error.code().into()), Some(error.to_string()))
    };
    match record {
        JournalRecord::RunStarted { at, .. } => HistoryEntry { at: Some(at), ..base },
        JournalRecord::Started { unit: path } => HistoryEntry { what: "started", unit: unit(path), ..base },
        JournalRecord::Done { unit: path, .. } => HistoryEntry { what: "done", unit: unit(path), ..base },
        JournalRecord::Failed { unit: mut path, error, member, .. } => {
            set_failed_member(&mut path, member);
            let (code, message) = code_and_message(error);
            HistoryEntry { what: "failed", unit: unit(path), code, message, ..base }
        }
        JournalRecord::Suspended { unit: path, wake, .. } => HistoryEntry {
            what: "suspended",
            unit: unit(path),
            at: wake.at(),
            signal: wake.signal().cloned(),
            ..base
        },
        JournalRecord::Woken { unit: path, .. } => HistoryEntry { what: "woken", unit: unit(path), ..base },
        JournalRecord::Signalled { name, .. } => {
            HistoryEntry { what: "signalled", signal: Some(name), ..base }
        }
        JournalRecord::RunSuspended { at, .. } => HistoryEntry { what: "parked", at: Some(at), ..base },
        JournalRecord::Resumed { at, .. } => HistoryEntry { what: "resumed", at: Some(at), ..base },
        JournalRecord::Ended { at, status, error } => {
            let (code, message) = error.map(code_and_message).unwrap_or_default();
            HistoryEntry { what: "ended", at: Some(at), status: Some(status), code, message, ..base }
        }
    }
}
