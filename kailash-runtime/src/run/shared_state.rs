//! The state of a run that its node bodies access through their context.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use kailash_core::{
    Error, MemoryBudget, RunId, Text, UnitId,
    event::EventKind,
    exec::{Clock, Priority, Timestamp},
    node::{RunScope, UnitKey},
};
use tokio::{runtime::Handle, sync::Notify};
use tracing::Span;

use super::{
    WarningLog,
    events::EventHub,
    spans::{RunSpans, current_span, in_span},
};
use crate::{
    journal::{NodeNotes, PendingNotes, PriorRun, UnitPath},
    plan::{Plan, UnitPlan},
    schedule::FrameLineage,
};

/// The part of a run's state that its bodies share.
pub(crate) struct SharedRunState {
    pub(crate) run: RunId,
    /// The state from the earlier execution, if the run was resumed.
    pub(crate) prior: Option<PriorRun>,
    /// The time that the run is for: by default its first start, with or without a journal.
    pub(crate) logical_time: Timestamp,
    /// The start and end times in the journal. Unset without a journal.
    pub(crate) started_at: Option<Timestamp>,
    pub(crate) ended_at: OnceLock<Timestamp>,
    /// Stores the end of the run in place of the journal, if set.
    pub(crate) end_recorder: OnceLock<Arc<dyn crate::EndRecorder>>,
    pub(crate) priority: Priority,
    pub(crate) max_value_bytes: u64,
    /// Created at its first use, because most runs reserve nothing.
    pub(crate) memory: OnceLock<MemoryBudget>,
    pub(crate) plan: Arc<Plan>,
    pub(crate) lineage: Arc<FrameLineage>,
    /// Whether the run has sagas, which compensate before it ends.
    pub(crate) compensates: bool,
    /// Whether the run has stopped, so that no unit may start or continue.
    pub(crate) cancelled: AtomicBool,
    /// Whether only its sagas may continue.
    pub(crate) interrupted: AtomicBool,
    /// Whether the run is to be suspended, so that no further unit may start.
    pub(crate) suspend_requested: AtomicBool,
    /// Notified when the run is cancelled.
    pub(crate) cancel: Notify,
    pub(crate) clock: Arc<dyn Clock>,
    /// `None` if the run has no hooks and no listener.
    pub(crate) events: Option<EventHub>,
    /// Unset if the run is not traced.
    pub(crate) spans: OnceLock<RunSpans>,
    pub(crate) warnings: WarningLog,
    pub(crate) notes: PendingNotes,
    pub(crate) tokio: Handle,
}

impl SharedRunState {
    /// Cancels the run. Its sagas compensate first.
    pub(crate) fn cancel(&self) {
        if !self.compensates {
            return self.terminate();
        }
        self.interrupted.store(true, Ordering::Release);
        self.cancel.notify_one();
    }

    /// Stops the run at once.
    pub(crate) fn terminate(&self) {
        self.cancelled.store(true, Ordering::Release);
        self.cancel.notify_one();
    }

