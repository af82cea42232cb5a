//! The hub of devices: it enrols them, stores their results exactly once, and gives them pipelines and sets.
//!
//! ```text
//! upload ──records──> ingest (one transaction for many uploads) ──┐
//!    └──report, samples──> contacts (written every few seconds) ──┼──> SQLite or PostgreSQL
//! sync ──> replicas (one for each device, loaded on demand) ──────┤
//! operator ──> devices, enrolment, pipelines, sets ───────────────┘
//! ```
//!
//! Each of these parts is a type that holds only what it uses. [`Hub`] connects them, and passes each call to one.
//!
//! The database holds all state, so one backup is consistent, and an idle device takes no memory. Replicas and
//! assignments are cached together with a random token that each change replaces in the database. A cache that is out of
//! date, for example after a restore, is therefore noticed by the next request.
//!
//! Every method fails with kind `Unavailable`, code `hub.storage`, if the database is full or unreachable. The protocol
//! is in [`uplink`](crate::uplink).

mod access;
mod contacts;
mod database;
mod device_api;
mod devices;
mod enrolment;
mod events;
mod flowmason;
mod health;
mod history;
mod ingest;
mod maintenance;
mod metrics;
mod names;
mod operator_api;
mod pipelines;
mod replicas;
mod requests;
mod retention;
mod senders;
mod service;
pub mod sets;
mod types;
mod upload;

use std::{fmt, sync::Arc};

use kailash_core::{Error, Result, Services, SyncBox};
use kailash_host_base::{clock::HostClock, config::Config};
use kailash_host_runs::{runs::Runs, workflows::Workflows};
use kailash_nodes_kit::policy::NodePolicy;
use tokio::sync::Notify;

use self::{
    access::DeviceAuthenticator,
    contacts::ContactBuffer,
    database::HubDatabase,
    devices::DeviceRegistry,
    enrolment::KeyIssuer,
    history::HistoryReader,
    ingest::IngestQueue,
    maintenance::DatabaseMaintenance,
    metrics::HubMetrics,
    pipelines::{CatalogCache, PipelinePublisher, PipelineTester, VersionStore},
    replicas::{ReplicaCache, ReplicaStore, ReplicaSync},
    retention::HistoryRetention,
    sets::{SetGateway, SetPublisher},
    upload::DeviceGateway,
};
pub use self::{
    access::DeviceIdentity,
    requests::RequestQueue,
    types::{
        CodeRequest, DeviceHealth, DevicePage, DeviceProblem, DeviceQuery, DeviceStatus, DeviceSummary,
        DeviceUpdate, DraftError, EnrolmentCode, EventKindSchema, EventPage, EventQuery, FlowmasonResult,
        HealthStatus, HubBackup, HubSummary, NewDevice, PipelineAssignment, PipelineDetails, PipelineDraft,
        PipelineSummary, PipelineTest, PipelineVersion, ProblemKind, ResultPage, ResultQuery,
        ResultStatusSchema, StoredEvent, StoredResult, TestReport, TestRequest, VersionNumberSchema,
    },
};

/// The size of a page if the query gives none.
pub const DEFAULT_PAGE_SIZE: usize = 100;
/// The largest size of a page.
pub const MAX_PAGE_SIZE: usize = 10_000;

/// A handle to the hub of a host with the config section `[devices]`.
#[derive(Clone)]
pub struct Hub(Arc<SyncBox<Inner>>);

struct Inner {
    access: Arc<DeviceAuthenticator>,
    enrolment: KeyIssuer,
    devices: Arc<DeviceRegistry>,
    sets: Arc<SetPublisher>,
    set_gateway: SetGateway,
    gateway: DeviceGateway,
    contacts: Arc<ContactBuffer>,
    ingest: Arc<IngestQueue>,
    requests: Arc<RequestQueue>,
    history: HistoryReader,
    versions: VersionStore,
    tester: PipelineTester,
    publisher: PipelinePublisher,
    replicas: Arc<ReplicaStore>,
    sync: ReplicaSync,
    maintenance: Arc<DatabaseMaintenance>,
    database: Arc<HubDatabase>,
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hub").field("database", &self.0.database.name()).finish_non_exhaustive()
    }
}

