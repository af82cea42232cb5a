//! Collects the last contact, the report and the samples of devices, and writes them together every few seconds.
//!
//! A device with nothing else to upload therefore causes no transaction of its own. A crash loses those seconds, which
//! the next contact makes up for, except for the samples.

use std::{
    collections::HashMap,
    mem,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Result, Text, exec::Timestamp, locks::MutexExt};
use kailash_host_base::clock::HostClock;
use kailash_runtime::task;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::{
    DeviceIdentity,
    database::{HubDatabase, SqlParam, params, to_json},
    events::{self, EventRow},
    sets::MAX_SETS,
    task_failed,
};
use crate::uplink::{DeviceReport, FlowReports, SetReport};

const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// The size at which a contact waits until the earlier ones are written.
const MAX_BUFFERED_BYTES: usize = 16 << 20;
/// An estimate of the memory of a contact or a sample, without its content.
const OVERHEAD_BYTES: usize = 128;

const MAX_REPORTED_PIPELINES: usize = 1000;
const MAX_REPORTED_CHARS: usize = 100;
const MAX_SET_NAME_CHARS: usize = 200;
const MAX_DETAIL_CHARS: usize = 1000;

/// A device is online for this many of its sync intervals, and within the two bounds.
const ONLINE_INTERVALS: u64 = 3;
const MIN_ONLINE_SECONDS: u64 = 60;
const MAX_ONLINE_SECONDS: u64 = 7 * 24 * 3600;
/// FlowMason's default, for devices that report none.
const DEFAULT_INTERVAL_SECONDS: u64 = 60;

/// In place of a [`StoredReport`], keeps the stored one.
const NO_REPORT: &str = "null";

/// The column `report`.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredReport {
    pub(super) report: DeviceReport,
    pub(super) clock_offset_ms: Option<i64>,
    /// The digest of the flows at this report, and its time by the hub's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) flows_confirmed: Option<(u32, Timestamp)>,
}

#[derive(Default)]
struct UnsavedContacts {
    /// The parameters of the update of each device.
    devices: HashMap<i64, Vec<SqlParam>>,
    /// The digest of the changed flows of each device, and the parameters of their update.
    flows: HashMap<i64, (Option<u32>, Vec<SqlParam>)>,
    samples: Vec<EventRow>,
    bytes: usize,
}

/// The contacts that are not written yet.
pub(super) struct ContactBuffer {
    database: Arc<HubDatabase>,
    clock: HostClock,
    unsaved: Mutex<UnsavedContacts>,
    /// Held during a write, so that a reader can wait for it.
    saving: tokio::sync::Mutex<()>,
}

impl ContactBuffer {
    pub(super) fn new(database: Arc<HubDatabase>, clock: HostClock) -> Self {
        Self { database, clock, unsaved: Mutex::default(), saving: tokio::sync::Mutex::default() }
    }

    pub(super) fn note_contact(&self, device: &DeviceIdentity) {
        let now = self.clock.wall();
        let contact = params![device.id, now, online_until(now, DEFAULT_INTERVAL_SECONDS), NO_REPORT];
        // A contact with a report is worth more than one that is a few seconds newer.
        self.unsaved.locked().devices.entry(device.id).or_insert(contact);
    }

    /// Notes the report and the samples that `device` has sent at the time `now`.
    pub(super) async fn note_report(
        self: &Arc<Self>,
        device: i64,
        now: Timestamp,
        report: DeviceReport,
        flows_digest: Option<u32>,
        samples: Vec<EventRow>,
    ) -> Result<()> {
        let is_full = self.unsaved.locked().bytes >= MAX_BUFFERED_BYTES;
        if is_full {
            self.save_contacts().await?;
        }
        let online_until = online_until(now, report.sync_interval_s);
        let clock_offset_ms = report.clock.map(|clock| clock.unix_millis() - now.unix_millis());
        let flows_confirmed = flows_digest.map(|digest| (digest, now));
        let report = to_json(&StoredReport { report: bounded(report), clock_offset_ms, flows_confirmed })?;
        let sample_bytes: usize = samples.iter().map(|sample| sample.record.len() + OVERHEAD_BYTES).sum();
        let mut unsaved = self.unsaved.locked();
        unsaved.bytes += report.len() + OVERHEAD_BYTES + sample_bytes;
        unsaved.devices.insert(device, params![device, now, online_until, report]);
        unsaved.samples.extend(samples);
        Ok(())
    }

    /// Notes the flows of `device` with their digest, or that it reports none.
    pub(super) fn note_flows(
        &self,
        device: i64,
        now: Timestamp,
        flows: Option<(u32, FlowReports)>,
    ) -> Result<()> {
        let (digest, reports) = flows.unzip();
        let reports = reports.map(FlowReports::bounded);
        let mut flows = reports.iter().flat_map(|reports| &reports.flows);
        let has_problem = flows.any(|flow| flow.failure().is_some() || flow.dead_letters > 0);
        let text = to_json(&reports)?;

        let mut unsaved = self.unsaved.locked();
        unsaved.bytes += text.len() + OVERHEAD_BYTES;
        let row = params![device, has_problem, digest.map_or(-1, i64::from), now, text];
        unsaved.flows.insert(device, (digest, row));
        Ok(())
    }

