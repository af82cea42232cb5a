//! Migrates a part: the target becomes a standby, and is then promoted while the owner is alive.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{Error, Result, Text};
use kailash_edge::orchestration::{
    Assignment, ClusterView, CopyState, MigrationStrategy, MoveTarget, PartId, ViewChange,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    super::{
        client::ClusterClient,
        conflict,
        movable::{Movable, MoveContext},
        peers::receive_reply,
        protocol::{PartActivity, StreamRequest},
    },
    LocalParts, PartHandle, PartSnapshot,
    handle::interrupted,
    standby_link::StandbyLink,
};

/// How long a part may take to start, here or on the target.
const START_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the nodes must run on the target without failing. A node that cannot be opened there fails at once.
const VALIDATION_TIME: Duration = Duration::from_millis(20);

/// After this many rounds an incremental migration cuts over, even if the link is too slow for the backlog to shrink.
const MAX_ROUNDS: u32 = 30;

/// A part as a workload.
pub(in super::super) struct PartMover {
    cluster: Arc<ClusterClient>,
    parts: Arc<LocalParts>,
    id: PartId,
}

impl PartMover {
    pub(in super::super) fn new(parts: &Arc<LocalParts>, id: PartId) -> Self {
        Self { cluster: Arc::clone(&parts.cluster), parts: Arc::clone(parts), id }
    }

    fn handle(&self) -> Result<Arc<PartHandle>> {
        self.parts.get(&self.id).ok_or_else(|| interrupted(&self.id, "this host no longer has it"))
    }

