//! Drains the outbox: sends batches from the cursor, and moves the cursor by the hub's replies.
//!
//! The cursor never skips records, not even those that the hub says it has. A lost reply may have listed rejected ones,
//! and sending them again brings that list back.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Text, locks::MutexExt};
use kailash_host_base::{clock::HostClock, config::OutboxPolicy};

use super::{
    SyncReport, blocking,
    client::{HubClient, TOO_LARGE},
    dead_letters::{self, DeadLetters},
    events::EventBuffer,
    health::HealthReporter,
    pipelines::PipelineTable,
    requests::RequestMailbox,
    result_log::ResultLog,
    sets::SetMailbox,
};
use crate::uplink::{
    self, DeviceRecord, DeviceReport, LogPosition, MAX_BATCH_RECORDS, RecordBatch, RecordKind,
    RejectedRecord, Upload, UploadReply,
};

/// The size of the first batch, and the bounds of later ones.
const FIRST_BATCH_BYTES: usize = 64 << 10;
const BATCH_BYTES_RANGE: (usize, usize) = (1 << 10, 2 << 20);

/// Batches grow while each takes less than this. On a slow link they stay small, so that a break loses little.
const FAST_BATCH_TIME: Duration = Duration::from_secs(1);

/// How often one sync follows the hub to another position before it gives up.
const MAX_REPOSITIONS: usize = 3;

/// What the uploads of a device carry over from one sync to the next.
pub(super) struct UploadState {
    batch_bytes: usize,
    /// Whether the hub was at the cursor after the last request. Otherwise an empty upload asks first.
    is_in_step: bool,
}

impl Default for UploadState {
    fn default() -> Self {
        Self { batch_bytes: FIRST_BATCH_BYTES, is_in_step: false }
    }
}

impl UploadState {
    fn resize(&mut self, bytes: usize) {
        self.batch_bytes = bytes.clamp(BATCH_BYTES_RANGE.0, BATCH_BYTES_RANGE.1);
    }
}

/// Sends the outbox, the samples and the device's report.
pub(super) struct OutboxUploader {
    pub(super) log: Arc<ResultLog>,
    pub(super) dead_letters: Arc<DeadLetters>,
    pub(super) events: Arc<EventBuffer>,
    pub(super) pipelines: Arc<PipelineTable>,
    pub(super) clock: HostClock,
    pub(super) sets: SetMailbox,
    pub(super) started: Instant,
    pub(super) sync_interval: u64,
    pub(super) when_full: OutboxPolicy,
    pub(super) health: HealthReporter,
    pub(super) requests: RequestMailbox,
}

impl OutboxUploader {
    /// Uploads the records that the log has now. Returns the hub's last revision.
    pub(super) async fn upload_all(
        self: &Arc<Self>,
        client: &Arc<HubClient>,
        key: &str,
        state: &mut UploadState,
        report: &mut SyncReport,
    ) -> Result<Text> {
        let end = self.log.next();
        let mut repositions = 0;
        // A position of the hub other than the cursor, at which it needs nothing before the cursor.
        let mut checked = None;
        loop {
            let was_in_step = std::mem::replace(&mut state.is_in_step, false);
            let max_bytes = if was_in_step || checked.is_some() { state.batch_bytes } else { 0 };
            let (upload, message) =
                blocking(self, move |uploader| uploader.next_upload(max_bytes, checked)).await?;
            if !upload.records.is_empty() {
                self.log.save_cursor().await;
            }
            let started = Instant::now();
            let sent_bytes = upload.records.bytes() + upload.samples.bytes();
            let reply = match client.exchange::<UploadReply>(uplink::UPLOAD_PATH, key, message).await {
                Ok(reply) => reply,
                Err(error) => {
                    if !upload.records.is_empty() {
                        state.resize(sent_bytes / 2);
                    }
                    if error.code() != TOO_LARGE || upload.records.is_empty() {
                        return Err(error);
                    }
                    state.is_in_step = was_in_step;
                    if upload.records.len() == 1 && upload.samples.is_empty() {
                        let rejected = vec![RejectedRecord { index: 0, reason: error.message().to_owned() }];
                        // The hub stays where it is.
                        checked = checked.or(Some(upload.from));
                        self.log.end_transit(upload.end()).await;
                        self.advance(upload, rejected, report).await?;
                    } else if sent_bytes <= BATCH_BYTES_RANGE.0 {
                        return Err(error);
                    }
                    continue;
                }
            };
            self.health.note_reply(&upload, &reply);
            if reply.has_request {
                self.requests.announce(client, key);
            }
            self.sets.assign(reply.sets);
            self.events.forget_samples(&upload.samples);
            self.log.end_transit(reply.position).await;
            if !reply.is_accepted {
                repositions += 1;
                if repositions > MAX_REPOSITIONS {
                    return Err(wandering_hub());
                }
                self.follow(reply.position).await?;
                checked = Some(reply.position);
                continue;
            }
            if sent_bytes >= state.batch_bytes / 2 && started.elapsed() < FAST_BATCH_TIME {
                state.resize(state.batch_bytes * 2);
            }
            let owes_flows = reply.wants_flows && upload.health.is_some() && upload.flows.is_none();
            self.advance(upload, reply.rejected, report).await?;
            state.is_in_step = true;
            checked = None;
            if owes_flows {
                continue;
            }
            if self.log.delivered() >= end && max_bytes > 0 || self.has_nothing_to_send() {
                self.log.save_cursor().await;
                return Ok(reply.revision);
            }
        }
    }