    /// Returns the digest of the newest flows of `device`, for which the database has the digest `stored`.
    pub(super) fn flows_digest(&self, device: i64, stored: Option<u32>) -> Option<u32> {
        match self.unsaved.locked().flows.get(&device) {
            Some((digest, _)) => *digest,
            None => stored,
        }
    }

    /// Writes the contacts before an operator reads them. Reading must also work while the disk is full.
    pub(super) async fn flush(self: &Arc<Self>) {
        if let Err(error) = self.save_contacts().await {
            tracing::debug!(
                target: "kailash::host::hub::contacts",
                %error,
                "cannot write the last contacts of devices"
            );
        }
    }

    /// Writes the contacts at intervals. At the stop, it writes them once more and closes the database.
    pub(super) async fn save_contacts_until(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        while !stop.is_cancelled() {
            stop.run_until_cancelled(tokio::time::sleep(SAVE_INTERVAL)).await;
            self.flush().await;
        }
        // Those that arrived during the last write.
        self.flush().await;
        self.database.close().await;
        Ok(())
    }

    /// Writes the contacts, or keeps them for the next attempt. A cancelled caller does not interrupt it.
    async fn save_contacts(self: &Arc<Self>) -> Result<()> {
        let buffer = Arc::clone(self);
        let task = task::spawn(async move {
            let _exclusive = buffer.saving.lock().await;
            let mut contacts = mem::take(&mut *buffer.unsaved.locked());
            if contacts.devices.is_empty() && contacts.flows.is_empty() {
                return Ok(());
            }
            let written = buffer.write_contacts(&contacts).await;
            if written.is_err() {
                let mut unsaved = buffer.unsaved.locked();
                let newer = mem::take(&mut *unsaved);
                contacts.devices.extend(newer.devices);
                contacts.flows.extend(newer.flows);
                contacts.samples.extend(newer.samples);
                contacts.bytes += newer.bytes;
                *unsaved = contacts;
            }
            written
        });
        task.await.map_err(|error| task_failed(&error))?
    }

    async fn write_contacts(&self, contacts: &UnsavedContacts) -> Result<()> {
        // Another process may have written a newer contact. One that is a minute newer is from a clock that was wrong.
        let sql = "UPDATE hub_devices SET contact_ms = v.column2, online_until_ms = v.column3, \
                   report = COALESCE(NULLIF(v.column4, 'null'), report) FROM ({rows}) AS v WHERE id = v.column1 \
                   AND contact_ms - v.column2 NOT BETWEEN 1 AND 60000";
        let rows = contacts.devices.values().cloned().collect();
        let mut transaction = self.database.write().await?;
        transaction.execute_for(sql, rows).await?;

        let sql = "INSERT INTO hub_health (device, has_problem, flows_digest, flows_ms, flows) \
                   SELECT * FROM ({rows}) AS v WHERE v.column1 IN (SELECT id FROM hub_devices) \
                   ON CONFLICT (device) DO UPDATE SET has_problem = excluded.has_problem, \
                   flows_digest = excluded.flows_digest, flows_ms = excluded.flows_ms, flows = excluded.flows \
                   WHERE hub_health.flows_ms - excluded.flows_ms NOT BETWEEN 1 AND 60000";
        transaction.execute_for(sql, contacts.flows.values().map(|(_, row)| row.clone()).collect()).await?;

        events::store(&mut transaction, contacts.samples.clone()).await?;
        transaction.commit().await
    }
}

pub(super) fn online_until(contact: Timestamp, interval_s: u64) -> Timestamp {
    contact.after(online_window(interval_s))
}

/// Returns for how long a device with this sync interval counts as online after a contact.
pub(super) fn online_window(interval_s: u64) -> Duration {
    let seconds = interval_s.saturating_mul(ONLINE_INTERVALS).clamp(MIN_ONLINE_SECONDS, MAX_ONLINE_SECONDS);
    Duration::from_secs(seconds)
}

/// Cuts a report down to a size that the hub can keep for every device.
fn bounded(mut report: DeviceReport) -> DeviceReport {
    let cut = |text: &Text, chars| Text::from(text.chars().take(chars).collect::<String>());
    let short = |text: &Text| cut(text, MAX_REPORTED_CHARS);
    let short_set = |(name, set): (Text, SetReport)| {
        let detail = set.detail.as_ref().map(|detail| cut(detail, MAX_DETAIL_CHARS));
        let serving = set.serving.as_ref().map(short);
        (cut(&name, MAX_SET_NAME_CHARS), SetReport { serving, version: short(&set.version), detail, ..set })
    };
    report.sets = report.sets.map(|sets| sets.into_iter().take(MAX_SETS).map(short_set).collect());
    report.release = short(&report.release);
    let pipelines = report.pipelines.iter().take(MAX_REPORTED_PIPELINES);
    report.pipelines = pipelines.map(|(name, version)| (short(name), short(version))).collect();
    report
}
