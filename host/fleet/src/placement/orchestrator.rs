//! The port through which nodes and the HTTP API plan and control migrations.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use kailash_core::{Error, Result, Text};
use kailash_edge::{
    desired::Revised,
    orchestration::{
        ClusterView, Migration, MigrationCommand, MigrationControl, MigrationPhase, MigrationProgress,
        MigrationRequest, Orchestrator, ViewChange, candidates,
    },
    placement::Candidate,
};

use super::{Placement, PlacementService, measure::measure_hosts, protocol::StreamRequest};

/// How long the source of a migration may take to report its byte counts.
const PROGRESS_TIMEOUT: Duration = Duration::from_millis(500);

impl Placement {
    /// Plans and starts a migration in one write, so that an interrupted request leaves no mere plan behind.
    #[doc(hidden)]
    pub fn start_migration(&self, request: MigrationRequest) -> BoxFuture<'_, Result<Migration>> {
        Box::pin(async move { self.0.agent()?.planner.plan(request, MigrationControl::Run).await })
    }
}

#[async_trait]
impl Orchestrator for PlacementService {
    fn host(&self) -> Text {
        self.profile.id.clone()
    }

    async fn view(&self, measure: bool) -> Result<Arc<ClusterView>> {
        let cluster = self.cluster()?;
        let mut view = cluster.fresh_view().await?;
        if measure {
            for (id, load) in measure_hosts(&cluster.peers, &view).await {
                Arc::make_mut(&mut view).hosts.entry(id).and_modify(|host| host.load = load);
            }
        }
        Ok(view)
    }

    async fn candidates(&self) -> Result<Vec<Candidate>> {
        let of_profile = |profile| {
            let mut candidate = Candidate::default();
            candidate.profile = profile;
            candidate
        };
        let mut hosts = if self.agent.is_some() {
            candidates(&*self.view(true).await?)
        } else {
            let mut own = of_profile(self.profile.clone());
            own.load = self.probe.sample().await;
            vec![own]
        };
        for (profile, _) in self.discovery.hosts() {
            if hosts.iter().all(|host| host.profile.id != profile.id) {
                hosts.push(of_profile(profile));
            }
        }
        Ok(hosts)
    }

    async fn plan(&self, request: MigrationRequest) -> Result<Migration> {
        request.validate()?;
        self.agent()?.planner.plan(request, MigrationControl::Plan).await
    }

    async fn command(&self, id: &str, command: MigrationCommand) -> Result<Migration> {
        let cluster = self.cluster()?;
        cluster.fresh_view().await?;
        let decide = |view: &ClusterView| {
            let current = find(view, id)?;
            let next = current.value.commanded(&command, view, cluster.now())?;
            let expected = Some(current.revision);
            let is_new = next != *current.value;
            let change =
                is_new.then(|| ViewChange::Migration { id: id.into(), expected, value: Some(next.clone()) });
            Ok((next, change))
        };
        let (migration, _) = cluster.update(decide).await?;
        // The rollback of a plan and a repeated one have no step that would check their result.
        if migration.is_rolled_back {
            for workload in migration.request.workloads.iter().skip(migration.finished) {
                self.agent()?.planner.check_is_on(workload, &migration.request.source).await?;
            }
        }
        Ok(migration)
    }

    async fn progress(&self, id: &str) -> Result<MigrationProgress> {
        let cluster = self.cluster()?;
        let view = cluster.fresh_view().await?;
        let mut migration = Migration::clone(&find(&view, id)?.value);
        let is_queued = migration.is_active() && migration.phase == MigrationPhase::Planning;
        let waits_for = migration.waits_for(&view).filter(|_| is_queued).map(|other| other.id.clone());
        if migration.is_active() && matches!(migration.phase, MigrationPhase::PreSync | MigrationPhase::Sync)
        {
            let request = StreamRequest::Transferred { migration: id.into() };
            let reply = cluster.peers.call(&migration.request.source, &request, PROGRESS_TIMEOUT);
            if let Ok(Ok(Some(bytes))) = tokio::time::timeout(PROGRESS_TIMEOUT, reply).await {
                (migration.transferred_bytes, migration.wire_bytes) = bytes;
            }
        }
        Ok(MigrationProgress { migration, waits_for })
    }

    async fn wait(&self, id: &str) -> Result<Migration> {
        let cluster = self.cluster()?;
        cluster.fresh_view().await?;
        let has_settled = |view: &ClusterView| match find(view, id) {
            Ok(Revised { value: migration, .. }) => {
                let is_held = migration.control == MigrationControl::Pause
                    || !view.is_migrator_active() && !migration.request.is_emergency();
                let goes_on = matches!(migration.phase, MigrationPhase::Cutover | MigrationPhase::Rollback);
                (!migration.is_active() || is_held && !goes_on).then(|| Ok(Migration::clone(migration)))
            }
            Err(error) => Some(Err(error)),
        };
        cluster.wait_for_view(has_settled).await
    }

    async fn set_migrator(&self, is_active: bool) -> Result<()> {
        let cluster = self.cluster()?;
        cluster.fresh_view().await?;
        let decide = |view: &ClusterView| {
            let change = ViewChange::Migrator {
                expected: view.migrator.as_ref().map(|set| set.revision),
                value: is_active,
            };
            Ok(((), (view.is_migrator_active() != is_active).then_some(change)))
        };
        cluster.update(decide).await.map(drop)
    }
}

fn find<'v>(view: &'v ClusterView, id: &str) -> Result<&'v Revised<Migration>> {
    view.migrations.get(id).ok_or_else(|| {
        Error::missing("migration.unknown", format!("there is no migration `{id}`"))
            .with_hint("`kailash migrate list` shows them")
    })
}
