//! [`Agent`]: builds the placement components of a cluster member, and runs their tasks.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::FutureExt;
use kailash_core::{Error, Result, SyncBox};
use kailash_edge::{directory::HostProfile, orchestration::ControllerSettings};
use kailash_host_runs::cluster::ClusterStreams;
use tokio::{sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;

use super::{
    HostParts,
    api_streams::RunApiEndpoint,
    client::ClusterClient,
    controller::run_controller,
    files::FileStore,
    function_streams::FunctionEndpoint,
    lease::LeaseKeeper,
    measure::LoadMeter,
    members::{MemberWatcher, publish_profile},
    migrations::MigrationRunner,
    movable::LocalWorkloads,
    part::{DrainPhase, FlowBuilder, LocalParts},
    peers::PeerStreams,
    planner::MigrationPlanner,
    reconciler::follow_desired_state,
    rollout_links::RolloutEndpoint,
    runs::RunMover,
    server::StreamServer,
    spares::connect_ahead,
    transfers::Transfers,
    warming::LocalWarmer,
};
use crate::directory::LoadProbe;

/// The placement components of one host. None of them refers back to it.
pub(super) struct Agent {
    pub(super) cluster: Arc<ClusterClient>,
    pub(super) parts: Arc<LocalParts>,
    pub(super) planner: MigrationPlanner,
    pub(super) server: Arc<StreamServer>,
    members: Arc<MemberWatcher>,
    lease: Arc<LeaseKeeper>,
    migrations: Arc<MigrationRunner>,
    profile: HostProfile,
    settings: ControllerSettings,
}

impl Agent {
    pub(super) fn new(
        host: &HostParts<'_>,
        ClusterStreams { coordinator, dial, local, incoming }: ClusterStreams,
        profile: HostProfile,
        probe: LoadProbe,
    ) -> Arc<Self> {
        let data = &host.config.host.data;
        let peers = PeerStreams::new(coordinator.clone(), dial, local);
        let cluster = Arc::new(ClusterClient::new(coordinator, peers));
        let phase = watch::Sender::new(DrainPhase::Serving);
        let lease = Arc::new(LeaseKeeper::new(&cluster, phase.subscribe()));
        let transfers = Arc::new(Transfers::new(&cluster));
        let planner = MigrationPlanner::new(&cluster);
        let parts = Arc::new(LocalParts {
            cluster: Arc::clone(&cluster),
            builder: Arc::new(FlowBuilder::new(host.workflows, host.services, data.join("placed-letters"))),
            folder: data.join(super::COPIES_FOLDER),
            transfers: Arc::clone(&transfers),
            lease: lease.held.subscribe(),
            phase,
            handles: SyncBox::new(watch::Sender::default()),
        });
        let workloads = LocalWorkloads {
            parts: Arc::clone(&parts),
            runs: RunMover::new(host.runs.hand_over().clone()),
            files: FileStore::new(data),
        };
        let server = Arc::new(StreamServer {
            cluster: Arc::clone(&cluster),
            incoming: SyncBox::new(incoming),
            parts: Arc::clone(&parts),
            workloads: workloads.clone(),
            transfers: Arc::clone(&transfers),
            load: LoadMeter::new(&cluster, probe),
            flows: host.flows.clone(),
            data: host.data.clone(),
            functions: FunctionEndpoint::default(),
            rollouts: RolloutEndpoint::default(),
            run_api: RunApiEndpoint::default(),
            warmer: LocalWarmer::new(host.workflows, host.runs),
        });
        let migrations = Arc::new(MigrationRunner {
            cluster: Arc::clone(&cluster),
            planner: planner.clone(),
            workloads,
            transfers,
        });
        let members = Arc::new(MemberWatcher::new(&cluster));
        let settings = host.config.placement.controller();
        Arc::new(Self { cluster, parts, planner, server, members, lease, migrations, profile, settings })
    }

    /// Runs all placement tasks until `stop` is cancelled or one of them fails.
    pub(super) async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        let mut tasks = JoinSet::new();
        tasks.spawn(follow_desired_state(Arc::clone(&self.parts), Arc::clone(&self.members)).boxed());
        tasks.spawn(Arc::clone(&self.members).run().boxed());
        tasks.spawn(publish_profile(Arc::clone(&self.cluster), self.profile.clone()).boxed());
        tasks.spawn(Arc::clone(&self.lease).run().boxed());
        tasks.spawn(Arc::clone(&self.server).run().boxed());
        tasks.spawn(Arc::clone(&self.migrations).run().boxed());
        tasks.spawn(connect_ahead(Arc::clone(&self.cluster)).boxed());
        tasks.spawn(run_controller(Arc::clone(&self.cluster), self.settings.clone()).boxed());
        let ended = tokio::select! {
            () = stop.cancelled() => Ok(()),
            Some(ended) = tasks.join_next() => match ended {
                Ok(Err(error)) => Err(error),
                Err(error) => Err(Error::internal(format!("a placement task failed: {error}"))),
            },
        };
        tasks.shutdown().await;
        // The next process or attempt takes a new lease, and with it new epochs.
        self.lease.held.send_replace(None);
        self.parts.handles.send_replace(BTreeMap::new());
        ended
    }
}
