//! The [`Host`] type: its parts, and how it shuts down.

mod assemble;
mod builder;
#[cfg(feature = "serve")]
mod device;
mod execution;
mod findings;
mod founders;
mod start;
#[cfg(test)]
mod tests;
mod turns;

use std::{ops::Deref, sync::Arc};

use futures_util::FutureExt;
use kailash_core::{Services, SyncBox};
use kailash_edge::{data::DataService, lifecycle::Signal, monitor::Monitoring};
use kailash_host_base::{
    artifacts::Artifacts,
    audit::AuditLog,
    config::Config,
    event_bus::Bus,
    identity::Identity,
    keys::{KeyRates, Keys},
    metrics::Metrics,
    service::{HostService, HostServices},
    unusable_files::UnusableFiles,
};
#[cfg(feature = "serve")]
use kailash_host_devices::device::Device;
use kailash_host_fleet::{
    functions::Functions, placement::Placement, rollouts::Rollouts, schedules::Schedules,
};
use kailash_host_runs::{
    cluster::{Cluster, ClusterKeys},
    flows::Flows,
    runs::{RunLinks, Runs},
    workflows::Workflows,
};
use tokio::sync::OnceCell;

pub use self::builder::HostBuilder;

/// A running host: a [`Runtime`](kailash_runtime::Runtime) whose runs are durable, and a member of a cluster.
///
/// [`Host::builder`] starts one. Clones share it, and its [components](HostComponents) read like fields, as in
/// `host.monitoring`.
#[derive(Clone)]
pub struct Host(Arc<SyncBox<HostComponents>>);

impl Deref for Host {
    type Target = HostComponents;

    fn deref(&self) -> &HostComponents {
        &self.0
    }
}

/// The components of a [`Host`].
pub struct HostComponents {
    /// The config.
    pub config: Config,
    /// The id and the credentials.
    pub identity: Identity,
    /// The registered workflows.
    pub workflows: Workflows,
    /// The runs.
    pub runs: Runs,
    /// The links with which people answer runs.
    pub links: RunLinks,
    /// The deployed flows.
    pub flows: Flows,
    /// The deployed functions.
    pub functions: Functions,
    /// The flows whose nodes the cluster places, and the migrations.
    pub placement: Placement,
    /// The rollouts, and the hosts that they choose from.
    pub rollouts: Rollouts,
    /// The collections of edge data.
    pub data: DataService,
    /// The edge models.
    #[cfg(feature = "sql")]
    pub models: kailash_nodes::model::ModelService,
    /// The artifacts.
    pub artifacts: Artifacts,
    /// The files of language and embedding models.
    #[cfg(feature = "http")]
    pub model_cache: kailash_nodes::llm::files::ModelCache,
    /// The language models: the default server, and the token counts.
    #[cfg(feature = "http")]
    pub language_models: kailash_nodes::llm::LanguageModels,
    /// The pipelines, results and uplink of a host with `[edge]`.
    #[cfg(feature = "serve")]
    pub device: Option<Device>,
    /// The devices, their results and their pipelines, on a host with `[devices]`.
    #[cfg(feature = "sql")]
    pub hub: Option<kailash_host_devices::hub::Hub>,
    /// The Prometheus metrics.
    pub metrics: Metrics,
    /// The events of all runs.
    pub bus: Bus,
    /// The API keys.
    pub keys: Keys,
    /// The audit log.
    pub audit: AuditLog,
    /// The cluster membership.
    pub cluster: Cluster,
    /// The monitor, with samples of the machine, the runs and the nodes.
    pub monitoring: Monitoring,
    /// The history, the alarms of the plant, and the panels.
    #[doc(hidden)]
    pub plant: kailash_nodes::plant::Plant,
    #[doc(hidden)]
    pub schedules: Schedules,
    #[doc(hidden)]
    pub sets: crate::sets::Sets,
    /// The policy that confines the nodes, with what the host adds to `[nodes]`.
    #[doc(hidden)]
    pub node_policy: kailash_nodes::policy::NodePolicy,
    #[doc(hidden)]
    pub key_rates: KeyRates,
    #[doc(hidden)]
    pub cluster_keys: ClusterKeys,
    pub(crate) unusable: UnusableFiles,
    turns: turns::Turns,
    node_services: Services,
    services: HostServices,
    drained: OnceCell<()>,
    stopped: OnceCell<()>,
}

impl Host {
    fn report_ready(&self) {
        self.cluster.signal(Signal::Ready);
        tracing::info!(
            target: "kailash::host::lifecycle",
            host = %self.identity.id,
            data = %self.config.host.data.display(),
            "the host is up"
        );
    }

    /// Returns the services of the nodes, with the host's cluster, monitor and warming, for a runtime of your own.
    #[must_use]
    pub fn services(&self) -> Services {
        self.node_services.clone()
    }

    /// Returns the service of type `S`, if this host has one.
    #[doc(hidden)]
    pub fn service<S: HostService>(&self) -> Option<&S> {
        self.services.get()
    }

    /// Returns how many files the host could not use and skipped. [`Host::findings`] names them.
    #[must_use]
    pub fn unusable_files(&self) -> usize {
        self.unusable.count()
    }

    /// Begins to [stop](Host::stop): rejects new runs, lets active runs finish or suspends them, stops the flows, and hands
    /// placed nodes to their standbys. Call it only if you have work of your own between that and the end.
    pub async fn shutdown(&self) {
        let drain = async || {
            self.cluster.signal(Signal::Drain);
            self.services.drain(self.config.drain()).await;
        };
        self.drained.get_or_init(drain).boxed().await;
    }

    /// Frees the memory of the models that runs have used, when a device stops.
    #[cfg(feature = "http")]
    #[doc(hidden)]
    pub async fn unload_language_models(&self) {
        crate::language_models::unload(&self.language_models).await;
    }

    /// Waits until an essential task of the host has failed.
    pub async fn failed(&self) {
        self.services.failed().await;
    }

    /// Stops the host in order: [leaves](Host::leave) its cluster's work to the others, [drains](Host::shutdown), resigns
    /// its leaderships, and saves its state. It cancels no run that has a journal. Other handles may still exist.
    pub async fn stop(&self) {
        let stop = async || {
            if !self.runs.is_draining() && !self.is_leaving() {
                self.leave().await;
            }
            self.shutdown().await;
            self.services.stop().await;
            tracing::info!(target: "kailash::host::lifecycle", host = %self.identity.id, "host stopped");
        };
        self.stopped.get_or_init(stop).boxed().await;
    }
}
