//! The state machine of a migration.
//!
//! ```text
//! planning ─> pre_sync ─> sync ─> cutover ─> validation ─> cleanup ─> completed
//!                ^──────── staged: the next workload ────────┘            │
//! any phase ─ error or request ─> rollback: the source aborts, the target moves back ─> failed
//! ```
//! Each step can be repeated, so a host that restarts continues from the stored phase.

use kailash_core::{Error, ErrorKind, Result, Retry, Text, exec::Timestamp};

use super::{
    ClusterView, Migration, MigrationCheckpoint, MigrationCommand, MigrationControl, MigrationPhase,
    MigrationRequest, MigrationStrategy, MoveTarget, MovedWorkload, Workload,
};

/// The number of checkpoints that a migration keeps, besides the first one.
const MAX_CHECKPOINTS: usize = 64;

/// What a host does next for a migration. After a step it stores [`Migration::advanced`], or else
/// [`Migration::failed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationStep {
    /// Check that the plan is still possible.
    Begin,
    /// Copy the stored state of the [batch](Migration::batch).
    Copy,
    /// Let the target catch up, and compare the content hashes.
    Synchronize,
    /// Move the batch to the target.
    CutOver,
    /// Check that the batch works on the target.
    Validate,
    /// Delete what the source no longer needs.
    CleanUp,
    /// Interrupt the transfers and let the workloads run. The phase does not advance.
    Hold,
    /// On the source: give up the transfers, and make sure that no cut-over can still take effect.
    Abort,
    /// On the target: move the workloads of the batch that have arrived back to the source.
    MoveBack,
}

impl Migration {
    /// Creates the plan of a migration. `request` has a source, a target and single workloads.
    #[must_use]
    pub fn planned(id: Text, request: MigrationRequest, now: Timestamp) -> Self {
        Self {
            id,
            request,
            cause: None,
            size_estimate: 0,
            estimated_duration_s: 0.0,
            created_at: now,
            started_at: None,
            ended_at: None,
            phase: MigrationPhase::Planning,
            control: MigrationControl::Plan,
            finished: 0,
            moved: Vec::new(),
            transferred_bytes: 0,
            wire_bytes: 0,
            checkpoints: Vec::new(),
            has_source_aborted: false,
            is_rolled_back: false,
            failure: None,
        }
    }

