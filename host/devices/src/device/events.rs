//! What a device tells its hub besides results: alerts and warnings through the result log, and samples from memory.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use kailash_core::{
    Result, RunId, Value,
    exec::{Clock as _, SystemClock},
    locks::MutexExt,
};
use kailash_edge::monitor::Monitoring;
use kailash_host_base::metrics::MachineMetrics;
use kailash_runtime::task;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{Device, result_log::ResultLog};
use crate::uplink::{DeviceRecord, RecordBatch, RecordContent};

/// How often new alerts and warnings are stored.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How often a device without those checks whether a sample is due.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);

/// A day of samples. Older ones are dropped.
const MAX_SAMPLES: usize = 24 * 60;

/// A warning that repeats must wear out neither the flash nor the outbox.
const MAX_WARNINGS_PER_HOUR: u32 = 100;
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct EventBuffer {
    /// Encoded samples and alerts about them, oldest first.
    samples: Mutex<VecDeque<Vec<u8>>>,
    warnings: Mutex<WarningQueue>,
    warning_added: Notify,
}

#[derive(Default)]
struct WarningQueue {
    waiting: Vec<DeviceRecord>,
    /// The start of the current hour, and the number of warnings in it.
    hour: Option<(Instant, u32)>,
}

impl EventBuffer {
    /// Returns the oldest samples that fit into `max_bytes`.
    pub(super) fn oldest_samples(&self, max_bytes: usize) -> RecordBatch {
        let mut batch = RecordBatch::default();
        for sample in self.samples.locked().iter() {
            if batch.bytes() + sample.len() > max_bytes {
                break;
            }
            batch.push(sample);
        }
        batch
    }

    pub(super) fn has_samples(&self) -> bool {
        !self.samples.locked().is_empty()
    }

    pub(super) fn forget_samples(&self, sent: &RecordBatch) {
        let mut samples = self.samples.locked();
        for record in sent.iter() {
            samples.pop_front_if(|sample| sample == record);
        }
    }

    fn add_sample(&self, encoded: Vec<u8>) {
        let mut samples = self.samples.locked();
        if samples.len() == MAX_SAMPLES {
            samples.pop_front();
        }
        samples.push_back(encoded);
    }

    pub(super) fn forward_log(&self, line: Value) {
        let mut warnings = self.warnings.locked();
        let current = warnings.hour.filter(|(start, _)| start.elapsed() < HOUR);
        let (start, count) = current.unwrap_or_else(|| (Instant::now(), 0));
        if count < MAX_WARNINGS_PER_HOUR && warnings.waiting.len() < MAX_WARNINGS_PER_HOUR as usize {
            warnings.hour = Some((start, count + 1));
            warnings.waiting.push(new_record(RecordContent::Log(line)));
            self.warning_added.notify_one();
        }
    }
}

/// Copies the monitor's notifications into the result log.
#[derive(Clone)]
pub struct AlertForwarder {
    log: Arc<ResultLog>,
    events: Arc<EventBuffer>,
    spare_flash: bool,
    monitoring: Monitoring,
    /// Whether another receiver removes the notifications from the monitor. It calls [`AlertForwarder::copy_new`] first.
    has_other_receiver: bool,
    /// The sequence number of the last notification that was copied.
    copied: Arc<tokio::sync::Mutex<Option<u64>>>,
}

impl AlertForwarder {
    pub(crate) fn new(device: &Device, monitoring: &Monitoring, has_other_receiver: bool) -> Self {
        Self {
            log: Arc::clone(&device.0.log),
            events: Arc::clone(&device.0.events),
            spare_flash: device.0.spare_flash,
            monitoring: monitoring.clone(),
            has_other_receiver,
            copied: Arc::default(),
        }
    }

    /// Stores the notifications that were not stored yet.
    pub async fn copy_new(&self) -> Result<()> {
        let mut copied = self.copied.lock().await;
        let notifications: Vec<_> = self.monitoring.with(|monitor, _| {
            let waiting = monitor.alert_store().outbox().waiting();
            waiting.filter(|notification| Some(notification.sequence) > *copied).cloned().collect()
        });
        for notification in notifications {
            let alert = kailash_nodes_edge::edge::readable(&notification)?;
            let record = new_record(RecordContent::Alert(alert));
            // An idle device on a busy machine must not write. After a restart, a lasting cause raises the alert again.
            if self.spare_flash && MachineMetrics::is_about_machine(&notification.alert) {
                self.events.add_sample(record.encode()?);
            } else {
                append_event(&self.log, &record).await?;
            }
            *copied = Some(notification.sequence);
            if !self.has_other_receiver {
                self.monitoring.with(|monitor, _| monitor.alert_store_mut().delivered(notification.sequence));
            }
        }
        Ok(())
    }
}

/// Moves alerts and warnings into the result log, and samples into the buffer.
#[derive(Clone)]
pub(super) struct EventCollector {
    pub(super) log: Arc<ResultLog>,
    pub(super) events: Arc<EventBuffer>,
}

impl EventCollector {
    /// Stores alerts and warnings, and samples the machine, until `stop`.
    pub(super) async fn collect_events(
        self,
        monitoring: Monitoring,
        alerts: AlertForwarder,
        stop: CancellationToken,
    ) -> Result<()> {
        let max_age_micros = i64::try_from(SAMPLE_INTERVAL.as_micros()).unwrap_or(i64::MAX);
        let machine = MachineMetrics::new(monitoring, max_age_micros);
        stop.run_until_cancelled(self.collect_forever(&machine, &alerts)).await.unwrap_or(Ok(()))
    }

    async fn collect_forever(&self, machine: &MachineMetrics, alerts: &AlertForwarder) -> Result<()> {
        let mut sampled: Option<Instant> = None;
        loop {
            let next_poll = |()| task::next_tick(POLL_INTERVAL);
            let needs_first_sample = sampled.is_none() && self.log.cursor().expects_hub;
            tokio::select! {
                () = alerts.monitoring.wait_for_notification().then(next_poll) => {}
                () = self.events.warning_added.notified().then(next_poll) => {}
                () = task::next_tick(if needs_first_sample { POLL_INTERVAL } else { IDLE_INTERVAL }) => {}
            }
            alerts.copy_new().await?;
            let warnings = std::mem::take(&mut self.events.warnings.locked().waiting);
            for warning in warnings {
                append_event(&self.log, &warning).await?;
            }
            // The last sample was taken a moment after its tick.
            let is_due = sampled.is_none_or(|at| at.elapsed() + POLL_INTERVAL / 2 >= SAMPLE_INTERVAL);
            if self.log.cursor().expects_hub && is_due {
                let readings = machine.readings();
                if !readings.is_empty() {
                    self.events.add_sample(new_record(RecordContent::Sample(readings.into())).encode()?);
                    sampled = Some(Instant::now());
                }
            }
        }
    }
}

fn new_record(content: RecordContent) -> DeviceRecord {
    DeviceRecord { id: RunId::generate(), at: SystemClock::default().now(), content }
}

/// Appends an event, unless no hub will ever get it or the outbox is too full for runs.
async fn append_event(log: &Arc<ResultLog>, record: &DeviceRecord) -> Result<()> {
    if !log.cursor().expects_hub || log.check_room().is_err() {
        return Ok(());
    }
    log.append(&record.encode()?, false).await
}
