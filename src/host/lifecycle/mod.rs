//! The [`Host`] type: its parts, and how it becomes ready and shuts down.

mod assemble;
mod deprecated;
mod findings;
mod start;
mod tasks;

use std::time::Duration;

use kailash_edge::{
    data::DataService, lifecycle::Signal, monitor::Monitoring, resources::Allocation, warming::Warming,
};

use super::{
    Bus, Cluster, Identity, Metrics,
    artifacts::Artifacts,
    audit::AuditLog,
    config::Config,
    device::Device,
    flows::Flows,
    functions::Functions,
    keys::{KeyRates, Keys},
    monitor, persistence,
    placement::Placement,
    rollouts::{self, Rollouts},
    runs::Runs,
    schedules::Schedules,
    supervisor::Supervisor,
    unusable_files::UnusableFiles,
    workflows::Workflows,
};

/// How long each background task may take to stop.
const TASK_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// What a host is started for, which decides what it does by itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HostPurpose {
    /// All that its config and its data folder ask for.
    Serve,
    /// The run of one command. Interrupted runs resume, but no schedule or flow starts.
    #[cfg(feature = "cli")]
    Run,
    /// Access to the data folder. Nothing starts, resumes or expires.
    Access,
}

/// A running host.
pub struct Host {
    /// The config.
    pub config: Config,
    /// The id and the credentials.
    pub identity: Identity,
    /// The registered workflows.
    pub workflows: Workflows,
    /// The runs.
    pub runs: Runs,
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
    pub device: Option<Device>,
    /// The devices, their results and their pipelines, on a host with `[devices]`.
    #[cfg(feature = "sql")]
    pub hub: Option<super::hub::Hub>,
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
    /// The resource allocation service, if the nodes have one.
    allocation: Option<Allocation>,
    /// The predictive warming service, if the nodes have one.
    warming: Option<Warming>,
    pub(crate) schedules: Schedules,
    pub(crate) key_rates: KeyRates,
    pub(super) unusable: UnusableFiles,
    supervisor: Supervisor,
}

impl Host {
    /// Starts the rollouts and the schedules, which need all other parts, and reports the host as ready.
    async fn become_ready(&mut self, purpose: HostPurpose) {
        rollouts::subjects::register(self);
        if purpose != HostPurpose::Access {
            self.rollouts.spawn(&self.unusable, &mut self.supervisor).await;
        }
        if purpose == HostPurpose::Serve {
            self.schedules.spawn(&mut self.supervisor);
        }
        self.cluster.signal(Signal::Ready);
        tracing::info!(host = %self.identity.id, data = %self.config.host.data.display(), "the host is up");
    }

    /// Returns how many files the host could not use and skipped. [`Host::findings`] names them.
    #[must_use]
    pub fn unusable_files(&self) -> usize {
        self.unusable.count()
    }

    /// Rejects new runs, lets active runs finish or suspends them, stops the flows, and hands placed nodes to their
    /// standbys. Call [`Host::stop`] afterwards.
    pub async fn shutdown(&self) {
        self.cluster.signal(Signal::Drain);
        let drain_timeout = self.config.drain();
        tokio::join!(
            self.runs.drain(drain_timeout),
            self.flows.shutdown(drain_timeout),
            self.placement.drain(drain_timeout)
        );
    }

    /// Frees the memory of the models that runs have used, when a device stops.
    #[cfg(feature = "http")]
    pub(crate) async fn unload_language_models(&self) {
        super::language_models::unload(&self.language_models).await;
    }

    /// Waits until an essential task of the host has failed.
    pub async fn failed(&self) {
        self.supervisor.failed().await;
    }

    /// Stops the background tasks in reverse start order, and saves their state. Other handles to the host may still
    /// exist.
    pub async fn stop(&self) {
        self.supervisor.stop(TASK_STOP_TIMEOUT).await;
        self.data.close().await;
        if let Some(device) = &self.device {
            device.close().await;
        }
        monitor::shutdown(&self.monitoring, TASK_STOP_TIMEOUT).await;
        if let Some(allocation) = &self.allocation {
            persistence::shutdown(allocation, TASK_STOP_TIMEOUT).await;
        }
        if let Some(warming) = &self.warming {
            warming.pause_auto();
            persistence::shutdown(warming, TASK_STOP_TIMEOUT).await;
        }
        for signal in [Signal::Drain, Signal::Drained] {
            self.cluster.signal(signal);
        }
        self.cluster.stop().await;
        tracing::info!(host = %self.identity.id, "host stopped");
    }
}
