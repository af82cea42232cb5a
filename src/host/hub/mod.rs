//! The hub of devices: it enrols them, stores their results exactly once, and gives them their pipelines.
//!
//! ```text
//! upload ──records──> ingest (one transaction for many uploads) ──┐
//!    └──report, samples──> contacts (written every few seconds) ──┼──> SQLite or PostgreSQL
//! sync ──> replicas (one for each device, loaded on demand) ──────┤
//! operator ──> devices, enrolment, pipelines ─────────────────────┘
//! ```
//!
//! The database holds all state, so one backup is consistent, and an idle device takes no memory. Replicas and
//! assignments are cached together with a random token that each change replaces in the database. A cache that is out of
//! date, for example after a restore, is therefore noticed by the next request.
//!
//! Every method fails with kind `Unavailable`, code `hub.storage`, if the database is full or unreachable. The protocol
//! is in [`uplink`](super::uplink).

mod access;
mod contacts;
mod database;
mod devices;
mod enrolment;
mod events;
mod flowmason;
mod history;
mod ingest;
mod maintenance;
mod names;
mod pipelines;
mod replicas;
mod types;
mod upload;

use std::{fmt, sync::Arc};

use kailash_core::{Error, Result, Services, SyncBox, exec::Timestamp};
use kailash_nodes::{pipeline::Environment, policy::NodePolicy};
use kailash_runtime::task;

pub use self::{
    access::DeviceIdentity,
    types::{
        CodeRequest, DevicePage, DeviceQuery, DeviceStatus, DeviceSummary, DeviceUpdate, DraftError,
        EnrolmentCode, EventPage, EventQuery, FlowmasonResult, HubBackup, HubSummary, NewDevice,
        PipelineAssignment, PipelineDetails, PipelineDraft, PipelineSummary, PipelineTest, PipelineVersion,
        ResultPage, ResultQuery, StoredEvent, StoredResult, TestReport, TestRequest,
    },
};
use self::{
    contacts::ContactBuffer, database::HubDatabase, ingest::IngestQueue, pipelines::CatalogCache,
    replicas::ReplicaCache,
};
use super::{
    Metrics,
    clock::HostClock,
    config::{Config, DevicesSection},
    metrics::HubMetrics,
    runs::Runs,
    supervisor::{FailurePolicy, Supervisor},
    workflows::Workflows,
};

const DEFAULT_PAGE_SIZE: usize = 100;
const MAX_PAGE_SIZE: usize = 10_000;

/// A handle to the hub of a host with the config section `[devices]`.
#[derive(Clone)]
pub struct Hub(Arc<SyncBox<Inner>>);

struct Inner {
    settings: DevicesSection,
    collects_garbage: bool,
    database: HubDatabase,
    ingest: IngestQueue,
    contacts: ContactBuffer,
    catalog: CatalogCache,
    replicas: ReplicaCache,
    workflows: Workflows,
    runs: Runs,
    environment: Environment,
    policy: NodePolicy,
    clock: HostClock,
    metrics: HubMetrics,
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hub").field("database", &self.0.database.name()).finish_non_exhaustive()
    }
}

impl Hub {
    /// Starts the hub if `config` has the section `[devices]`. It also starts while its database is down.
    ///
    /// # Errors
    /// An unusable `devices.database`; code `format.newer` for the database of a later release.
    pub(super) async fn start(
        config: &Config,
        services: &Services,
        workflows: &Workflows,
        runs: &Runs,
        clock: HostClock,
        metrics: &Metrics,
        supervisor: &mut Supervisor,
    ) -> Result<Option<Self>> {
        let Some(settings) = config.devices.clone() else { return Ok(None) };
        let metrics = metrics.add_hub();
        let database = HubDatabase::open(&settings, config.host.data.join("hub"), metrics.clone()).await?;
        let hub = Self(Arc::new(SyncBox::new(Inner {
            settings,
            collects_garbage: config.data.collect_garbage,
            database,
            ingest: IngestQueue::new(),
            contacts: ContactBuffer::default(),
            catalog: CatalogCache::default(),
            replicas: ReplicaCache::new(),
            workflows: workflows.clone(),
            runs: runs.clone(),
            environment: services.get().cloned().unwrap_or_default(),
            policy: NodePolicy::of(services),
            clock,
            metrics,
        })));
        // Started first, so that it stops last and closes the database.
        let contacts = hub.clone();
        supervisor.start("hub-contacts", FailurePolicy::Restart, move |stop| {
            contacts.clone().save_contacts_until(stop)
        });
        let ingest = hub.clone();
        supervisor.start("hub-ingest", FailurePolicy::Restart, move |stop| ingest.clone().ingest_until(stop));
        let maintenance = hub.clone();
        supervisor.start("hub-maintenance", FailurePolicy::Restart, move |stop| {
            maintenance.clone().maintain_until(stop)
        });
        Ok(Some(hub))
    }

    fn now(&self) -> Timestamp {
        self.0.clock.wall()
    }
}

/// Returns the size of a page for the `limit` of a query.
fn page_size(limit: Option<usize>) -> Result<usize> {
    match limit.unwrap_or(DEFAULT_PAGE_SIZE) {
        size @ 1..=MAX_PAGE_SIZE => Ok(size),
        size => {
            let message = format!("the limit must be from 1 to {MAX_PAGE_SIZE}, not {size}");
            Err(Error::invalid("hub.input", message).at("limit"))
        }
    }
}

/// Returns a number that names one state of a cached thing. A counter would repeat itself after a restore.
fn random_token() -> Result<i64> {
    let token =
        getrandom::u64().map_err(|error| Error::internal(format!("cannot get random bytes: {error}")))?;
    Ok(token.cast_signed())
}

/// Runs `work` off the async threads.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    task::spawn_blocking(work).await.map_err(|error| task_failed(&error))
}

fn task_failed(error: &tokio::task::JoinError) -> Error {
    Error::internal(format!("a task of the hub did not complete: {error}"))
}