    /// Returns whether the migration has completed or failed.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        matches!(self.phase, MigrationPhase::Completed | MigrationPhase::Failed)
    }

    /// Returns whether the migration was started and has not ended.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.control != MigrationControl::Plan && !self.has_ended()
    }

    /// Returns the workloads that the current phase works on.
    #[must_use]
    pub fn batch(&self) -> &[Workload] {
        let remaining = self.request.workloads.get(self.finished..).unwrap_or_default();
        match (self.phase, self.request.strategy) {
            (MigrationPhase::Cleanup, _) => &self.request.workloads,
            (MigrationPhase::Rollback, _) => remaining,
            (_, MigrationStrategy::Staged) => &remaining[..remaining.len().min(1)],
            _ => remaining,
        }
    }

    /// Returns the host that receives the workloads in the current phase, and how they are sent.
    #[must_use]
    pub fn move_target(&self) -> MoveTarget {
        let request = &self.request;
        let is_rollback = self.phase == MigrationPhase::Rollback;
        let is_lazy = matches!(request.strategy, MigrationStrategy::Bulk | MigrationStrategy::Incremental);
        MoveTarget {
            host: if is_rollback { &request.source } else { &request.target }.clone(),
            migration: self.id.clone(),
            bytes_per_s: request.bytes_per_s(),
            compresses: request.compresses(),
            is_synchronous: is_rollback || !is_lazy,
            is_paused: false,
        }
    }

    /// Returns the step that `host` must work on, if any. It abandons a step as soon as this returns another.
    #[must_use]
    pub fn step(&self, host: &str, view: &ClusterView) -> Option<MigrationStep> {
        let is_held = self.control == MigrationControl::Pause
            || !view.is_migrator_active() && !self.request.is_emergency();
        Some(match self.phase {
            _ if !self.is_active() => return None,
            MigrationPhase::Rollback if self.has_source_aborted => {
                return (self.request.target == host).then_some(MigrationStep::MoveBack);
            }
            _ if self.request.source != host => return None,
            MigrationPhase::Rollback => MigrationStep::Abort,
            MigrationPhase::Planning if is_held || self.waits_for(view).is_some() => return None,
            MigrationPhase::Planning => MigrationStep::Begin,
            // A cut-over is not interrupted, because its workloads are stopped.
            MigrationPhase::Cutover => MigrationStep::CutOver,
            _ if is_held => MigrationStep::Hold,
            MigrationPhase::PreSync => MigrationStep::Copy,
            MigrationPhase::Sync => MigrationStep::Synchronize,
            MigrationPhase::Validation => MigrationStep::Validate,
            MigrationPhase::Cleanup => MigrationStep::CleanUp,
            MigrationPhase::Completed | MigrationPhase::Failed => return None,
        })
    }

    /// Returns the migration that this queued one waits for. Migrations from one host or of one flow run one at a time.
    #[must_use]
    pub fn waits_for<'v>(&self, view: &'v ClusterView) -> Option<&'v Self> {
        let rank = |migration: &Self| {
            let has_begun = migration.phase != MigrationPhase::Planning;
            (
                has_begun,
                migration.request.priority,
                std::cmp::Reverse((migration.created_at, migration.id.clone())),
            )
        };
        let shares_a_flow = |other: &Self| {
            let mut flows = other.request.workloads.iter().filter_map(Workload::flow);
            flows.any(|flow| self.request.workloads.iter().any(|own| own.flow() == Some(flow)))
        };
        let running = view.migrations.values().map(|other| &*other.value);
        running
            .filter(|other| {
                !self.request.is_emergency() && other.is_active() && other.control == MigrationControl::Run
            })
            .filter(|other| other.request.source == self.request.source || shares_a_flow(other))
            .find(|other| rank(other) > rank(self))
    }

    /// Checks that no other active migration moves one of the workloads.
    ///
    /// # Errors
    /// Kind `Conflict`, code `migration.busy`.
    pub fn check_exclusive(&self, view: &ClusterView) -> Result<()> {
        let others = view.migrations.values().map(|other| &other.value);
        for other in others.filter(|other| other.id != self.id && other.is_active()) {
            // Of two that were started at the same moment, the first to begin wins.
            let yields = self.is_active() && other.phase == MigrationPhase::Planning;
            let shared = self.request.workloads.iter().find(|own| other.request.workloads.contains(own));
            if let Some(workload) = shared.filter(|_| !yields) {
                let message = format!("migration {} already moves `{workload}`", other.id);
                return Err(conflict("migration.busy", message).with_hint("wait for it, or roll it back"));
            }
        }
        Ok(())
    }

    /// Returns the migration after its current step has succeeded. `moved` are the results of a cut-over.
    #[must_use]
    pub fn advanced(&self, moved: Vec<MovedWorkload>, now: Timestamp) -> Self {
        let mut next = self.clone();
        next.phase = match self.phase {
            MigrationPhase::Planning => {
                next.started_at = Some(now);
                MigrationPhase::PreSync
            }
            MigrationPhase::PreSync => MigrationPhase::Sync,
            MigrationPhase::Sync => MigrationPhase::Cutover,
            MigrationPhase::Cutover => {
                next.moved.extend(moved);
                MigrationPhase::Validation
            }
            MigrationPhase::Validation => {
                next.finished += self.batch().len();
                let is_last = next.finished >= self.request.workloads.len();
                if is_last { MigrationPhase::Cleanup } else { MigrationPhase::PreSync }
            }
            MigrationPhase::Cleanup => return next.ended(MigrationPhase::Completed, now),
            MigrationPhase::Rollback if self.has_source_aborted => {
                next.moved.truncate(self.finished);
                next.is_rolled_back = true;
                return next.ended(MigrationPhase::Failed, now);
            }
            MigrationPhase::Rollback => return Self { has_source_aborted: true, ..next },
            MigrationPhase::Completed | MigrationPhase::Failed => return next,
        };
        next.checkpointed(now)
    }

    /// Returns the migration after its current step has failed with `error`: it is rolled back, if that is needed and
    /// possible.
    #[must_use]
    pub fn failed(&self, error: &Error, now: Timestamp) -> Self {
        let mut next = self.clone();
        match self.phase {
            MigrationPhase::Completed | MigrationPhase::Failed => next,
            // The workloads have moved; only their old copies remain.
            MigrationPhase::Cleanup => {
                Self { failure: Some(error.into()), ..next }.ended(MigrationPhase::Completed, now)
            }
            MigrationPhase::Planning => {
                Self { failure: Some(error.into()), ..next }.ended(MigrationPhase::Failed, now)
            }
            MigrationPhase::Rollback => {
                let failure = next.failure.get_or_insert_with(|| error.into());
                failure.message =
                    format!("{}; the rollback is incomplete: {}", failure.message, error.message()).into();
                next.ended(MigrationPhase::Failed, now)
            }
            _ => Self { failure: Some(error.into()), finished: 0, ..next }.rolling_back(),
        }
    }

    /// Returns how the migration must end or turn because its source or its target is gone. The controller stores that.
    #[must_use]
    pub fn after_host_loss(&self, view: &ClusterView, now: Timestamp) -> Option<Self> {
        let source = &self.request.source;
        let target = &self.request.target;
        // A draining host still holds its lease and finishes its step.
        let is_gone = |host: &Text| !view.is_available(host) && !view.leases.contains_key(host);
        let gone = |role: &str, host: &Text| {
            Error::new(ErrorKind::Unavailable, "migration.host_gone", format!("the {role} `{host}` is gone"))
        };
        if !self.is_active() {
            return None;
        }
        if is_gone(source) {
            let has_arrived = |workload: &Workload| self.host_of(workload, view) == Some(target);
            let is_forward = self.phase != MigrationPhase::Rollback;
            if is_forward && self.request.workloads.iter().all(has_arrived) {
                return Some(self.completed_by_failover(now));
            }
            let failure = self.failure.clone().or_else(|| Some((&gone("source", source)).into()));
            return Some(Self { failure, ..self.clone() }.ended(MigrationPhase::Failed, now));
        }
        // A flow that seems removed may only be unreadable.
        let is_restored = |workload: &Workload| {
            self.host_of(workload, view).map_or(!view.has_unreadable_flows, |host| host == source)
        };
        match self.phase {
            _ if !is_gone(target) => None,
            MigrationPhase::Rollback if !self.has_source_aborted => None,
            MigrationPhase::Rollback if self.batch().iter().all(is_restored) => {
                Some(self.advanced(Vec::new(), now))
            }
            MigrationPhase::Cleanup => None,
            _ => Some(self.failed(&gone("target", target), now)),
        }
    }

    /// Returns the migration after a command of a user. Repeating a command changes nothing.
    ///
    /// # Errors
    /// Kind `Conflict`: code `migration.state` if the phase does not allow it, and `migration.busy`. Kind `Missing`, code
    /// `migration.checkpoint`.
    pub fn commanded(&self, command: &MigrationCommand, view: &ClusterView, now: Timestamp) -> Result<Self> {
        let is_rollback = self.phase == MigrationPhase::Rollback;
        let is_plan = self.control == MigrationControl::Plan;
        let refuse = |action: &str| {
            let state = if is_plan && !self.has_ended() { "not started" } else { self.phase.as_str() };
            Err(conflict(
                "migration.state",
                format!("cannot {action} migration {}: its state is `{state}`", self.id),
            ))
        };
        let with = |control| Ok(Self { control, ..self.clone() });
        match command {
            MigrationCommand::Execute if self.phase == MigrationPhase::Failed || is_rollback => {
                refuse("execute")
            }
            MigrationCommand::Execute if is_plan => {
                self.check_exclusive(view)?;
                with(MigrationControl::Run)
            }
            MigrationCommand::Execute => Ok(self.clone()),
            MigrationCommand::Pause if !self.is_active() || is_rollback => refuse("pause"),
            MigrationCommand::Pause => with(MigrationControl::Pause),
            MigrationCommand::Resume if !self.is_active() => refuse("resume"),
            MigrationCommand::Resume => with(MigrationControl::Run),
            MigrationCommand::Rollback { checkpoint } => {
                let finished = checkpoint.as_deref().map_or(Ok(0), |id| self.finished_at(id))?;
                if (is_rollback || self.is_rolled_back) && finished >= self.finished {
                    return Ok(self.clone());
                }
                let reason =
                    conflict("migration.rolled_back", "the migration was rolled back on request".into());
                let next = Self { failure: Some((&reason).into()), finished, ..self.clone() };
                if self.started_at.is_none() {
                    return Ok(Self { is_rolled_back: true, ..next }.ended(MigrationPhase::Failed, now));
                }
                if self.has_ended() {
                    self.check_exclusive(view)?;
                }
                Ok(next.rolling_back())
            }
        }
    }

    /// Returns the id by which users name `checkpoint`.
    #[must_use]
    pub fn checkpoint_id(&self, checkpoint: &MigrationCheckpoint) -> String {
        format!("{}:{}", self.id, checkpoint.number)
    }

    /// Adds a checkpoint at the current position.
    #[must_use]
    pub fn checkpointed(mut self, now: Timestamp) -> Self {
        let number = self.checkpoints.last().map_or(1, |last| last.number + 1);
        self.checkpoints.push(MigrationCheckpoint {
            number,
            phase: self.phase,
            at: now,
            finished: self.finished,
        });
        if self.checkpoints.len() > MAX_CHECKPOINTS + 1 {
            self.checkpoints.remove(1);
        }
        self
    }

    fn finished_at(&self, id: &str) -> Result<usize> {
        let checkpoint = self.checkpoints.iter().find(|checkpoint| self.checkpoint_id(checkpoint) == id);
        checkpoint.map(|checkpoint| checkpoint.finished).ok_or_else(|| {
            Error::missing("migration.checkpoint", format!("migration {} has no checkpoint `{id}`", self.id))
                .with_hint("omit the checkpoint to undo the whole migration")
        })
    }

    /// Returns the host that has `workload`, or `None` if its flow was removed. For a part only the assignment counts: a
    /// failover, or a cut-over that was interrupted, leaves no entry in `moved`.
    fn host_of<'a>(&'a self, workload: &Workload, view: &'a ClusterView) -> Option<&'a Text> {
        match workload {
            Workload::Node { flow, node } => Some(&view.parts.get(&view.part_of(flow, node)?)?.value.owner),
            _ if self.moved.iter().any(|moved| moved.workload == *workload) => Some(&self.request.target),
            _ => Some(&self.request.source),
        }
    }

    fn completed_by_failover(&self, now: Timestamp) -> Self {
        let mut next = self.clone();
        let remaining = self.request.workloads.iter().skip(self.moved.len()).cloned();
        next.moved.extend(remaining.map(|workload| MovedWorkload {
            workload,
            pause_ms: None,
            content_hash: None,
        }));
        next.finished = self.request.workloads.len();
        next.started_at.get_or_insert(now);
        next.ended(MigrationPhase::Completed, now)
    }

    fn rolling_back(self) -> Self {
        let phase = MigrationPhase::Rollback;
        let control = MigrationControl::Run;
        Self { phase, control, has_source_aborted: false, is_rolled_back: false, ended_at: None, ..self }
    }

    fn ended(self, phase: MigrationPhase, now: Timestamp) -> Self {
        Self { phase, ended_at: Some(now), ..self }
    }
}

fn conflict(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Conflict, code, message).with_retry(Retry::Never)
}
