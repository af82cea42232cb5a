//! The task that carries out the decisions about one part on this host.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Error, Result, node::BoxFuture};
use kailash_edge::{
    desired::{Revised, is_stale_write},
    orchestration::{
        Assignment, ClusterView, CopyState, FlowSpec, LocalFacts, OwnershipMachine, OwnershipStep, PartId,
        StandbyHealth, ViewChange,
    },
};
use kailash_host_base::{recovery::mark_if_copied, supervisor::RestartBackoff};
use kailash_runtime::{standby::PartCopy, task};
use tokio::time::{Instant, sleep_until};

use super::{
    super::{client::ClusterClient, conflict, protocol::PartActivity},
    DrainPhase, LocalParts, PartHandle, copy_folder,
    definition::PartDefinition,
    handle::HandOverRequest,
    leadership::Leadership,
    remove_copy,
};

mod lease_lapse;
mod node_control;
mod succession;

/// The delay before a write that has failed is tried again, unless the view changes.
const WRITE_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Registers the part with `parts`, and returns the task of its worker. That ends when the host has no more role in it.
pub(in super::super) fn run_part(
    parts: &Arc<LocalParts>,
    id: PartId,
) -> impl Future<Output = ()> + Send + use<> {
    let part = Arc::new(PartHandle::new(id.clone()));
    parts.handles.send_modify(|handles| drop(handles.insert(id, Arc::clone(&part))));
    let worker = PartWorker {
        machine: OwnershipMachine::new(parts.cluster.host.clone()),
        cluster: Arc::clone(&parts.cluster),
        parts: Arc::clone(parts),
        part,
        written: None,
        definition: None,
        copy: None,
        lead: None,
        hand_over: None,
        write: None,
        not_before: Instant::now(),
        timer: None,
        backoff: RestartBackoff::start(),
        stop_wanted_since: None,
        lapsed_since: None,
        drain: None,
    };
    worker.run()
}

struct PartWorker {
    cluster: Arc<ClusterClient>,
    parts: Arc<LocalParts>,
    part: Arc<PartHandle>,
    machine: OwnershipMachine,
    /// The last assignment that this worker has written. The view may not have it yet.
    written: Option<Revised<Assignment>>,
    definition: Option<Arc<PartDefinition>>,
    copy: Option<PartCopy>,
    lead: Option<Leadership>,
    hand_over: Option<HandOverRequest>,
    /// The write in flight. It runs beside the worker, which must resign in time even without a majority.
    write: Option<BoxFuture<'static, Result<Revised<Assignment>>>>,
    /// After a failure of this host's copy, the time of the next attempt.
    not_before: Instant,
    /// The earliest time at which the worker must decide again.
    timer: Option<Instant>,
    backoff: RestartBackoff,
    stop_wanted_since: Option<Instant>,
    /// When the worker noticed that it has no valid lease.
    lapsed_since: Option<Instant>,
    drain: Option<succession::PartDrain>,
}

/// What one decision is based on.
#[derive(Clone, Copy)]
struct Situation<'v> {
    view: &'v ClusterView,
    flow: &'v Revised<FlowSpec>,
    assignment: &'v Assignment,
    revision: u64,
}