    fn has_nothing_to_send(&self) -> bool {
        self.log.delivered() >= self.log.next() && !self.events.has_samples()
    }

    /// Reads a batch of about `max_bytes` at the cursor, and encodes it. Blocks.
    fn next_upload(&self, max_bytes: usize, checked: Option<LogPosition>) -> Result<(Upload, Bytes)> {
        let log = &self.log;
        let deleting = log.deleting.blocking_lock();
        let from = log.position(log.delivered())?;
        let mut records = RecordBatch::default();
        while max_bytes > 0
            && records.len() < MAX_BATCH_RECORDS
            && let Some(record) = log.read(from.next + records.len() as u64)?
            && (records.is_empty() || records.bytes() + record.encoded.len() <= max_bytes)
        {
            records.push(&record.encoded);
        }
        let samples = self.events.oldest_samples(max_bytes.saturating_sub(records.bytes()));
        let report = self.report(from.next + records.len() as u64);
        let mut upload = Upload { from, checked, records, samples, report, ..Upload::default() };
        log.begin_transit(&upload)?;
        drop(deleting);

        upload.process = Some(self.requests.process);
        upload.allows = self.requests.allowed;
        self.health.add_to(&mut upload)?;
        let message = uplink::encode(&upload)?;
        Ok((upload, message))
    }

    /// Moves the cursor behind `upload`, once its `rejected` records are in the dead letters.
    async fn advance(
        self: &Arc<Self>,
        upload: Upload,
        mut rejected: Vec<RejectedRecord>,
        report: &mut SyncReport,
    ) -> Result<()> {
        let is_result = |record: &&[u8]| matches!(DeviceRecord::peek(record), Ok((_, RecordKind::Result, _)));
        let (results, rejected_results) = blocking(self, move |uploader| {
            let records = upload.records.iter().collect::<Vec<_>>();
            let mut rejected_results = 0;
            let mut dropped = 0;
            rejected.sort_by_key(|rejected| rejected.index);
            for RejectedRecord { index, reason } in rejected {
                let Some(record) = records.get(index as usize) else { continue };
                if let Err(error) = uploader.dead_letters.add(record, &reason) {
                    if error.code() != dead_letters::FULL || uploader.when_full != OutboxPolicy::DropOldest {
                        // The records before it can make room on a full disk.
                        return uploader
                            .log
                            .set_delivered(upload.from.next + u64::from(index))
                            .and(Err(error));
                    }
                    dropped += u64::from(is_result(record));
                }
                rejected_results += u64::from(is_result(record));
            }
            if dropped > 0 {
                uploader.log.update_cursor(|cursor| cursor.dropped_results += dropped);
                uploader.log.report_drop(dropped)?;
            }
            uploader.log.set_delivered(upload.end().next)?;
            Ok((records.into_iter().filter(is_result).count() as u64, rejected_results))
        })
        .await?;
        if rejected_results > 0 {
            // Some may have been dropped.
            self.log.save_cursor().await;
        }
        report.synced += results.saturating_sub(rejected_results);
        report.rejected += rejected_results;
        Ok(())
    }

    /// Moves the cursor back to the first record that the hub at `position` may lack.
    async fn follow(self: &Arc<Self>, position: LogPosition) -> Result<()> {
        blocking(self, move |uploader| {
            let log = &uploader.log;
            let cursor = log.delivered();
            let first = log.first();
            let mut common = log.locate(position)?.unwrap_or(first);
            // A record that was too large to send never moved the hub's position.
            while common < cursor
                && log.read(common)?.is_some_and(|record| uploader.dead_letters.contains(record.id))
            {
                common += 1;
            }
            if common < cursor {
                let results = log.results_between(common, cursor);
                tracing::info!(
                    target: "kailash::host::device::upload",
                    results,
                    "the hub may lack delivered results, and gets them again"
                );
                log.set_delivered(common)?;
                log.update_cursor(|cursor| cursor.received = None);
            }
            Ok(())
        })
        .await
    }

    /// Returns the report for an upload that ends before the record `next`.
    fn report(&self, next: u64) -> DeviceReport {
        DeviceReport {
            release: env!("CARGO_PKG_VERSION").into(),
            clock: Some(self.clock.wall()),
            uptime_s: self.started.elapsed().as_secs(),
            sync_interval_s: self.sync_interval,
            pending_results: self.log.results_from(next),
            dropped_results: self.log.cursor().dropped_results,
            dead_letters: self.dead_letters.len() as u64,
            pipelines: self.pipelines.versions(),
            sets: self.sets.reports.locked().clone(),
        }
    }
}

fn wandering_hub() -> Error {
    Error::new(ErrorKind::Conflict, "hub.position", "the hub's position in this device's log keeps changing")
        .with_hint("another device may use the same key; enrol each device with its own code")
}
