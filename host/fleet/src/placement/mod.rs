//! Placed flows: flows whose nodes the cluster assigns to hosts, restarts elsewhere and migrates.
//!
//! The decisions are those of [`kailash_edge::orchestration`]. This module carries them out.
//!
//! ```text
//! desired state ──reconciler──> view ──┬─> part worker, one for each part here: nodes, standby links
//!                                      ├─> migrations: the steps of those from this host
//!                                      └─> controller, on the leader
//! other hosts ═══ streams ═══> server: links, standby sessions, reports, files
//! ```

mod agent;
mod api_streams;
mod client;
mod controller;
mod data_links;
mod deploy;
mod files;
mod flow_control;
mod function_streams;
mod lease;
mod measure;
mod members;
mod migrations;
mod movable;
mod orchestrator;
mod part;
mod peers;
mod planner;
mod protocol;
mod reconciler;
mod rollout_links;
mod run_target;
mod runs;
mod server;
mod service;
mod spares;
mod state;
mod status;
mod succession;
mod target;
mod transfers;
mod warming;

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, Result, Retry, Services, SyncBox};
use kailash_edge::{
    data::DataService,
    directory::HostProfile,
    orchestration::{Orchestration, Orchestrator, PartId},
};
use kailash_host_base::config::Config;
use kailash_host_runs::{cluster::Cluster, flows::Flows, runs::Runs, workflows::Workflows};
use kailash_runtime::{DeadLetters, FlowControl};

pub(crate) use self::function_streams::FunctionServer;
pub(crate) use self::rollout_links::{RolloutLinks, RolloutReporter};
use self::{agent::Agent, client::ClusterClient};
pub use self::{
    api_streams::{ForwardedClient, MemberStream, RunApi, RunLookup, StreamHandler},
    data_links::DataLinks,
    state::{PartState, PartStatus, PlacedFlow},
    warming::{LocalWarmer, MemberWarmer},
};
use crate::directory::{Discovery, LoadProbe};

/// The folder in a host's data with a folder for each copy of a part.
#[doc(hidden)]
pub const COPIES_FOLDER: &str = "placed";

/// A handle to the placed flows and the migrations of a host's cluster.
#[derive(Clone)]
pub struct Placement(Arc<PlacementService>);

struct PlacementService {
    profile: HostProfile,
    probe: LoadProbe,
    discovery: Discovery,
    /// `None` on a host that does not listen for cluster peers.
    agent: SyncBox<Option<Arc<Agent>>>,
}

/// The parts of a host that placement uses.
pub struct HostParts<'h> {
    /// The config of the host.
    pub config: &'h Config,
    /// What the placer knows about this host.
    pub profile: HostProfile,
    /// The cluster of the host.
    pub cluster: &'h Cluster,
    /// The registered workflows.
    pub workflows: &'h Workflows,
    /// The services of nodes.
    pub services: &'h Services,
    /// The runs of the host.
    pub runs: &'h Runs,
    /// The flows of the host.
    pub flows: &'h Flows,
    /// The service of edge data.
    pub data: &'h DataService,
    /// The links of edge data to other hosts.
    pub data_links: Option<&'h DataLinks>,
}

impl Placement {
    /// Starts discovery and, in a cluster, creates the agent that follows the desired state.
    #[doc(hidden)]
    pub fn open(host: &HostParts<'_>) -> Result<Self> {
        let profile = host.profile.clone();
        let probe = LoadProbe::new(host.config);
        let discovery = Discovery::start(host.config, &profile)?;
        let agent =
            host.cluster.streams().map(|streams| Agent::new(host, streams, profile.clone(), probe.clone()));
        if let Some(agent) = &agent {
            if let Some(links) = host.data_links {
                links.views.get_or_init(|| agent.cluster.views.subscribe());
            }
            let weak = Arc::downgrade(agent);
            host.flows.include_stats(move || {
                weak.upgrade().map(|agent| agent.parts.flow_stats()).unwrap_or_default()
            });
            let weak = Arc::downgrade(agent);
            host.flows.include_writes(move || {
                weak.upgrade().map(|agent| agent.parts.disk_writes()).unwrap_or_default()
            });
        }
        let service = Arc::new(PlacementService { profile, probe, discovery, agent: SyncBox::new(agent) });
        if let Some(orchestration) = host.services.get::<Orchestration>() {
            orchestration.attach(Arc::downgrade(&service) as _);
        }
        Ok(Self(service))
    }

    /// Returns the service that plans and controls migrations.
    #[must_use]
    pub fn orchestrator(&self) -> Arc<dyn Orchestrator> {
        Arc::clone(&self.0) as _
    }

    /// Returns whether `name` is a placed flow, as far as this host knows.
    #[must_use]
    pub fn has_flow(&self, name: &str) -> bool {
        self.0.agent.as_ref().is_some_and(|agent| agent.cluster.view().flows.contains_key(name))
    }

    /// Returns a part whose only current copy is on this host, until another host has one.
    #[doc(hidden)]
    pub fn part_that_needs_host(&self) -> Option<PartId> {
        let cluster = self.0.cluster().ok()?;
        cluster.view().part_that_needs(&cluster.host).cloned()
    }

    /// Returns the controls of the parts of the placed flow `name` that run on this host.
    ///
    /// # Errors
    /// Code `place.no_cluster`.
    #[doc(hidden)]
    pub fn controls(&self, name: &str) -> Result<Vec<FlowControl>> {
        let parts = self.0.agent()?.parts.handles.borrow();
        Ok(parts.values().filter(|part| part.id.flow == name).filter_map(|part| part.control()).collect())
    }

    /// Returns the control of the part of the placed flow `name` that runs `node` on this host.
    ///
    /// # Errors
    /// Code `flow.away` if there is none; code `place.no_cluster`.
    #[doc(hidden)]
    pub fn control_of(&self, name: &str, node: &str) -> Result<FlowControl> {
        let mut controls = self.controls(name)?.into_iter();
        controls.find(|control| control.stats().iter().any(|stats| stats.node == node)).ok_or_else(|| {
            Error::new(
                ErrorKind::Unavailable,
                "flow.away",
                format!("node `{node}` does not run on this host"),
            )
            .with_hint("`kailash flow status` names the host of each node")
        })
    }

    /// Returns the dead letters of the placed flow `name` on this host: the items on which its nodes failed here.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`; code `place.no_cluster`.
    pub fn dead_letters(&self, name: &str) -> Result<DeadLetters> {
        let agent = self.0.agent()?;
        deploy::find_flow(&agent.cluster.view(), name)?;
        Ok(DeadLetters::in_folder(&agent.parts.builder.letters_folder(name)))
    }
}

impl PlacementService {
    fn cluster(&self) -> Result<&ClusterClient> {
        Ok(&self.agent()?.cluster)
    }

    fn agent(&self) -> Result<&Arc<Agent>> {
        self.agent.as_ref().ok_or_else(|| {
            conflict("place.no_cluster", "this host is not in a cluster, which placement and migration need")
                .with_hint("set `cluster.listen`, and `cluster.join` on the other hosts")
        })
    }
}

/// Builds an error that a retry would not fix.
fn conflict(code: &'static str, message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Conflict, code, message).with_retry(Retry::Never)
}
