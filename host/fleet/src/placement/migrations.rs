//! Carries out the steps of the migrations that this host has a part in.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use kailash_core::{Error, Result, Text, locks::MutexExt};
use kailash_edge::orchestration::{
    ClusterView, Migration, MigrationPhase, MigrationRequest, MigrationStep, MovedWorkload, ViewChange,
    Workload,
};
use kailash_runtime::task;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{
    client::ClusterClient,
    conflict,
    movable::{LocalWorkloads, Movable, MoveContext},
    planner::MigrationPlanner,
    target::check_target,
    transfers::{Transfer, Transfers},
};

/// The delay before a step or a write is repeated because the cluster had no majority.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Identifies a step of a migration. Staged migrations repeat steps, each time with more workloads finished.
type StepId = (MigrationStep, usize);

fn step_of(migration: &Migration, host: &str, view: &ClusterView) -> Option<StepId> {
    Some((migration.step(host, view)?, migration.finished))
}

/// Runs one task for each migration whose current step is on this host.
pub(super) struct MigrationRunner {
    pub(super) cluster: Arc<ClusterClient>,
    pub(super) planner: MigrationPlanner,
    pub(super) workloads: LocalWorkloads,
    pub(super) transfers: Arc<Transfers>,
}

impl MigrationRunner {
    pub(super) async fn run(self: Arc<Self>) -> Result<Infallible> {
        let mut running: BTreeMap<Text, (StepId, AbortOnDropHandle<()>)> = BTreeMap::new();
        let mut views = self.cluster.views.subscribe();
        let mut active = None::<BTreeSet<Text>>;
        let mut sweep = None::<AbortOnDropHandle<()>>;
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let mut previous = std::mem::take(&mut running);
            for (id, migration) in &view.migrations {
                let Some(step) = step_of(&migration.value, &self.cluster.host, &view) else { continue };
                let task = match previous.remove(id) {
                    Some((same, task)) if same == step => task,
                    other => {
                        // The old step must have ended before the new one undoes it.
                        if let Some((_, task)) = other {
                            task.abort();
                            drop(task.await);
                        }
                        AbortOnDropHandle::new(task::spawn(
                            Arc::clone(&self).run_step(Arc::clone(&migration.value), step),
                        ))
                    }
                };
                running.insert(id.clone(), (step, task));
            }
            drop(previous);
            let now_active: BTreeSet<_> = view
                .migrations
                .iter()
                .filter(|(_, migration)| migration.value.is_active())
                .map(|(id, _)| id.clone())
                .collect();
            let has_loaded = !view.hosts.is_empty();
            if has_loaded
                && active.replace(now_active.clone()).is_none_or(|before| !before.is_subset(&now_active))
            {
                self.transfers.retain(&now_active);
                let cluster = Arc::clone(&self.cluster);
                let is_active = move |id: &str| {
                    cluster.view().migrations.get(id).is_some_and(|known| known.value.is_active())
                };
                // It may delete gigabytes, which no step should wait for.
                let files = self.workloads.files.clone();
                let earlier = sweep.take();
                sweep = Some(AbortOnDropHandle::new(task::spawn(async move {
                    drop(futures_util::future::OptionFuture::from(earlier).await);
                    files.remove_abandoned(is_active).await;
                })));
            }
            // This cannot fail, because `self` owns the sender.
            drop(views.changed().await);
        }
    }

    /// Works on a step, and stores its outcome.
    async fn run_step(self: Arc<Self>, migration: Arc<Migration>, step: StepId) {
        let transfer = self.transfers.open(&migration.move_target());
        let checkpoints = async {
            loop {
                sleep(Duration::from_secs(migration.request.transfer.checkpoint_interval)).await;
                if step.0 == MigrationStep::Copy {
                    self.store(&migration.id, step, &transfer, |current| {
                        current.clone().checkpointed(self.cluster.now())
                    })
                    .await;
                }
            }
        };
        let work = async {
            loop {
                match self.perform(&migration, step.0, &transfer).await {
                    // Nothing could be stored now, and the step can be repeated.
                    Err(error) if error.code().starts_with("coordinate.") => sleep(RETRY_DELAY).await,
                    result => return result,
                }
            }
        };
        let result = tokio::select! {
            result = work => result,
            never = checkpoints => never,
        };
        let outcome = |current: &Migration| match &result {
            Ok(_) if step.0 == MigrationStep::Hold => current.clone(),
            Ok(moved) => current.advanced(moved.clone(), self.cluster.now()),
            Err(error) => current.failed(error, self.cluster.now()),
        };
        self.store(&migration.id, step, &transfer, outcome).await;
    }

    /// Replaces the migration with `change` of it, as long as it is at `step`.
    async fn store(
        &self,
        id: &Text,
        step: StepId,
        transfer: &Transfer,
        change: impl Fn(&Migration) -> Migration,
    ) {
        let decide = |view: &ClusterView| {
            let current = view
                .migrations
                .get(id)
                .filter(|current| step_of(&current.value, &self.cluster.host, view) == Some(step));
            let Some(current) = current else { return Ok(((), None)) };
            let mut next = change(&current.value);
            let (content, wire) = transfer.bytes();
            next.transferred_bytes = next.transferred_bytes.max(content);
            next.wire_bytes = next.wire_bytes.max(wire);
            // Before the write, because its effect on the view ends this task.
            if next.phase != current.value.phase {
                let error = next.failure.as_ref().map(|failure| failure.message.as_str());
                tracing::info!(
                    target: "kailash::host::placement::migrations",
                    migration = %id,
                    phase = next.phase.as_str(),
                    error,
                    "migration phase changed"
                );
            }
            let expected = Some(current.revision);
            Ok(((), Some(ViewChange::Migration { id: id.clone(), expected, value: Some(next) })))
        };
        while let Err(error) = self.cluster.update(decide).await {
            tracing::debug!(
                target: "kailash::host::placement::migrations",
                migration = %id,
                %error,
                "cannot store the progress of a migration"
            );
            sleep(RETRY_DELAY).await;
        }
    }

    /// Performs `step` for each workload of the batch. Returns those that it has cut over.
    async fn perform(
        &self,
        migration: &Migration,
        step: MigrationStep,
        transfer: &Transfer,
    ) -> Result<Vec<MovedWorkload>> {
        if step == MigrationStep::Begin {
            let view = self.cluster.view();
            migration.check_exclusive(&view)?;
            // The plan may be old, and the workloads may have moved since.
            let size = self.planner.size_on_source(&view, &migration.request).await?;
            check_target(&view, &migration.request)?;
            return self.planner.check_room(&view, &migration.request, size).await.map(|()| Vec::new());
        }
        let meter = Arc::clone(&transfer.meter);
        let peers = self.cluster.peers.clone();
        let mut cx =
            MoveContext { to: migration.move_target(), request: migration.request.clone(), meter, peers };
        if step == MigrationStep::Abort {
            // It gives up the transfer to the target.
            cx.to.host = migration.request.target.clone();
            self.clean_up_finished(migration, &cx).await;
        }
        // Whatever is on the target then belongs to the other migration.
        let has_yielded = migration.moved.is_empty()
            && migration.failure.as_ref().is_some_and(|failure| failure.code == "migration.busy");
        if step == MigrationStep::MoveBack && has_yielded {
            return Ok(Vec::new());
        }
        let has_cut_over = !migration.moved.is_empty()
            || migration.checkpoints.iter().any(|at| at.phase == MigrationPhase::Cutover);
        // A user may ask long after the migration, when a workload has moved on or is gone.
        let is_requested =
            migration.failure.as_ref().is_some_and(|failure| failure.code == "migration.rolled_back");
        let mut moved = Vec::new();
        for workload in migration.batch() {
            let movable = match self.workloads.movable(workload) {
                Err(error) if step == MigrationStep::MoveBack && is_requested => return Err(error),
                // A flow that was removed leaves nothing to undo.
                Err(_)
                    if matches!(
                        step,
                        MigrationStep::Abort | MigrationStep::MoveBack | MigrationStep::CleanUp
                    ) =>
                {
                    continue;
                }
                movable => movable?,
            };
            let is_here = async || Ok::<_, Error>(movable.size().await?.is_some());
            match step {
                MigrationStep::Validate => movable.validate(&cx).await?,
                MigrationStep::CleanUp => movable.clean_up(&cx).await?,
                MigrationStep::Abort => movable.abort(&cx).await?,
                MigrationStep::Hold if is_here().await? => movable.hold(&cx).await?,
                // Without a cut-over, data of that name on the target is not this migration's. A node may have failed over.
                MigrationStep::MoveBack
                    if (has_cut_over || workload.flow().is_some()) && is_here().await? =>
                {
                    let back = MigrationRequest::new(
                        self.cluster.host.clone(),
                        cx.to.host.clone(),
                        vec![workload.clone()],
                    );
                    check_target(&self.cluster.view(), &back)?;
                    move_at_once(&*movable, &cx).await?;
                }
                MigrationStep::MoveBack if is_requested => {
                    self.planner.check_is_on(workload, &migration.request.source).await?;
                }
                MigrationStep::MoveBack => {
                    self.planner.check_node_is_on(workload, &migration.request.source)?;
                }
                MigrationStep::Begin | MigrationStep::Hold => {}
                _ if !is_here().await? => self.check_has_arrived(workload, migration, step)?,
                MigrationStep::Copy => movable.copy(&cx).await?,
                MigrationStep::Synchronize => {
                    let hash = movable.synchronize(&cx).await?;
                    transfer.hashes.locked().extend(hash.map(|hash| (workload.clone(), hash)));
                }
                MigrationStep::CutOver => {
                    let pause = movable.cut_over(&cx).await?;
                    transfer.pauses.locked().extend(pause.map(|pause| (workload.clone(), pause)));
                }
            }
            if step == MigrationStep::CutOver {
                let pause_ms = transfer.pauses.locked().get(workload).map(|pause| pause.as_secs_f64() * 1e3);
                let content_hash = transfer.hashes.locked().get(workload).cloned();
                moved.push(MovedWorkload { workload: workload.clone(), pause_ms, content_hash });
            }
        }
        Ok(moved)
    }

    /// Deletes the originals of the workloads that a rollback to a checkpoint leaves on the target.
    async fn clean_up_finished(&self, migration: &Migration, cx: &MoveContext) {
        for workload in migration.request.workloads.iter().take(migration.finished) {
            if let Err(error) = async { self.workloads.movable(workload)?.clean_up(cx).await }.await {
                tracing::warn!(
                    target: "kailash::host::placement::migrations",
                    migration = %migration.id,
                    %workload,
                    %error,
                    "cannot delete the original of a workload"
                );
            }
        }
    }

    /// Accepts a workload that is no longer on the source only if it may be on the target. The validation checks that.
    fn check_has_arrived(
        &self,
        workload: &Workload,
        migration: &Migration,
        step: MigrationStep,
    ) -> Result<()> {
        match workload {
            Workload::Node { .. } => self.planner.check_node_is_on(workload, &migration.request.target),
            // A run may end at any time.
            Workload::Run(_) => Ok(()),
            // An earlier attempt has cut it over.
            _ if step == MigrationStep::CutOver => Ok(()),
            _ => Err(conflict(
                "migration.source",
                format!("`{workload}` is no longer on `{}`", self.cluster.host),
            )),
        }
    }
}

/// Takes one workload through all phases. A repeated rollback starts it again, so nothing is stored in between.
async fn move_at_once(movable: &dyn Movable, cx: &MoveContext) -> Result<()> {
    movable.copy(cx).await?;
    movable.synchronize(cx).await?;
    movable.cut_over(cx).await?;
    movable.validate(cx).await?;
    movable.clean_up(cx).await
}
