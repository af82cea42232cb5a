//! A device: a host that runs its pipelines without a network, stores each result, and forwards it to a hub.
//!
//! ```text
//! run ends ──> recorder ──┐                         ┌──> `results`: lookups and lists
//!                         ├──> result log ──────────┤
//! alerts, warnings ───────┘         ^ cursor        └──> `sync` ──> hub
//!                                                          │ ^
//! workflows <── `pipelines` <── replica <──────────────────┘ └── samples, in memory
//! ```
//! The record in the result log ends the run's journal, so a result is stored once. The outbox is the part of the log
//! after the cursor.

mod client;
mod credentials;
mod cursor;
mod dead_letters;
mod entries;
mod events;
mod execute;
mod health;
mod metrics;
mod paged_disk;
mod pipeline_api;
mod pipelines;
mod recorder;
mod requests;
mod result_key;
mod result_log;
mod results;
mod retention;
mod salvage;
mod service;
mod sets;
mod status;
mod sync;
mod transit;
mod uplink_api;
mod upload;

#[cfg(test)]
mod tests;

use std::{
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use kailash_core::{Result, Services, SyncBox};
use kailash_edge::sync::Store;
use kailash_host_base::{
    clock::HostClock, config::Config, files::private_folder, unusable_files::UnusableFiles,
};
use kailash_host_runs::{runs::Runs, workflows::Workflows};
use kailash_runtime::task;

use self::{
    credentials::HubCredentials,
    dead_letters::DeadLetters,
    events::EventBuffer,
    execute::PipelineRunner,
    health::HealthReporter,
    pipelines::PipelineTable,
    requests::RequestMailbox,
    result_log::ResultLog,
    results::ResultReader,
    retention::{ResultRetention, days},
    sets::SetMailbox,
    sync::HubSync,
    upload::OutboxUploader,
};
pub use self::{
    credentials::enrol,
    dead_letters::DeadLetter,
    events::AlertForwarder,
    execute::{ExecuteOptions, PipelineRun, StageResult},
    health::{FlowHealthSource, SETTLING_TIME},
    pipelines::{CachedPipeline, PipelineOrigin},
    recorder::{ResultRecorder, mark as mark_for_results},
    requests::RequestExecutor,
    results::{DeliveryState, ResultFilter, ResultPage, StoredResult},
    service::DeviceService,
    sets::SetDownloader,
    status::{DeviceStatus, HubConnection, SyncPhase, SyncState},
    sync::SyncReport,
};

/// The folder of the credentials, the cursor and the dead letters, in the data folder.
const FOLDER: &str = "device";

/// A handle to the pipelines, the results and the uplink of a device.
#[derive(Clone)]
pub struct Device(Arc<SyncBox<Inner>>);

/// A handle that does not keep a device open.
pub struct WeakDevice(Weak<SyncBox<Inner>>);

impl WeakDevice {
    /// Returns the device, unless it has been dropped.
    pub fn upgrade(&self) -> Option<Device> {
        self.0.upgrade().map(Device)
    }
}

struct Inner {
    log: Arc<ResultLog>,
    results: Arc<ResultReader>,
    retention: Arc<ResultRetention>,
    dead_letters: Arc<DeadLetters>,
    /// The pipelines, settings and state.
    entries: Store,
    pipelines: Arc<PipelineTable>,
    runner: PipelineRunner,
    events: Arc<EventBuffer>,
    credentials: Arc<HubCredentials>,
    sync: Arc<HubSync>,
    started: Instant,
    auto_sync: bool,
    ping_interval: Option<Duration>,
    spare_flash: bool,
}

/// The services of a host that its device uses.
pub struct DeviceParts<'a> {
    /// The config of the host.
    pub config: &'a Config,
    /// The services of nodes.
    pub services: &'a Services,
    /// The registered workflows.
    pub workflows: &'a Workflows,
    /// The runs of the host.
    pub runs: &'a Runs,
    /// The clock of the host.
    pub clock: &'a HostClock,
    /// Collects the stored files that cannot be read.
    pub unusable: &'a UnusableFiles,
}

