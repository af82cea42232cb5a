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
mod paged_disk;
mod pipelines;
mod recorder;
mod result_key;
mod result_log;
mod results;
mod retention;
mod salvage;
mod status;
mod sync;
mod transit;
mod upload;

#[cfg(test)]
mod tests;

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, Weak},
    time::Instant,
};

use kailash_core::{Error, Result, Services, SyncBox};
use kailash_edge::{monitor::Monitoring, sync::Store};
use kailash_nodes::pipeline::Environment;
use kailash_runtime::task;

pub use self::{
    credentials::enrol,
    dead_letters::DeadLetter,
    execute::{ExecuteOptions, PipelineRun, StageResult},
    pipelines::{CachedPipeline, PipelineOrigin},
    results::{DeliveryState, ResultFilter, ResultPage, StoredResult},
    status::{DeviceStatus, HubConnection, SyncPhase, SyncState},
    sync::SyncReport,
};
use self::{
    dead_letters::DeadLetters, events::EventBuffer, pipelines::PipelineTable, result_log::ResultLog,
    sync::HubSession,
};
pub(super) use self::{events::AlertForwarder, recorder::ResultRecorder};
use super::{
    clock::HostClock,
    config::{Config, EdgeSection},
    private_folder,
    runs::Runs,
    supervisor::{FailurePolicy, Supervisor},
    unusable_files::UnusableFiles,
    workflows::Workflows,
};

/// The folder of the credentials, the cursor and the dead letters, in the data folder.
const FOLDER: &str = "device";

/// A handle to the pipelines, the results and the uplink of a device.
#[derive(Clone)]
pub struct Device(Arc<SyncBox<Inner>>);

/// A handle that does not keep a device open.
pub(super) struct WeakDevice(Weak<SyncBox<Inner>>);

impl WeakDevice {
    pub(super) fn upgrade(&self) -> Option<Device> {
        self.0.upgrade().map(Device)
    }
}

struct Inner {
    section: EdgeSection,
    folder: PathBuf,
    log: Arc<ResultLog>,
    dead_letters: DeadLetters,
    /// The pipelines, settings and state.
    entries: Store,
    pipelines: PipelineTable,
    environment: Option<Environment>,
    workflows: Workflows,
    runs: Runs,
    clock: HostClock,
    started: Instant,
    events: EventBuffer,
    /// Held during a sync.
    session: tokio::sync::Mutex<HubSession>,
    state: Mutex<SyncState>,
}

/// The services of a host that its device uses.
pub(super) struct DeviceParts<'a> {
    pub(super) config: &'a Config,
    pub(super) services: &'a Services,
    pub(super) workflows: &'a Workflows,
    pub(super) runs: &'a Runs,
    pub(super) clock: &'a HostClock,
    pub(super) unusable: &'a UnusableFiles,
}

impl Device {
    /// Opens the device whose results `recorder` stores, and registers its pipelines. Contacts no hub.
    pub(super) async fn open(recorder: &ResultRecorder, parts: &DeviceParts<'_>) -> Result<Self> {
        let section = parts.config.edge.clone().unwrap_or_default();
        let data = &parts.config.host.data;
        let folder = data.join(FOLDER);
        let entries_folder = section.pipeline_cache_dir.clone().unwrap_or_else(|| data.join("pipelines"));
        private_folder(&entries_folder)?;
        let device = Self(Arc::new(SyncBox::new(Inner {
            log: Arc::clone(recorder.log()),
            dead_letters: DeadLetters::open(&folder, (section.outbox_mb << 20) / 8, parts.unusable),
            entries: entries::open(&entries_folder, &section, parts.unusable)?,
            pipelines: PipelineTable::default(),
            environment: parts.services.get().cloned(),
            workflows: parts.workflows.clone(),
            runs: parts.runs.clone(),
            clock: parts.clock.clone(),
            started: Instant::now(),
            events: EventBuffer::default(),
            session: tokio::sync::Mutex::default(),
            state: Mutex::default(),
            section,
            folder,
        })));
        if device.has_hub() {
            device.0.log.expect_hub();
        }
        device.apply_entries().await?;
        Ok(device)
    }

    /// Starts the background tasks.
    pub(super) fn spawn(
        &self,
        monitoring: &Monitoring,
        alerts: &AlertForwarder,
        supervisor: &mut Supervisor,
    ) {
        let device = self.clone();
        // No run can end once the log is broken.
        supervisor.start("results", FailurePolicy::StopHost, move |stop| device.clone().maintain_log(stop));
        let device = self.clone();
        let monitoring = monitoring.clone();
        let alerts = alerts.clone();
        supervisor.start("events", FailurePolicy::Restart, move |stop| {
            device.clone().collect_events(monitoring.clone(), alerts.clone(), stop)
        });
        if self.0.section.auto_sync {
            let device = self.clone();
            supervisor.start("uplink", FailurePolicy::Restart, move |stop| device.clone().sync_until(stop));
        }
    }

    pub(super) fn downgrade(&self) -> WeakDevice {
        WeakDevice(Arc::downgrade(&self.0))
    }

    /// Saves the cursor and closes the replica, after the tasks have stopped.
    pub(super) async fn close(&self) {
        self.0.log.save_cursor().await;
        self.0.entries.close().await;
    }

    /// Runs `work`, which reads or writes files, off the async threads.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let device = self.clone();
        let done = task::spawn_blocking(move || work(&device)).await;
        done.unwrap_or_else(|error| Err(Error::internal(format!("a task of the device failed: {error}"))))
    }
}