impl PartWorker {
    async fn run(mut self) {
        let mut views = self.cluster.views.subscribe();
        let mut leases = self.parts.lease.clone();
        let mut phases = self.parts.phase.subscribe();
        let mut owns_stopped_flow = false;
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let (Some(flow), Some(stored)) = (view.flow_of(&self.part.id), view.parts.get(&self.part.id))
            else {
                if !view.is_unreadable(&self.part.id) {
                    let is_removed = owns_stopped_flow && !view.flows.contains_key(&self.part.id.flow);
                    return self.discard(is_removed).await;
                }
                // The part may still exist, so its copy stays.
                self.resign();
                drop(views.changed().await);
                continue;
            };
            let newest = self.written.clone().filter(|written| written.revision > stored.revision);
            let newest = newest.unwrap_or_else(|| stored.clone());
            let situation =
                Situation { view: &view, flow, assignment: &newest.value, revision: newest.revision };
            // A flow stops before it is removed. One that is renamed also goes away, but its heir continues its sources.
            owns_stopped_flow = flow.value.is_stopped
                && newest.value.owner == self.cluster.host
                && newest.value.sealed_for.is_none()
                && view.succession_of(&self.part.id).is_none();

            self.timer = None;
            match self.decide(&situation).await {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => self.fail_locally(error),
            }
            let part = Arc::clone(&self.part);
            let caught_up = self.standby_to_watch();
            let Self { lead, write, timer, hand_over, .. } = &mut self;
            tokio::select! {
                _ = views.changed() => {}
                _ = leases.changed() => {}
                _ = phases.changed() => {}
                () = part.wakeup.notified() => {}
                () = or_never(timer.map(sleep_until)) => {}
                () = or_never(caught_up.as_ref().map(|link| link.standby.catch_up())) => {}
                () = or_never(hand_over.as_mut().map(|request| request.reply.closed())) => self.hand_over = None,
                exit = or_never(lead.as_mut().map(Leadership::nodes_exit)) => self.record_exit(exit),
                written = or_never(write.as_mut()) => {
                    self.write = None;
                    self.written = written.ok().or(self.written.take());
                }
            }
        }
        self.discard(false).await;
    }

    /// Makes and carries out one decision. Returns whether this host still has a role in the part.
    async fn decide(&mut self, situation: &Situation<'_>) -> Result<bool> {
        let Situation { view, assignment, revision, .. } = *situation;
        self.answer_hand_over(assignment);
        if assignment.involves(&self.cluster.host) {
            if Instant::now() < self.not_before {
                self.decide_again_at(self.not_before);
                return Ok(true);
            }
            if !self.prepare(situation).await? {
                return Ok(true);
            }
        }
        loop {
            let lease = self.usable_lease(assignment);
            if let Some(lead) = &mut self.lead {
                lead.retry_target(assignment, self.machine.awaited());
            }
            let standbys = self.standby_healths(lease.is_some());
            let is_behind =
                assignment.in_sync().any(|host| standbys.get(host) == Some(&StandbyHealth::Ahead));
            if let Some(copy) = self.copy.as_ref().filter(|_| is_behind) {
                self.part.log("this host has lost checkpoints, so a standby takes over".into());
                copy.set_complete(false).await?;
            }
            // A restored copy runs only if no other one can be newer. Its consumers then check what it has.
            let is_only_copy = assignment.owner == self.cluster.host && assignment.in_sync().next().is_none();
            let is_usable = |copy: &PartCopy| copy.is_complete() && (is_only_copy || !copy.is_restored());
            let facts = LocalFacts {
                lease,
                leases: &view.leases,
                has_copy: self.copy.as_ref().is_some_and(is_usable),
                is_draining: *self.parts.phase.borrow() > DrainPhase::Serving,
                standbys: &standbys,
            };
            let wanted_write = match self.machine.decide(assignment, revision, &facts) {
                OwnershipStep::Wait => None,
                OwnershipStep::Write(mut next) => {
                    if assignment.epoch == 0 && view.is_waiting_heir(&self.part.id) {
                        next.inherited_on = Some(self.cluster.host.clone());
                    }
                    Some(next)
                }
                OwnershipStep::Lead(epoch) => {
                    let copy = self.copy.as_ref().ok_or_else(|| Error::internal("a part has no copy"))?;
                    self.lead =
                        Some(Leadership::new(&self.parts, &self.part, epoch, copy.lead(epoch).await?));
                    self.part.log(format!("{} owns it in epoch {epoch}", self.cluster.host));
                    continue;
                }
                OwnershipStep::Resign => {
                    self.lead = None;
                    let reason =
                        if assignment.owner == self.cluster.host { "stops it" } else { "has given it up" };
                    self.part.log(format!("{} {reason}", self.cluster.host));
                    continue;
                }
                OwnershipStep::Discard => return Ok(false),
                OwnershipStep::StateLost => {
                    let error =
                        conflict("flow.state_lost", "the host has lost the state, and no standby has it");
                    self.set_activity(&PartActivity::Failed(
                        (&error.with_hint("remove the flow, and deploy it again")).into(),
                    ));
                    None
                }
            };
            let mut own_write = None;
            if let Some(lead) = &mut self.lead {
                lead.update_links(assignment, revision, self.machine.awaited());
                own_write = self.control_nodes(situation);
                if self.lead.is_none() {
                    continue;
                }
            }
            // A hand-over goes first: its nodes are stopped.
            let (urgent, routine) = match own_write {
                Some(next) if next.epoch > assignment.epoch => (Some(next), None),
                own_write => (None, own_write),
            };
            if let Some(next) = urgent.or(wanted_write).or(routine) {
                self.start_write(next, revision);
            }
            return Ok(true);
        }
    }

    /// Builds the nodes and opens the copy, unless that has been done. Returns false while the part waits to inherit.
    async fn prepare(&mut self, situation: &Situation<'_>) -> Result<bool> {
        let Situation { view, flow, assignment, .. } = *situation;
        let id = self.part.id.clone();
        if self.copy.as_ref().is_some_and(PartCopy::is_broken) {
            self.copy = None;
            return Err(kailash_core::log::disk_error(
                &std::io::ErrorKind::Other.into(),
                "writing the copy of a part",
            ));
        }
        let wanted = assignment.version.min(flow.value.version);
        if self.definition.as_ref().is_none_or(|definition| definition.version < wanted) {
            let builder = Arc::clone(&self.parts.builder);
            let flow = flow.clone();
            let part = id.part.clone();
            self.definition = Some(Arc::new(
                task::blocking(move || PartDefinition::new(&builder, &flow.value, &part)).await?,
            ));
        }
        if let (None, Some(definition)) = (&self.copy, &self.definition) {
            let folder = copy_folder(&self.parts.folder, &id);
            let ledgers = definition.part.ledgers();
            let open = move || {
                mark_if_copied(&folder)?;
                PartCopy::open(&folder, id.deployment, &ledgers)
            };
            self.copy = Some(task::blocking(open).await?);
        }
        if let Some(copy) = self.copy.clone() {
            if assignment.epoch == 0 && assignment.owner == self.cluster.host {
                let must_inherit = view.is_waiting_heir(&self.part.id) && !copy.is_complete();
                if must_inherit && !self.inherit(view, &copy).await? {
                    return Ok(false);
                }
                copy.set_complete(true).await?;
            }
            self.part
                .snapshot
                .send_if_modified(|snapshot| !matches!(snapshot.copy.replace(Ok(copy)), Some(Ok(_))));
        }
        Ok(true)
    }

    /// Handles a failure of this host: it cannot build the nodes or use its copy. A standby takes over if there is one.
    fn fail_locally(&mut self, error: Error) {
        self.resign();
        self.part.log(format!("failed on {}: {error}", self.cluster.host));
        self.part.snapshot.send_modify(|snapshot| {
            snapshot.copy = Some(Err(error.clone()));
            snapshot.activity = PartActivity::Failed((&error).into());
        });
        // An invalid document would fail on every host.
        let is_disk = error.code().starts_with("log.");
        self.not_before = Instant::now() + self.backoff.next_delay(error);
        self.decide_again_at(self.not_before);
        let view = self.cluster.view();
        let Some(Revised { revision, value }) = view.parts.get(&self.part.id).filter(|_| is_disk) else {
            return;
        };
        let heir = value.in_sync().find_map(|host| Some((host, *view.leases.get(host)?)));
        if let Some((heir, lease)) = heir.filter(|_| value.owner == self.cluster.host) {
            self.start_write(value.next_epoch(heir, Some(lease), CopyState::Failed), *revision);
        }
    }

    /// Ends the epoch. If this host is still the owner, it then claims the next one.
    fn resign(&mut self) {
        self.lead = None;
        self.machine.resign();
    }

    fn decide_again_at(&mut self, time: Instant) {
        self.timer = Some(self.timer.map_or(time, |timer| timer.min(time)));
    }

    fn set_activity(&self, activity: &PartActivity) {
        self.part.snapshot.send_if_modified(|snapshot| {
            std::mem::replace(&mut snapshot.activity, activity.clone()) != *activity
        });
    }

    /// Replaces `revision` of the assignment, unless a write is in flight. The worker decides again after that.
    fn start_write(&mut self, next: Assignment, revision: u64) {
        if self.write.is_some() {
            return;
        }
        let cluster = Arc::clone(&self.cluster);
        let id = self.part.id.clone();
        let write = async move {
            let change =
                ViewChange::Part { id: id.clone(), expected: Some(revision), value: Some(next.clone()) };
            let written = change.write(&cluster.store).await;
            if let Err(error) = &written {
                if !is_stale_write(error) {
                    tracing::debug!(
                        target: "kailash::host::placement::part::worker",
                        part = %id,
                        %error,
                        "cannot update the assignment of a part"
                    );
                }
                let has_changed = |view: &ClusterView| {
                    view.parts.get(&id).is_none_or(|part| part.revision > revision).then_some(())
                };
                drop(tokio::time::timeout(WRITE_RETRY_DELAY, cluster.wait_for_view(has_changed)).await);
            }
            Ok(Revised::new(written?, next))
        };
        self.write = Some(write.boxed());
    }

    /// Deletes the copy and unregisters the part. `releases_sources` is set for the last owner of a removed flow.
    async fn discard(mut self, releases_sources: bool) {
        self.lead = None;
        self.copy = None;
        self.part.snapshot.send_modify(|snapshot| snapshot.copy = None);
        let folder = copy_folder(&self.parts.folder, &self.part.id);
        if let Some(definition) = self.definition.as_ref().filter(|_| releases_sources) {
            definition.part.release_sources(&folder).await;
        }
        if let Err(error) = task::blocking(move || remove_copy(&folder)).await {
            tracing::warn!(
                target: "kailash::host::placement::part::worker",
                part = %self.part.id,
                %error,
                "cannot delete the copy of a part"
            );
        }
        self.parts.handles.send_modify(|handles| drop(handles.remove(&self.part.id)));
        // The host may have been given a new role meanwhile.
        self.cluster.wakeup.notify_one();
    }
}

/// Awaits `future`, or waits for ever if there is none.
async fn or_never<F: Future>(future: Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}