impl Device {
    /// Opens the device whose results `recorder` stores, and registers its pipelines. Contacts no hub.
    #[doc(hidden)]
    pub async fn open(recorder: &ResultRecorder, parts: &DeviceParts<'_>) -> Result<Self> {
        let section = parts.config.edge.clone().unwrap_or_default();
        let data = &parts.config.host.data;
        let folder = data.join(FOLDER);
        let entries_folder = section.pipeline_cache_dir.clone().unwrap_or_else(|| data.join("pipelines"));
        private_folder(&entries_folder)?;
        let log = Arc::clone(recorder.log());
        let dead_letters =
            Arc::new(DeadLetters::open(&folder, (section.outbox_mb << 20) / 8, parts.unusable));
        let entries = entries::open(&entries_folder, &section, parts.unusable)?;
        let stale_after = days(section.pipeline_ttl_days);
        let pipelines = Arc::new(PipelineTable::new(entries.clone(), Arc::clone(&log), stale_after, parts));
        let events = Arc::new(EventBuffer::default());
        let started = Instant::now();
        let credentials = Arc::new(HubCredentials {
            folder,
            cloud_url: section.cloud_url,
            api_key: section.api_key,
            ca_file: section.ca_file,
        });
        let retention = Arc::new(ResultRetention {
            log: Arc::clone(&log),
            runs: parts.runs.clone(),
            clock: parts.clock.clone(),
            max_age: days(section.result_retention_days),
            max_results: section.max_results,
        });
        let results = Arc::new(ResultReader {
            log: Arc::clone(&log),
            dead_letters: Arc::clone(&dead_letters),
            retention: Arc::clone(&retention),
        });
        let runner = PipelineRunner {
            pipelines: Arc::clone(&pipelines),
            entries: entries.clone(),
            runs: parts.runs.clone(),
        };
        let uploader = Arc::new(OutboxUploader {
            log: Arc::clone(&log),
            dead_letters: Arc::clone(&dead_letters),
            events: Arc::clone(&events),
            pipelines: Arc::clone(&pipelines),
            clock: parts.clock.clone(),
            sets: SetMailbox::default(),
            started,
            sync_interval: section.sync_interval,
            when_full: section.when_full,
            health: HealthReporter::default(),
            requests: RequestMailbox::new(section.hub_requests)?,
        });
        let sync = Arc::new(HubSync {
            credentials: Arc::clone(&credentials),
            uploader,
            log: Arc::clone(&log),
            entries: entries.clone(),
            pipelines: Arc::clone(&pipelines),
            clock: parts.clock.clone(),
            interval: Duration::from_secs(section.sync_interval),
            reconnected: tokio::sync::Notify::new(),
            session: tokio::sync::Mutex::default(),
            state: tokio::sync::watch::Sender::default(),
            outage: Mutex::default(),
        });
        if credentials.has_hub() {
            log.expect_hub();
        }
        pipelines.apply_entries().await?;
        Ok(Self(Arc::new(SyncBox::new(Inner {
            log,
            results,
            retention,
            dead_letters,
            entries,
            pipelines,
            runner,
            events,
            credentials,
            sync,
            started,
            auto_sync: section.auto_sync,
            ping_interval: section.ping_interval.map(Duration::from_secs),
            spare_flash: section.spare_flash,
        }))))
    }

    #[doc(hidden)]
    pub fn downgrade(&self) -> WeakDevice {
        WeakDevice(Arc::downgrade(&self.0))
    }
}

/// Runs `work` on `part` off the async threads, because it reads or writes files.
async fn blocking<P: Send + Sync + 'static, T: Send + 'static>(
    part: &Arc<P>,
    work: impl FnOnce(&P) -> Result<T> + Send + 'static,
) -> Result<T> {
    let part = Arc::clone(part);
    task::blocking(move || work(&part)).await
}
