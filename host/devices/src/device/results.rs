//! The result store: lookups and lists over the result log.

use std::{
    collections::HashMap,
    ops::RangeInclusive,
    sync::{Arc, Mutex},
};

use kailash_core::{Result, RunId, RunStatus, Text, Value, exec::Timestamp, locks::MutexExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    blocking,
    dead_letters::DeadLetters,
    result_log::{LoggedRecord, ResultLog},
    retention::ResultRetention,
};
use crate::uplink::{DeviceRecord, RecordContent, RecordKind, ResultError, RunResult, record_footprint};

/// The most results in a page, and the most memory and records that are decoded for one.
const MAX_PAGE_RESULTS: usize = 10_000;
const MAX_PAGE_BYTES: usize = 32 << 20;
const MAX_SCANNED_RECORDS: u64 = 200_000;

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoredResult {
    /// The id of the run, which is also the id of the result at the hub.
    pub run_id: RunId,
    /// The name of the pipeline.
    pub pipeline_name: Text,
    /// Its version; empty if it has none.
    pub pipeline_version: Text,
    /// How the run ended.
    pub status: RunStatus,
    /// When it started.
    pub started_at: Timestamp,
    /// When it ended.
    pub completed_at: Timestamp,
    /// The time in between.
    pub duration_ms: f64,
    /// The output; null unless the run completed.
    pub output: Value,
    /// Why the run did not complete, or why its output could not be stored.
    pub error: Option<ResultError>,
    /// Whether the hub has it.
    pub delivery: DeliveryState,
}

/// Whether the hub has a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DeliveryState {
    /// It is in the outbox.
    Pending,
    /// The hub has stored it.
    Synced,
    /// The hub has rejected it, and it is in the dead letters.
    Rejected,
}

/// Selects results.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ResultFilter {
    /// Only results of this pipeline.
    pub pipeline: Option<Text>,
    /// The [`ResultPage::next`] of the previous page.
    pub before: Option<u64>,
    /// The most results to return: 100 by default, and 10,000 at most.
    pub limit: usize,
}

impl Default for ResultFilter {
    fn default() -> Self {
        Self { pipeline: None, before: None, limit: 100 }
    }
}

/// Results, newest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ResultPage {
    /// The results.
    pub results: Vec<StoredResult>,
    /// Where older results may follow. A page can be short, or even empty, without being the last.
    pub next: Option<u64>,
}

impl StoredResult {
    pub(super) fn new(run: RunId, at: Timestamp, result: RunResult, delivery: DeliveryState) -> Self {
        let micros = i64::try_from(result.duration_us).unwrap_or(i64::MAX);
        // The log has this precision, and a caller must get the same result now and later.
        let at = Timestamp::from_unix_micros(at.unix_micros());
        Self {
            run_id: run,
            pipeline_name: result.pipeline,
            pipeline_version: result.version,
            status: result.status,
            started_at: Timestamp::from_unix_micros(at.unix_micros().saturating_sub(micros)),
            completed_at: at,
            duration_ms: micros as f64 / 1000.0,
            output: result.output,
            error: result.error,
            delivery,
        }
    }
}

/// The range of the ids in each complete segment that a lookup has read. Ids grow with time, so a lookup reads few
/// segments, and the index needs no memory for each result.
#[derive(Default)]
pub(super) struct IdRanges(Mutex<HashMap<u64, RangeInclusive<RunId>>>);

impl ResultLog {
    /// Returns the index of the record with `id`. Blocks.
    pub(super) fn find(&self, id: RunId) -> Result<Option<u64>> {
        let segments = self.segment_log().segments();
        let mut end = None;
        self.id_ranges.0.locked().retain(|first, _| *first >= self.first());
        for (first, _) in segments.into_iter().rev() {
            let to = end.replace(first);
            if self.id_ranges.0.locked().get(&first).is_some_and(|range| !range.contains(&id)) {
                continue;
            }
            let mut found = None;
            let mut lowest = RunId::from_u128(u128::MAX);
            let mut highest = RunId::from_u128(0);
            self.scan_ids(first, to.unwrap_or(u64::MAX), |index, seen| {
                lowest = lowest.min(seen);
                highest = highest.max(seen);
                found = (seen == id).then_some(index).or(found);
            })?;
            if to.is_some() {
                self.id_ranges.0.locked().insert(first, lowest..=highest);
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// Reads the retained results, with the state of their delivery.
pub(super) struct ResultReader {
    pub(super) log: Arc<ResultLog>,
    pub(super) dead_letters: Arc<DeadLetters>,
    pub(super) retention: Arc<ResultRetention>,
}

impl ResultReader {
    pub(super) async fn result(self: &Arc<Self>, run: RunId) -> Result<Option<StoredResult>> {
        blocking(self, move |reader| {
            let Some(index) = reader.log.find(run)? else { return Ok(None) };
            let record =
                reader.log.read(index)?.filter(|record| !reader.retention.expiry().applies(index, record));
            Ok(record.and_then(|record| reader.stored_result(index, &record)))
        })
        .await
    }

    pub(super) async fn results(self: &Arc<Self>, filter: ResultFilter) -> Result<ResultPage> {
        blocking(self, move |reader| reader.read_page(&filter)).await
    }

    fn read_page(&self, filter: &ResultFilter) -> Result<ResultPage> {
        let log = &self.log;
        let expiry = self.retention.expiry();
        let end = filter.before.map_or(log.next(), |before| before.min(log.next()));
        let mut page = ResultPage::default();
        let mut bytes = 0;
        for index in (log.first()..end).rev() {
            let is_full = page.results.len() >= filter.limit.clamp(1, MAX_PAGE_RESULTS);
            if is_full || bytes > MAX_PAGE_BYTES || end - index > MAX_SCANNED_RECORDS {
                page.next = Some(index + 1);
                break;
            }
            let Some(record) = log.read(index)? else { break };
            if record.is_repeated || expiry.applies(index, &record) {
                continue;
            }
            bytes += record.encoded.len() + record_footprint(&record.encoded).unwrap_or(0);
            let is_wanted = |result: &StoredResult| {
                filter.pipeline.as_ref().is_none_or(|name| *name == result.pipeline_name)
            };
            page.results.extend(self.stored_result(index, &record).filter(is_wanted));
        }
        Ok(page)
    }

    fn stored_result(&self, index: u64, record: &LoggedRecord) -> Option<StoredResult> {
        if record.kind != RecordKind::Result {
            return None;
        }
        let result = match DeviceRecord::decode(&record.encoded) {
            Ok(DeviceRecord { content: RecordContent::Result(result), .. }) => result,
            Ok(_) => return None,
            Err(error) => RunResult::unreadable(Text::default(), RunStatus::Failed, &error),
        };
        let delivery = if self.dead_letters.contains(record.id) {
            DeliveryState::Rejected
        } else if index < self.log.delivered() {
            DeliveryState::Synced
        } else {
            DeliveryState::Pending
        };
        Some(StoredResult::new(record.id, record.at, result, delivery))
    }
}
