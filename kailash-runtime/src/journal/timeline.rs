//! The timeline of a run: the history of its nodes, with their times and errors.

use std::{collections::HashMap, time::Duration};

use kailash_core::{Error, Map, Result, RunId, Text, exec::Timestamp};

use super::{Journal, JournalRecord, NodeNotes, NodeTime, UnitPath, history, reader::RecordReader};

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
    /// The attempts and the printed text of a node that is `done` or `failed`.
    pub notes: NodeNotes,
    /// The inputs by name, masked and cut, once [`Replayer::add_values`](super::Replayer::add_values) has added them.
    pub inputs: Option<Map>,
    /// The outputs, like `inputs`.
    pub outputs: Option<Map>,
    pub(super) path: UnitPath,
}

impl TimelineEntry {
    /// Returns the last entry of each unit in `timeline`, in the order of their first ones.
    #[must_use]
    pub fn latest_of_each(timeline: Vec<Self>) -> Vec<Self> {
        let mut positions = HashMap::new();
        let mut latest = Vec::new();
        for entry in timeline {
            let position = *positions.entry(entry.path.clone()).or_insert(latest.len());
            match latest.get_mut(position) {
                Some(earlier) => *earlier = entry,
                None => latest.push(entry),
            }
        }
        latest
    }
}

pub(super) async fn read(journal: &Journal, run: RunId) -> Result<Vec<TimelineEntry>> {
    let mut records = RecordReader::new(journal, run);
    let mut timeline = Vec::new();
    // A suspended node may continue in another process, so only the journal knows its first start.
    let mut first_starts: HashMap<UnitPath, Timestamp> = HashMap::new();
    while let Some(page) = records.next_page().await? {
        for (seq, record) in page.into_iter().filter(|(_, record)| history::is_visible(record)) {
            let (path, time, error, notes) = match &record {
                JournalRecord::Suspended { unit, time, .. } => {
                    if let Some(time) = time {
                        first_starts.entry(unit.clone()).or_insert_with(|| time.started_at());
                    }
                    (unit, None, None, None)
                }
                JournalRecord::Done { unit, time, notes, .. } => {
                    (unit, whole_time(*time, first_starts.remove(unit)), None, notes.as_deref())
                }
                JournalRecord::Failed { unit, time, error, notes, .. } => {
                    let error = Some(error.clone().into());
                    (unit, whole_time(*time, first_starts.remove(unit)), error, notes.as_deref())
                }
                JournalRecord::Started { unit } | JournalRecord::Woken { unit, .. } => {
                    (unit, None, None, None)
                }
                _ => continue,
            };
            let path = path.clone();
            let notes = notes.cloned().unwrap_or_default();
            let (started_at, duration) = time.unzip();
            let history::HistoryEntry { what, unit, .. } = history::to_entry(run, seq, record);
            let unit = unit.unwrap_or_default();
            timeline.push(TimelineEntry {
                what,
                unit,
                started_at,
                duration,
                error,
                notes,
                inputs: None,
                outputs: None,
                path,
            });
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