    fn assignment<'v>(&self, view: &'v ClusterView) -> Result<(u64, &'v Assignment)> {
        let part = view.parts.get(&self.id).ok_or_else(|| interrupted(&self.id, "its flow was removed"))?;
        Ok((part.revision, &part.value))
    }

    /// Names `target` in the assignment, or removes the migration's target if it is `None`. Returns the revision.
    async fn set_target(&self, migration: &Text, target: Option<&MoveTarget>) -> Result<u64> {
        let (known, written) = self
            .cluster
            .update(|view| {
                let (revision, assignment) = self.assignment(view)?;
                let current = assignment.target.as_ref();
                let other = current.filter(|current| {
                    current.migration != *migration
                        && view
                            .migrations
                            .get(&current.migration)
                            .is_some_and(|other| other.value.is_active())
                });
                let next = match (target, other) {
                    (None, _) => {
                        current.filter(|to| to.migration == *migration).map(|_| assignment.without_target())
                    }
                    _ if assignment.owner != self.cluster.host => {
                        return Err(interrupted(
                            &self.id,
                            &format!("`{}` has taken it over", assignment.owner),
                        ));
                    }
                    (Some(_), Some(other)) => {
                        return Err(conflict(
                            "migration.busy",
                            format!("migration {} already moves `{}`", other.migration, self.id),
                        ));
                    }
                    (Some(target), None) => {
                        let is_set =
                            current == Some(target) && assignment.standbys.contains_key(&target.host);
                        (!is_set).then(|| assignment.with_target(target.clone()))
                    }
                };
                let change = |next| ViewChange::Part {
                    id: self.id.clone(),
                    expected: Some(revision),
                    value: Some(next),
                };
                Ok((revision, next.map(change)))
            })
            .await?;
        Ok(written.unwrap_or(known))
    }

    /// Makes the receiver a standby, and runs `work` on its link. Starts again if the part begins a new epoch here.
    async fn with_link<T, F>(&self, cx: &MoveContext, work: impl Fn(Arc<StandbyLink>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        loop {
            let revision = self.set_target(&cx.to.migration, Some(&cx.to)).await?;
            let link_of = |snapshot: &PartSnapshot| snapshot.standbys.get(&cx.to.host).cloned();
            let is_open = |snapshot: &PartSnapshot| match &snapshot.copy {
                Some(Err(error)) => Some(Err(error.clone())),
                _ => link_of(snapshot).filter(|_| snapshot.revision >= revision).map(Ok),
            };
            let link = tokio::select! {
                link = self.parts.wait_for(&self.id, START_TIMEOUT, is_open) => link?,
                error = self.taken_over() => return Err(error),
            };
            let handle = self.handle()?;
            let is_closed = |snapshot: &PartSnapshot| {
                link_of(snapshot).is_none_or(|now| !Arc::ptr_eq(&now, &link)).then_some(())
            };
            tokio::select! {
                biased;
                () = handle.wait_for(is_closed) => {}
                error = link.failed() => return Err(error),
                result = work(Arc::clone(&link)) => match result {
                    // The link reconnects, or fails with the cause.
                    Err(error) if error.code() == "link.broken" => sleep(Duration::from_millis(20)).await,
                    result => return result,
                },
            }
        }
    }

    async fn taken_over(&self) -> Error {
        let reason = |view: &ClusterView| match self.assignment(view) {
            Ok((_, assignment)) if assignment.owner == self.cluster.host => None,
            Ok((_, assignment)) => {
                Some(interrupted(&self.id, &format!("`{}` has taken it over", assignment.owner)))
            }
            Err(error) => Some(error),
        };
        self.cluster.wait_for_view(reason).await
    }

    /// Refuses a node whose state would not move with it.
    async fn check_state_is_saved(&self) -> Result<()> {
        let handle = self.handle()?;
        let deadline = Instant::now() + Duration::from_secs(1);
        loop {
            let control = handle.snapshot.borrow().control.clone();
            let Some(node) = control.and_then(|control| control.node_with_unsaved_state()) else {
                return Ok(());
            };
            // A node that has just started has not reported that yet.
            if Instant::now() > deadline {
                let message = format!(
                    "node `{node}` of `{}` has state that it does not save, which a move would lose",
                    self.id.flow
                );
                return Err(conflict("migration.unsaved_state", message)
                    .with_hint("give it durable links, or accept the loss with the strategy `emergency`"));
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until the part runs on `host` in an epoch after `epoch`.
    async fn started_on(&self, host: &str, epoch: u64) -> Result<()> {
        let request = StreamRequest::Started { part: self.id.clone(), epoch };
        self.cluster.peers.call(host, &request, START_TIMEOUT).await
    }
}

#[async_trait]
impl Movable for PartMover {
    async fn size(&self) -> Result<Option<u64>> {
        let is_here = self.assignment(&self.cluster.view())?.1.owner == self.cluster.host;
        Ok(is_here.then(|| self.handle().map_or(0, |handle| handle.bytes())))
    }

    async fn copy(&self, cx: &MoveContext) -> Result<()> {
        if !cx.request.is_emergency() {
            self.check_state_is_saved().await?;
        }
        self.with_link(cx, async |link| {
            if cx.request.strategy == MigrationStrategy::Bulk && !cx.to.is_synchronous {
                self.handle()?.halted().await;
            }
            link.standby.catch_up().await;
            Ok(())
        })
        .await
    }

    async fn synchronize(&self, cx: &MoveContext) -> Result<Option<Text>> {
        self.with_link(cx, async |link| {
            let hash = link.standby.prepare(!cx.request.is_emergency()).await?;
            if cx.to.is_synchronous {
                let is_in_sync = |view: &ClusterView| {
                    (view.parts.get(&self.id)?.value.standbys.get(&cx.to.host) == Some(&CopyState::InSync))
                        .then_some(())
                };
                self.cluster.wait_for_view(is_in_sync).await;
            }
            for _ in 0..MAX_ROUNDS {
                if link.standby.backlog() <= cx.request.transfer.sync_batch_size {
                    break;
                }
                link.standby.catch_up().await;
            }
            Ok(hash.map(Text::from))
        })
        .await
    }

    async fn cut_over(&self, cx: &MoveContext) -> Result<Option<Duration>> {
        let epoch = self.assignment(&self.cluster.view())?.1.epoch;
        // Sent beforehand, so that the reply marks the end of the pause.
        let mut started =
            cx.peers.send(&cx.to.host, &StreamRequest::Started { part: self.id.clone(), epoch }).await?;
        // The target reads now what it would otherwise read during the pause.
        self.with_link(cx, async |link| link.standby.prepare(false).await).await?;
        let handle = self.handle()?;
        let migration = Some(cx.to.migration.clone());
        let was_idle =
            matches!(handle.snapshot.borrow().activity, PartActivity::Ended | PartActivity::Failed(_));
        let stopped = handle.hand_over(cx.to.host.clone(), migration, cx.request.is_emergency()).await?;
        // The part has moved. If it does not start, the validation says why.
        let has_started =
            matches!(timeout(START_TIMEOUT, receive_reply::<()>(&mut started)).await, Ok(Ok(())));
        let pause = stopped.elapsed();
        let has_left = |view: &ClusterView| {
            view.parts.get(&self.id).is_none_or(|part| part.value.epoch > epoch).then_some(())
        };
        self.cluster.wait_for_view(has_left).await;
        let is_stopped = self.cluster.view().flow_of(&self.id).is_none_or(|flow| flow.value.is_stopped);
        Ok((has_started && !was_idle && !is_stopped).then_some(pause))
    }

    async fn validate(&self, cx: &MoveContext) -> Result<()> {
        let epoch = {
            let view = self.cluster.view();
            let (_, assignment) = self.assignment(&view)?;
            if assignment.owner != cx.to.host {
                return Err(interrupted(&self.id, &format!("`{}` has taken it over", assignment.owner)));
            }
            assignment.epoch - 1
        };
        self.started_on(&cx.to.host, epoch).await?;
        sleep(VALIDATION_TIME).await;
        self.started_on(&cx.to.host, epoch).await
    }

    async fn hold(&self, cx: &MoveContext) -> Result<()> {
        let mut paused = cx.to.clone();
        paused.is_paused = true;
        let is_moving = self.assignment(&self.cluster.view())?.1.target.as_ref() == Some(&cx.to);
        if is_moving {
            self.set_target(&cx.to.migration, Some(&paused)).await?;
        }
        Ok(())
    }

    async fn abort(&self, cx: &MoveContext) -> Result<()> {
        // A hand-over replaces a revision that names the target, so none can succeed after this.
        if self.cluster.fresh_view().await?.parts.contains_key(&self.id) {
            self.set_target(&cx.to.migration, None).await?;
        }
        Ok(())
    }
}