impl Hub {
    /// Opens the hub if `config` has the section `[devices]`. It also opens while its database is down.
    ///
    /// # Errors
    /// An unusable `devices.database`; code `format.newer` for the database of a later release.
    #[doc(hidden)]
    pub async fn open(
        config: &Config,
        services: &Services,
        workflows: &Workflows,
        runs: &Runs,
        clock: HostClock,
    ) -> Result<Option<Self>> {
        let Some(settings) = config.devices.clone() else { return Ok(None) };
        let metrics = Arc::new(HubMetrics::default());
        let folder = config.host.data.join("hub");
        let database = Arc::new(HubDatabase::open(&settings, folder, Arc::clone(&metrics)).await?);
        let catalog = Arc::new(CatalogCache::new(Arc::clone(&database)));
        let contacts = Arc::new(ContactBuffer::new(Arc::clone(&database), clock.clone()));
        let ingest = Arc::new(IngestQueue::new(Arc::clone(&database), Arc::clone(&metrics)));
        let access = Arc::new(DeviceAuthenticator {
            database: Arc::clone(&database),
            clock: clock.clone(),
            metrics: Arc::clone(&metrics),
        });
        let replicas = Arc::new(ReplicaStore {
            database: Arc::clone(&database),
            cache: ReplicaCache::new(),
            clock: clock.clone(),
            max_entries_bytes: u64::from(settings.max_entries_mb) << 20,
        });
        let devices = Arc::new(DeviceRegistry {
            database: Arc::clone(&database),
            contacts: Arc::clone(&contacts),
            catalog: Arc::clone(&catalog),
            clock: clock.clone(),
        });
        let requests = Arc::new(RequestQueue { database: Arc::clone(&database), clock: clock.clone() });
        let parts = Inner {
            enrolment: KeyIssuer {
                database: Arc::clone(&database),
                clock: clock.clone(),
                metrics: Arc::clone(&metrics),
                key_days: settings.key_days,
            },
            sets: Arc::new(SetPublisher {
                database: Arc::clone(&database),
                catalog: Arc::clone(&catalog),
                devices: Arc::clone(&devices),
                clock: clock.clone(),
                changed: Notify::new(),
            }),
            set_gateway: SetGateway {
                access: Arc::clone(&access),
                catalog: Arc::clone(&catalog),
                database: Arc::clone(&database),
            },
            devices,
            gateway: DeviceGateway {
                access: Arc::clone(&access),
                catalog: Arc::clone(&catalog),
                contacts: Arc::clone(&contacts),
                ingest: Arc::clone(&ingest),
                database: Arc::clone(&database),
                requests: Arc::clone(&requests),
                clock: clock.clone(),
                metrics: Arc::clone(&metrics),
                max_record_bytes: settings.max_result_kb as usize * 1024,
            },
            history: HistoryReader { database: Arc::clone(&database), contacts: Arc::clone(&contacts) },
            versions: VersionStore {
                database: Arc::clone(&database),
                workflows: workflows.clone(),
                clock: clock.clone(),
            },
            tester: PipelineTester {
                database: Arc::clone(&database),
                replicas: Arc::clone(&replicas),
                workflows: workflows.clone(),
                runs: runs.clone(),
                environment: services.get().cloned().unwrap_or_default(),
                policy: NodePolicy::of(services),
            },
            publisher: PipelinePublisher { database: Arc::clone(&database), clock: clock.clone() },
            sync: ReplicaSync {
                access: Arc::clone(&access),
                catalog,
                replicas: Arc::clone(&replicas),
                clock: clock.clone(),
                metrics: Arc::clone(&metrics),
                collects_garbage: config.data.collect_garbage,
            },
            maintenance: Arc::new(DatabaseMaintenance {
                database: Arc::clone(&database),
                contacts: Arc::clone(&contacts),
                replicas: Arc::clone(&replicas),
                retention: HistoryRetention {
                    database: Arc::clone(&database),
                    clock: clock.clone(),
                    keep_days: settings.keep_days,
                },
                clock,
                metrics,
            }),
            access,
            contacts,
            ingest,
            requests,
            replicas,
            database,
        };
        Ok(Some(Self(Arc::new(SyncBox::new(parts)))))
    }

    /// Returns the requests of operators for devices.
    #[doc(hidden)]
    pub fn requests(&self) -> &RequestQueue {
        &self.0.requests
    }

    /// Returns the sets for devices.
    #[doc(hidden)]
    pub fn sets(&self) -> &SetPublisher {
        &self.0.sets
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

fn task_failed(error: &tokio::task::JoinError) -> Error {
    Error::internal(format!("a task of the hub did not complete: {error}"))
}
