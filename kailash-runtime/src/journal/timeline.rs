//! The timeline of a run: the history of its nodes, with their times and errors.

use std::{collections::HashMap, time::Duration};

use kailash_core::{Error, Result, RunId, Text, exec::Timestamp};

use super::{Journal, JournalRecord, NodeTime, UnitPath, history, reader::RecordReader};

/// What happened to one node of a run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TimelineEntry {
    /// `started`, `done`, `failed`, `suspended` or `woken`. Only a node with side effects has a `started` entry.
    pub what: &'static str,
    /// The unit, formatted as a [`UnitId`](kailash_core::UnitId). The nodes of a pipeline share one entry.
    pub unit: Text,
    /// When a node that is `done` or `failed` started. Release 0.1.0 did not record it.
    pub started_at: Option<Timestamp>,
    /// How long that node took, including its retries and suspensions.
    pub duration: Option<Duration>,
    /// The error of a failed node, with its [inputs](Error::inputs) and [item](Error::item).
    pub error: Option<Error>,
}

pub(super) async fn read(journal: &Journal, run: RunId) -> Result<Vec<TimelineEntry>> {
    let mut records = RecordReader::new(journal, run);
    let mut timeline = Vec::new();
    // A suspended node may continue in another process, so only the journal knows its first start.
    let mut first_starts: HashMap<UnitPath, Timestamp> = HashMap::new();
    while let Some(page) = records.next_page().await? {
        for (seq, record) in page.into_iter().filter(|(_, record)| history::is_visible(record)) {
            let (time, error) = match &record {
                JournalRecord::Suspended { unit, time: Some(time), .. } => {
                    first_starts.entry(unit.clone()).or_insert_with(|| time.started_at());
                    (None, None)
                }
                JournalRecord::Done { unit, time, .. } => {
                    (whole_time(*time, first_starts.remove(unit)), None)
                }
                JournalRecord::Failed { unit, time, error, .. } => {
                    (whole_time(*time, first_starts.remove(unit)), Some(error.clone().into()))
                }
                _ => (None, None),
            };
            let entry = history::to_entry(run, seq, record);
            let (started_at, duration) = time.unzip();
            let what = entry.what;
            timeline.extend(entry.unit.map(|unit| TimelineEntry { what, unit, started_at, duration, error }));
        }
    }
    Ok(timeline)
}

/// Returns the start and the duration of a node whose `last` call may follow a suspension.
fn whole_time(last: Option<NodeTime>, first_start: Option<Timestamp>) -> Option<(Timestamp, Duration)> {
    let last = last?;
    let started_at = first_start.unwrap_or(last.started_at());
    Some((started_at, last.started_at().saturating_since(started_at) + last.duration()))
}
