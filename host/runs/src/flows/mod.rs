//! The flows of a host: registered workflows that it deploys as streams and keeps running.
//!
//! ```text
//! deploy ──> flow.json ──> supervisor: start ──> wait ──> ended
//!                                        ^         └─ failed ──> backoff ─┐
//!                                        └────────────────────────────────┘
//! ```

mod changes;
mod disk_writes;
mod launcher;
mod link_client;
mod metrics;
mod peers;
mod prepare;
mod progress;
#[cfg(feature = "redis")]
mod redis_links;
mod released;
mod renaming;
mod restore;
mod rollout;
mod sampler;
mod service;
mod state;
mod stats;
mod store;
mod supervisor;
mod switch;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, Result, Services, SyncBox, Text,
    locks::MutexExt,
    nearest,
    node::{LocalDevice, StageState},
};
use kailash_host_base::{
    config::{Config, DiskSection, DistributedSection},
    disk_wear::WearingDisk,
    unusable_files::UnusableFiles,
};
use kailash_runtime::{DeadLetters, FlowChange, FlowControl, FlowRuntime, NodeHealth, task};

pub(crate) use self::stats::{MAX_NODES, WeakFlows};
use self::{
    launcher::IsolationConfig,
    store::{Deployment, FlowStore},
    supervisor::SupervisedFlow,
};
pub use self::{
    link_client::{PROTOCOL, SECRET_HEADER},
    peers::RemoteNodes,
    prepare::invalid_flow,
    renaming::find_continued,
    rollout::{FlowCounts, NodeIntake, SavedState},
    sampler::FlowSampler,
    state::{FlowLogEntry, FlowState, FlowStatus, LinkCarrier, LinkState},
    stats::{FlowStats, accumulate, unwell_nodes},
    store::Isolate,
};
use crate::workflows::{DeployedVersion, Version, Workflows};

/// How long a flow may take to stop before its work in flight is cancelled.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The placement of the nodes of a flow on other hosts or in separate processes.
#[derive(Debug, Default)]
pub struct NodePlacement {
    /// The nodes that run on other hosts.
    pub elsewhere: RemoteNodes,
    /// The isolation of the nodes, if any.
    pub isolate: Option<Isolate>,
}

/// A handle to the flows of a host.
#[derive(Clone)]
pub struct Flows(Arc<SyncBox<Inner>>);

struct Inner {
    workflows: Workflows,
    services: Services,
    store: Arc<FlowStore>,
    data: PathBuf,
    disk: DiskSection,
    wearing_disk: Option<WearingDisk>,
    /// Whether the host listens for the peers of a cluster.
    has_peers: bool,
    /// The Redis for links to hosts that are not directly reachable.
    redis: DistributedSection,
    /// The settings for nodes that run in separate processes.
    isolation: IsolationConfig,
    flows: Mutex<BTreeMap<Text, Arc<SupervisedFlow>>>,
    /// Locked during each change, which serializes them. Once it is true, changes are rejected.
    is_shut_down: tokio::sync::Mutex<bool>,
    /// Returns the statistics of the placed nodes on this host.
    placed_stats: std::sync::OnceLock<Box<dyn Fn() -> Vec<FlowStats> + Send + Sync>>,
    placed_writes: std::sync::OnceLock<Box<disk_writes::PlacedWrites>>,
    /// Returns the identity of this host as a device, if it has one. It can be enrolled while it runs.
    device: std::sync::OnceLock<Box<dyn Fn() -> Option<LocalDevice> + Send + Sync>>,
}

impl Flows {
    #[doc(hidden)]
    pub fn new(workflows: Workflows, services: Services, config: &Config) -> Self {
        let flows = Mutex::default();
        let is_shut_down = tokio::sync::Mutex::default();
        let store = Arc::new(FlowStore::new(&config.host.data));
        let command = config.flows.part.clone().into();
        let folder = config.host.folder.clone();
        let policy = kailash_nodes_kit::policy::NodePolicy::of(&services);
        let redis = config.distributed.clone();
        let isolation =
            IsolationConfig { command, folder, policy, memory: config.memory_limits(), device: None };
        Self(Arc::new(SyncBox::new(Inner {
            workflows,
            services,
            store,
            data: config.host.data.clone(),
            disk: config.disk.clone(),
            wearing_disk: WearingDisk::of(config),
            has_peers: config.cluster.listen.is_some(),
            redis,
            isolation,
            flows,
            is_shut_down,
            placed_stats: std::sync::OnceLock::new(),
            placed_writes: std::sync::OnceLock::new(),
            device: std::sync::OnceLock::new(),
        })))
    }

    /// Sets the source of this host's identity as a device, once. Placed nodes do not get it, because they move.
    #[doc(hidden)]
    pub fn identify_device(&self, device: impl Fn() -> Option<LocalDevice> + Send + Sync + 'static) {
        self.0.device.get_or_init(|| Box::new(device));
    }

    /// Returns the services for a flow that starts now.
    fn flow_services(&self) -> Services {
        match self.0.device.get().and_then(|device| device()) {
            Some(device) => self.0.services.overlaid(device),
            None => self.0.services.clone(),
        }
    }

    /// Loads the flows of a host, and starts those that should run. Blocks.
    pub(crate) fn start_stored(&self, unusable: &UnusableFiles) {
        for (name, mut deployment) in self.0.store.load_all(unusable) {
            let version = self.0.workflows.deployed(&name, deployment.version);
            let started = version.and_then(|version| {
                self.prepare_if_restored(&name, &mut deployment, &version.workflow)?;
                self.supervise(&name, &deployment, &version, None)
            });
            if let Err(error) = started {
                unusable.report(&self.0.store.file(&name), "the flow cannot start", error.clone());
                self.0.flows.locked().insert(name.clone(), SupervisedFlow::failed(name, deployment, &error));
            }
        }
    }