    /// Returns whether only the sagas of the run may continue.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Acquire)
    }

    /// Returns whether the run has stopped, or only compensates.
    pub(crate) fn is_ending(&self) -> bool {
        self.is_cancelled() || self.is_interrupted()
    }

    /// Drops all further events except the final one. Returns the number that follows the final event.
    pub(crate) fn seal_events(&self) -> u64 {
        match &self.events {
            Some(events) => events.seal(),
            None => self.prior.map_or(0, |prior| prior.next_event),
        }
    }

    /// Emits an event for one unit.
    pub(crate) fn emit_unit(&self, unit: UnitKey, attempt: Option<u32>, kind: EventKind) {
        if let Some(events) = &self.events {
            events.emit(Some(self.unit_name(unit)), attempt, kind);
        }
    }

    /// Returns the span of the run, which is disabled if the run is not traced.
    pub(crate) fn run_span(&self) -> Span {
        self.spans.get().map_or_else(Span::none, RunSpans::root)
    }

    /// Returns the span of the running attempt at a node, which is disabled if the node is not traced.
    pub(crate) fn node_span(&self, unit: UnitKey) -> Span {
        self.spans.get().and_then(|spans| spans.node(&self.unit_name(unit))).unwrap_or_else(Span::none)
    }

    /// Returns the name of a unit in events.
    fn unit_name(&self, unit: UnitKey) -> Text {
        // In the root frame, the node id alone names the unit.
        match unit.frame {
            0 => self.plan.scopes[0].unit_name(unit.node).clone(),
            _ => self.unit_id(unit).to_string().into(),
        }
    }

    /// Emits an event for every node of a unit.
    pub(crate) fn emit_members(&self, unit: UnitKey, attempt: Option<u32>, kind: &EventKind) {
        if self.events.is_some() {
            for member in self.members(unit) {
                self.emit_unit(member, attempt, kind.clone());
            }
        }
    }

    /// Returns the id of the node that names a unit.
    pub(crate) fn node_of(&self, unit: UnitKey) -> Option<Text> {
        let scope = self.lineage.scope(unit.frame)?;
        Some(self.plan.scopes[scope as usize].unit_name(unit.node).clone())
    }

    /// Returns the plan of a unit.
    pub(crate) fn planned(&self, unit: UnitKey) -> Option<&UnitPlan> {
        let scope = self.lineage.scope(unit.frame)?;
        self.plan.scopes[scope as usize].units.get(unit.node as usize)
    }

    /// Returns a separate key for each node of a unit.
    pub(crate) fn members(&self, unit: UnitKey) -> Vec<UnitKey> {
        let scope = self.lineage.scope(unit.frame).map(|scope| &self.plan.scopes[scope as usize]);
        match scope.and_then(|scope| Some((scope, scope.units.get(unit.node as usize)?))) {
            Some((scope, planned)) if planned.members.len() > 1 => {
                let members = planned.members.clone();
                members.map(|member| UnitKey { node: scope.member_number(member), ..unit }).collect()
            }
            _ => vec![unit],
        }
    }
}

impl SharedRunState {
    /// Changes the notes that the journal gets with the result of `unit`, if the run has a journal.
    pub(crate) fn note(&self, unit: UnitKey, change: impl FnOnce(&mut NodeNotes)) {
        if self.started_at.is_some() {
            self.notes.update(unit, change);
        }
    }

    /// Returns the path of a unit.
    pub(crate) fn unit_path(&self, unit: UnitKey) -> UnitPath {
        self.unit_id(unit).path
    }
}

impl RunScope for SharedRunState {
    fn unit_id(&self, unit: UnitKey) -> UnitId {
        self.lineage.unit_id(self.run, &self.plan, unit)
    }

    fn is_cancelled(&self) -> bool {
        self.cancelled.load(Ordering::Acquire)
    }

    fn is_unit_cancelled(&self, unit: UnitKey) -> bool {
        let is_in_saga = || {
            self.lineage.scope(unit.frame).is_some_and(|scope| self.plan.scopes[scope as usize].is_in_saga)
        };
        self.is_cancelled() || self.is_interrupted() && !is_in_saga()
    }

    fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    fn logical_time(&self) -> Timestamp {
        self.logical_time
    }

    fn priority(&self) -> Priority {
        self.priority
    }

    fn max_value_bytes(&self) -> u64 {
        self.max_value_bytes
    }

    fn memory_budget(&self) -> MemoryBudget {
        self.memory.get_or_init(|| MemoryBudget::for_run(self.max_value_bytes)).clone()
    }

    fn is_unread(&self, unit: UnitKey, output: &str) -> bool {
        if self.prior.is_some_and(|prior| prior.began_before_0_3) {
            return false;
        }
        self.lineage
            .scope(unit.frame)
            .is_some_and(|scope| !self.plan.scopes[scope as usize].reads(unit.node, output))
    }

    fn emit(&self, unit: UnitKey, attempt: u32, kind: EventKind) {
        self.emit_unit(unit, Some(attempt), kind);
    }

    fn warn(&self, unit: UnitKey, code: &str, count: u64, example: Box<dyn FnOnce() -> Error + '_>) {
        self.warnings.add(&self.unit_id(unit), self.clock.monotonic(), code, count, example);
    }

    fn print(&self, unit: UnitKey, text: &str) {
        self.note(unit, |notes| notes.add_printed(text));
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        self.spawn_blocking_then(Box::new(move || {
            job();
            Box::new(|| ())
        }));
    }

    fn spawn_blocking_then(&self, job: Box<dyn FnOnce() -> Box<dyn FnOnce()> + Send>) {
        let span = current_span();
        drop(self.tokio.spawn_blocking(move || in_span(span, job)()));
    }
}
