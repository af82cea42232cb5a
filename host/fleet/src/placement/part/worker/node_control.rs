//! Starts, stops and hands over the nodes of a part that this host leads.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Result, locks::MutexExt};
use kailash_edge::orchestration::{Assignment, MigrationPhase, MigrationStrategy, PartId, Succession};
use tokio::time::Instant;

use super::{
    super::{
        super::protocol::PartActivity,
        DrainPhase,
        handle::interrupted,
        leadership::NodesState,
        nodes::{NodesExit, STOP_TIMEOUT_CODE, StopRequest},
        standby_link::StandbyLink,
    },
    PartWorker, Situation,
};

/// How long nodes may take to stop before their work in flight is cancelled.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

const GRACEFUL_STOP: StopRequest = StopRequest { limit: STOP_TIMEOUT, forces: false };

/// A stop that outlasts a succession, which is thus withdrawn instead.
const PATIENT_STOP: StopRequest = StopRequest { limit: Succession::MAX_DURATION, forces: false };

/// The interval at which a part checks whether its producers on a host that stops have exited.
const PRODUCER_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long nodes must run without failing before their version counts as running, and a rollout continues.
const HEALTHY_AFTER: Duration = Duration::from_millis(300);

/// The interval at which a part then checks whether its nodes are ready, such as a source that logs in.
const START_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl PartWorker {
    /// Brings the nodes into the state that the situation asks for. Returns the assignment to write, if any. It may end
    /// the epoch.
    pub(super) fn control_nodes(&mut self, situation: &Situation<'_>) -> Option<Assignment> {
        let assignment = situation.assignment;
        let definition = self.definition.clone()?;
        if self.hand_over.is_some() {
            return self.continue_hand_over(situation);
        }
        let is_held = self.is_held(situation);
        let lead = self.lead.as_mut()?;
        let is_outdated = lead.version.is_some_and(|version| version < definition.version);
        let mut running = None;
        match lead.nodes {
            NodesState::NotStarted if is_held => {
                lead.stop_nodes(GRACEFUL_STOP);
                self.set_activity(&PartActivity::Stopped);
            }
            NodesState::NotStarted if lead.lagging(self.machine.awaited()).is_some() => {}
            NodesState::NotStarted => {
                lead.start_nodes(&definition);
                self.backoff.record_start();
                self.decide_again_at(Instant::now() + HEALTHY_AFTER);
            }
            NodesState::Running { since, .. } => {
                running = lead.version;
                // A cancellation would lose items, and the change would complete without them.
                let must_finish =
                    definition.part.has_inputs_in_memory() && situation.view.heir_of(&self.part.id).is_some();
                if is_held || is_outdated {
                    lead.stop_nodes(if must_finish { PATIENT_STOP } else { GRACEFUL_STOP });
                }
                if since.elapsed() < HEALTHY_AFTER {
                    running = None;
                    self.decide_again_at(since + HEALTHY_AFTER);
                } else if assignment.running != running
                    && !self.part.control().is_some_and(|flow| flow.has_started())
                {
                    running = None;
                    self.decide_again_at(Instant::now() + START_POLL_INTERVAL);
                }
            }
            NodesState::Ended if !is_outdated || is_held => running = lead.version,
            _ if is_held => {}
            NodesState::Failed { retry_at, .. } if !is_outdated && Instant::now() < retry_at => {
                self.decide_again_at(retry_at);
            }
            // Without a lease no new epoch would follow, and the links would not be served either.
            _ if self.parts.lease.borrow().is_none_or(|lease| lease.valid_token().is_none()) => {}
            NodesState::Stopped | NodesState::Ended | NodesState::Failed { .. } => {
                self.resign();
                return None;
            }
        }

        let mut next = assignment.clone();
        next.running = running;
        if is_held && let Some(heir) = self.heir_to_seal_for(situation) {
            next.sealed_for = Some(heir);
        }
        (next != *assignment).then_some(next)
    }

    /// Returns whether the nodes must not run.
    fn is_held(&mut self, Situation { view, flow, assignment, .. }: &Situation<'_>) -> bool {
        let migration = assignment
            .target
            .as_ref()
            .filter(|to| !to.is_paused)
            .and_then(|to| view.migrations.get(&to.migration));
        let is_bulk_move = migration.is_some_and(|migration| {
            let migration = &migration.value;
            migration.request.strategy == MigrationStrategy::Bulk
                && migration.is_active()
                && migration.phase != MigrationPhase::Rollback
        });
        let heir = view.heir_of(&self.part.id);
        let is_sealed = heir.is_some() && assignment.sealed_for == heir;
        if is_bulk_move || assignment.suspended.is_some() || is_sealed || view.is_waiting_heir(&self.part.id)
        {
            return true;
        }
        let is_running_here =
            matches!(self.lead.as_ref().map(|lead| &lead.nodes), Some(NodesState::Running { .. }));
        let producers = self.definition.iter().flat_map(|definition| &definition.producers);
        let producers: Vec<_> =
            producers.map(|part| PartId { part: part.clone(), ..self.part.id.clone() }).collect();
        // Producers stop first, so that their reliable links are emptied.
        if *self.parts.phase.borrow() >= DrainPhase::Stopping {
            let runs_here = |id: &PartId| {
                self.parts
                    .get(id)
                    .is_some_and(|part| part.snapshot.borrow().activity == PartActivity::Running)
            };
            let waits = is_running_here && producers.iter().any(runs_here);
            if waits {
                self.decide_again_at(Instant::now() + PRODUCER_POLL_INTERVAL);
            }
            return !waits;
        }
        if !flow.value.is_stopped {
            self.stop_wanted_since = None;
            return heir.is_some_and(|heir| self.is_drained_for(heir, view, &producers));
        }
        let is_running = |id: &PartId| {
            view.parts.get(id).is_some_and(|part| {
                part.value.running.is_some() && view.leases.contains_key(&part.value.owner)
            })
        };
        let waits = is_running_here && producers.iter().any(is_running);
        let deadline = *self.stop_wanted_since.get_or_insert_with(Instant::now) + STOP_TIMEOUT;
        if waits && Instant::now() < deadline {
            self.decide_again_at(deadline);
            return false;
        }
        true
    }

    /// Accepts a request for a hand-over, and answers it once the part has another owner or epoch.
    pub(super) fn answer_hand_over(&mut self, assignment: &Assignment) {
        self.hand_over = self.part.request.locked().take().or(self.hand_over.take());
        let Some(request) = &self.hand_over else { return };
        let is_withdrawn = request.migration.is_some()
            && assignment.target.as_ref().map(|target| &target.migration) != request.migration.as_ref();
        let result = match &self.lead {
            lead if assignment.owner == request.to => {
                Ok(lead.as_ref().and_then(|lead| lead.stop_requested).unwrap_or_else(Instant::now))
            }
            Some(_) if !is_withdrawn => return,
            Some(_) => Err(interrupted(&self.part.id, "the assignment has changed")),
            None => Err(interrupted(&self.part.id, "this host no longer runs it")),
        };
        self.finish_hand_over(result);
    }

    fn finish_hand_over(&mut self, result: Result<Instant>) {
        // The caller may have stopped waiting.
        drop(self.hand_over.take().map(|request| request.reply.send(result)));
    }

    /// Stops the nodes, waits until the heir has every record, and then returns the assignment that makes it the owner.
    fn continue_hand_over(
        &mut self,
        Situation { view, assignment, .. }: &Situation<'_>,
    ) -> Option<Assignment> {
        let request = self.hand_over.as_ref()?;
        let lead = self.lead.as_mut()?;
        lead.stop_nodes(request.stop);
        let deadline = request.made_at + 2 * request.stop.limit;
        let link = lead.link(&request.to);
        let error = match (&lead.nodes, link, view.leases.get(&request.to)) {
            // The write may succeed, after which the heir refuses this host.
            _ if self.write.is_some() => return None,
            (NodesState::Running { .. }, ..) if request.stop.forces || Instant::now() < deadline => {
                self.timer = self.timer.into_iter().chain([deadline]).filter(|at| *at > Instant::now()).min();
                return None;
            }
            (NodesState::Running { .. }, ..) => {
                interrupted(&self.part.id, "a consumer does not take the items of its reliable link")
            }
            (NodesState::Failed { error, .. }, ..)
                if error.code() == STOP_TIMEOUT_CODE && !request.stop.forces =>
            {
                error.clone()
            }
            (_, Some(link), Some(lease)) => match link.error() {
                Some(error) => error,
                None => {
                    link.standby.catch_up().now_or_never()?;
                    let mut next = assignment.next_epoch(&request.to, Some(*lease), request.own_copy());
                    let migration = request.migration.as_ref().and_then(|id| view.migrations.get(id));
                    if migration.is_some_and(|migration| migration.value.cause.is_none()) {
                        next.preferred = Some(request.to.clone());
                    }
                    return Some(next);
                }
            },
            _ => interrupted(&self.part.id, &format!("`{}` is gone", request.to)),
        };
        self.finish_hand_over(Err(error));
        self.part.wake();
        None
    }

    /// Returns a standby whose catching up would change the next decision.
    pub(super) fn standby_to_watch(&self) -> Option<Arc<StandbyLink>> {
        let lead = self.lead.as_ref()?;
        let is_halted = !matches!(lead.nodes, NodesState::Running { .. });
        let heir = self.hand_over.as_ref().filter(|_| is_halted).and_then(|request| lead.link(&request.to));
        let heir = heir.filter(|link| link.standby.catch_up().now_or_never().is_none());
        heir.or_else(|| lead.lagging(self.machine.awaited())).cloned()
    }

    pub(super) fn record_exit(&mut self, exit: Result<NodesExit>) {
        let Some(lead) = &mut self.lead else { return };
        let mut results = kailash_core::Map::new();
        let mut restarts = 0;
        let (state, activity, event) = match exit {
            Ok(NodesExit::Stopped) => (NodesState::Stopped, PartActivity::Stopped, "stopped".to_owned()),
            Ok(NodesExit::Ended(outputs)) => {
                results = outputs;
                (NodesState::Ended, PartActivity::Ended, "ended".to_owned())
            }
            Err(error) => {
                restarts = 1;
                let activity = PartActivity::Failed((&error).into());
                let event = format!("failed: {error}");
                let retry_at = Instant::now() + self.backoff.next_delay(error.clone());
                (NodesState::Failed { error, retry_at }, activity, event)
            }
        };
        lead.nodes = state;
        self.part.log(event);
        self.part.snapshot.send_modify(|snapshot| {
            snapshot.activity = activity;
            snapshot.results = results;
            snapshot.restarts += restarts;
        });
    }
}