    async fn load_deployment(&self, name: &Text) -> Result<Deployment> {
        let name = name.clone();
        self.blocking(move |store| store.load(&name)).await
    }

    async fn save_deployment(&self, name: &Text, deployment: &Deployment) -> Result<()> {
        let name = name.clone();
        let deployment = deployment.clone();
        self.blocking(move |store| store.save(&name, &deployment)).await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&FlowStore) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = Arc::clone(&self.0.store);
        task::blocking(move || operation(&store)).await
    }

    /// Returns the state of every flow, ordered by name.
    #[must_use]
    pub fn all(&self) -> Vec<FlowState> {
        self.0.flows.locked().values().map(|flow| flow.state()).collect()
    }

    /// Returns the names of all flows, in order.
    #[doc(hidden)]
    #[must_use]
    pub fn names(&self) -> Vec<Text> {
        self.0.flows.locked().keys().cloned().collect()
    }

    /// Returns the state of flow `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`.
    pub fn get(&self, name: &str) -> Result<FlowState> {
        Ok(self.find(name)?.state())
    }

    /// Returns the current or last health of the nodes of flow `name` on this host, by their ids.
    ///
    /// # Errors
    /// As [`Flows::get`].
    pub fn health(&self, name: &str) -> Result<BTreeMap<Text, NodeHealth>> {
        Ok(self.find(name)?.health())
    }

    /// Returns what the last start of flow `name` has changed in its nodes and links; nothing if it was reloaded since.
    ///
    /// # Errors
    /// As [`Flows::get`].
    pub fn last_change(&self, name: &str) -> Result<FlowChange> {
        Ok(self.find(name)?.last_change())
    }

    /// Returns the links of flow `name` that end on this host. A flow that runs on one host has none.
    ///
    /// # Errors
    /// As [`Flows::get`].
    pub fn link_states(&self, name: &str) -> Result<Vec<LinkState>> {
        Ok(self.find(name)?.link_states())
    }

    /// Returns whether a flow may be stopped only for the moment, because it is being changed or the host stops.
    #[doc(hidden)]
    #[must_use]
    pub fn is_changing(&self) -> bool {
        !self.0.is_shut_down.try_lock().is_ok_and(|is_shut_down| !*is_shut_down)
    }

    /// Returns the services of the nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn services(&self) -> &Services {
        &self.0.services
    }

    /// Returns the control of flow `name`.
    ///
    /// # Errors
    /// As [`Flows::get`]; code `flow.away` unless it runs in this process.
    #[doc(hidden)]
    pub fn control(&self, name: &str) -> Result<FlowControl> {
        let hint = "it must be running, and be deployed without `--isolate`";
        self.find(name)?.links().map_err(|error| error.with_hint(hint))
    }

    /// Returns the dead letters of flow `name` on this host.
    ///
    /// # Errors
    /// As [`Flows::get`].
    pub fn dead_letters(&self, name: &str) -> Result<DeadLetters> {
        self.find(name).map(|_| DeadLetters::in_folder(&self.0.store.links(name)))
    }

    /// Stops every flow, and cancels those that take longer than `stop_timeout`. They resume at the next start of the
    /// host.
    #[doc(hidden)]
    pub async fn shutdown(&self, stop_timeout: Duration) {
        *self.0.is_shut_down.lock().await = true;
        let flows: Vec<_> = self.0.flows.locked().values().cloned().collect();
        futures_util::future::join_all(flows.iter().map(|flow| flow.stop(stop_timeout))).await;
    }

    /// Returns the control that serves the outgoing links of a flow, if `secret` is the flow's secret.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.secret`, for a wrong name or secret; kind `Unavailable` while the flow is not
    /// running.
    #[doc(hidden)]
    pub fn links(&self, name: &str, secret: &str) -> Result<FlowControl> {
        let flow = self.0.flows.locked().get(name).filter(|flow| flow.verify_secret(secret)).cloned();
        let unknown = || Error::missing("flow.secret", "no flow with this name has this secret");
        flow.ok_or_else(unknown)?.links()
    }

    fn version(&self, name: &str, number: Option<u32>) -> Result<Version> {
        match number {
            Some(number) => self.0.workflows.version(name, number),
            None => self.0.workflows.newest(name),
        }
    }

    fn find(&self, name: &str) -> Result<Arc<SupervisedFlow>> {
        let flows = self.0.flows.locked();
        flows.get(name).cloned().ok_or_else(|| {
            let error = Error::missing("flow.unknown", format!("there is no flow `{name}`"));
            match nearest(name, flows.keys().map(Text::as_str)) {
                Some(similar) => error.with_hint(format!("did you mean `{similar}`?")),
                None => error.with_hint("`kailash flow list` shows them"),
            }
        })
    }
}

/// Returns the lookup of the versions that are deployed in the data folder, running or not.
pub fn deployed_version(data: &Path) -> DeployedVersion {
    let store = FlowStore::new(data);
    Box::new(move |name| store.load(name).ok().map(|deployment| deployment.version))
}

/// Reports the flows in the data folder that cannot be read. Blocks.
pub fn check(data: &Path, unusable: &UnusableFiles) {
    FlowStore::new(data).read_all(unusable);
}

/// Returns the saved states of the nodes of a type in the flow `name`, which must not run. Blocks.
///
/// # Errors
/// Those of [`FlowRuntime::saved_states`].
#[doc(hidden)]
pub fn saved_states(data: &Path, name: &str, type_name: &str) -> Result<Vec<StageState>> {
    FlowRuntime::new(Services::default()).in_folder(FlowStore::new(data).links(name)).saved_states(type_name)
}
