//! Takes the upload of a device: checks its records one by one, and answers once they are durable.

use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use kailash_core::{Error, Result, Value, exec::Timestamp};
use kailash_host_base::clock::HostClock;
use kailash_runtime::task;

use super::{
    DeviceIdentity, HubMetrics,
    access::{DeviceAuthenticator, DeviceState},
    contacts::{ContactBuffer, online_until},
    database::HubDatabase,
    events::{EventRow, KEPT_EVENTS},
    ingest::{IngestBatch, IngestQueue, LogSpan, ResultRow},
    pipelines::CatalogCache,
    requests::RequestQueue,
    senders::{FormerPositions, SenderTrace, note_sender},
};
use crate::uplink::{
    DeviceRecord, RecordBatch, RecordContent, RecordKind, RejectedRecord, Upload, UploadReply,
    record_footprint,
};

/// Up to this size, decoding takes less time than a switch to another thread.
const MAX_INLINE_BYTES: usize = 8 << 10;
/// A sample is a few readings. Larger ones are ignored.
const MAX_SAMPLE_BYTES: usize = 16 << 10;
/// The values of a record may take this multiple of the largest record in memory. A list of numbers needs less.
const MAX_EXPANSION: usize = 32;
/// Records whose values take more memory are decoded one at a time, however many uploads are in progress.
const MAX_CONCURRENT_FOOTPRINT: usize = 2 << 20;
static LARGE_RECORD_TURN: Mutex<()> = Mutex::new(());

/// The records and samples of an upload, ready to be stored.
struct CheckedUpload {
    batch: IngestBatch,
    samples: Vec<EventRow>,
    rejected: Vec<RejectedRecord>,
}

/// Answers the uploads of devices, and the requests of FlowMason's.
pub(super) struct DeviceGateway {
    pub(super) access: Arc<DeviceAuthenticator>,
    pub(super) catalog: Arc<CatalogCache>,
    pub(super) contacts: Arc<ContactBuffer>,
    pub(super) ingest: Arc<IngestQueue>,
    pub(super) database: Arc<HubDatabase>,
    pub(super) requests: Arc<RequestQueue>,
    pub(super) clock: HostClock,
    pub(super) metrics: Arc<HubMetrics>,
    pub(super) max_record_bytes: usize,
}

impl DeviceGateway {
    pub(super) async fn upload(&self, device: &DeviceIdentity, mut upload: Upload) -> Result<UploadReply> {
        let state = self.access.state_of(device).await?;
        let now = self.clock.wall();
        self.metrics.uploads.inc();
        let catalog = self.catalog.at(state.catalog_token).await?;
        let mut reply = UploadReply {
            is_accepted: upload.continues(state.position),
            position: state.position,
            rejected: Vec::new(),
            revision: catalog.revision(&state, state.replica_token),
            sets: Some(catalog.assigned_sets(&state)),
            ..UploadReply::default()
        };
        let is_at_former_position = !reply.is_accepted
            && FormerPositions::load(&self.database, state.id).await?.contains(upload.from);
        if is_at_former_position {
            reply.is_accepted = true;
            reply.position = upload.from;
        }

        self.note_sender(&state, &upload, is_at_former_position, now).await;
        if let Some(process) = upload.process
            && !upload.allows.is_none()
        {
            reply.has_request = self.requests.has_request(state.id, process).await?;
        }

        if !reply.is_accepted {
            upload.records = RecordBatch::default();
        }
        let has_records = !upload.records.is_empty();
        let report = std::mem::take(&mut upload.report);
        let flows = upload.flows.take();
        let Upload { health, process, .. } = upload;
        let id = state.id;
        let max_bytes = self.max_record_bytes;
        let checked = match upload.records.bytes() + upload.samples.bytes() {
            ..=MAX_INLINE_BYTES => check(&upload, id, now, max_bytes),
            _ => task::blocking(move || Ok(check(&upload, id, now, max_bytes))).await?,
        };
        self.contacts.note_report(id, now, report, health, checked.samples).await?;

        let known = self.contacts.flows_digest(id, state.flows_digest);
        match (health, flows) {
            (Some(digest), Some(flows)) => self.contacts.note_flows(id, now, Some((digest, flows)))?,
            (Some(_), None) => reply.wants_flows = health != known,
            // A device that has returned to an earlier release would never report that a problem is over.
            (None, _) if process.is_none() && known.is_some() => self.contacts.note_flows(id, now, None)?,
            (None, _) => {}
        }

        if has_records {
            // The position may have moved since it was read, so the transaction decides again.
            let outcome = self.ingest.store(checked.batch).await?;
            reply.is_accepted = outcome.is_accepted;
            reply.position = outcome.position;
            if outcome.is_accepted {
                self.metrics.rejected_records.inc_by(checked.rejected.len() as u64);
                reply.rejected = checked.rejected;
            }
        }
        Ok(reply)
    }

    async fn note_sender(
        &self,
        state: &DeviceState,
        upload: &Upload,
        is_at_former_position: bool,
        now: Timestamp,
    ) {
        let trace = SenderTrace {
            process: upload.process,
            allowed: upload.allows,
            extends_former_log: is_at_former_position && !upload.records.is_empty(),
            at: now,
            online_until: online_until(now, upload.report.sync_interval_s),
        };

        // A device must get its assignments also while the database is full. Its next upload tries again.
        if state.senders.is_news(&trace)
            && let Err(error) = note_sender(&self.database, state.id, trace).boxed().await
        {
            tracing::debug!(target: "kailash::host::hub::upload", %error, "cannot note the process of a device");
        }
    }
}

/// Checks the size of a record.
pub(super) fn check_size(bytes: usize, max_bytes: usize) -> Result<()> {
    if bytes <= max_bytes {
        return Ok(());
    }
    let message = format!("the record has {bytes} bytes, and `devices.max_result_kb` allows {max_bytes}");
    Err(Error::invalid("hub.record", message).with_hint("make the output smaller, or raise the limit"))
}

fn check(upload: &Upload, device: i64, now: Timestamp, max_bytes: usize) -> CheckedUpload {
    let event = |record: &DeviceRecord, bytes: &[u8]| EventRow {
        device,
        id: record.id,
        received_at: now,
        kind: record.content.kind(),
        record: bytes.to_vec(),
    };
    let mut batch = IngestBatch::new(
        device,
        now,
        Some(LogSpan { from: upload.from, checked: upload.checked, end: upload.end() }),
    );
    let mut rejected = Vec::new();
    for (index, bytes) in (0..).zip(upload.records.iter()) {
        match decode(bytes, max_bytes) {
            Ok(DeviceRecord { id, content: RecordContent::Result(result), .. }) => {
                batch.results.push(ResultRow {
                    id: *id.as_bytes(),
                    pipeline: result.pipeline,
                    status: result.status,
                    is_flowmason: false,
                    record: bytes.to_vec(),
                });
            }
            Ok(record) => batch.events.push(event(&record, bytes)),
            Err(error) => rejected.push(RejectedRecord { index, reason: error.message().to_owned() }),
        }
    }
    let newest = upload.samples.iter().skip(upload.samples.len().saturating_sub(KEPT_EVENTS));
    let samples = newest.filter_map(|bytes| Some(event(&decode(bytes, MAX_SAMPLE_BYTES).ok()?, bytes)));
    let samples =
        samples.filter(|sample| matches!(sample.kind, RecordKind::Sample | RecordKind::Alert)).collect();
    CheckedUpload { batch, samples, rejected }
}

/// Checks that a record can be read, and returns it without its value.
fn decode(bytes: &[u8], max_bytes: usize) -> Result<DeviceRecord> {
    check_size(bytes.len(), max_bytes)?;
    let footprint = if bytes.len() > MAX_INLINE_BYTES { record_footprint(bytes)? } else { 0 };
    let limit = MAX_EXPANSION * max_bytes;
    if footprint > limit {
        let message = format!(
            "the record takes {footprint} bytes in memory, and `devices.max_result_kb` allows {limit}"
        );
        return Err(Error::invalid("hub.record", message));
    }
    let _turn = (footprint > MAX_CONCURRENT_FOOTPRINT).then(|| LARGE_RECORD_TURN.lock());
    let mut record = DeviceRecord::decode(bytes)?;
    match &mut record.content {
        RecordContent::Result(result) if !result.status.is_end() => {
            let message = format!("a result cannot have the status `{}`", result.status.as_str());
            return Err(Error::invalid("hub.record", message));
        }
        RecordContent::Result(result) => result.output = Value::Null,
        RecordContent::Alert(value) | RecordContent::Log(value) | RecordContent::Sample(value) => {
            *value = Value::Null;
        }
    }
    Ok(record)
}
