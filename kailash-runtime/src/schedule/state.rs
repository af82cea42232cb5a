//! The scheduler's state and its main operations: take the next ready unit, complete a unit, fail a unit.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use kailash_core::{
    Error, Value,
    exec::{FailurePolicy, Timestamp},
    node::{Inputs, Outputs, UnitKey},
};
use serde::{Deserialize, Serialize};

use super::{
    cycle_limits::TimedCycles,
    frame::{Frame, FrameLineage, MemberStatus},
    gather::gather,
    interruption::{Interruption, Sagas, leaves_effects},
    scopes::{FailureHandler, ForEachState},
    value_limit::{FRAME_BYTES, ValueMeter},
};
use crate::plan::{BoundParams, Plan, UnitPlan, UnitWork};

/// The code of a unit that a retry must not run again. Its failure ends the run, whatever handles other failures.
pub(crate) const RETRY_CHANGED: &str = "retry.changed";

/// A unit that can run now.
pub(crate) struct ReadyUnit {
    pub(crate) unit: UnitKey,
    /// The scope of the unit's frame.
    pub(crate) scope: u32,
    pub(crate) inputs: Inputs,
    /// The attempt that is resumed, if it was suspended.
    pub(crate) suspended: Option<Box<SuspendedAttempt>>,
}

/// An attempt at a unit that waits for a time or a signal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SuspendedAttempt {
    /// The attempt number, from 1.
    pub(crate) attempt: u32,
    /// The time at which the node times out.
    pub(crate) deadline: Option<Timestamp>,
}

/// A failed unit, or the failed node of a pipeline.
#[derive(Clone, Debug)]
pub(crate) struct UnitFailure {
    pub(crate) unit: UnitKey,
    pub(crate) error: Error,
}

/// A scheduler decision that listeners are notified of.
#[derive(Clone, Debug)]
pub(crate) enum SchedulerEvent {
    /// A nested workflow or a foreach started.
    Opened(UnitKey),
    /// A nested workflow or a foreach completed.
    Closed(UnitKey),
    /// A nested workflow or a foreach failed because an inner unit failed.
    FailedWithin(UnitKey),
    /// A unit failed. `member` is the failed node if the unit has several.
    Failed {
        unit: UnitKey,
        member: UnitKey,
        error: Error,
    },
    Skipped(UnitKey),
    Iterated {
        unit: UnitKey,
        iteration: u32,
        converged: bool,
    },
}

/// The error for a body that returned more outputs than its node declares.
pub(crate) fn too_many_outputs_error(returned: usize, declared: usize) -> Error {
    Error::internal(format!("the body returned {returned} outputs, but {declared} are declared"))
}

/// The scheduling state of one run.
pub(crate) struct Schedule {
    pub(super) plan: Arc<Plan>,
    pub(super) bound: BoundParams,
    pub(super) lineage: Arc<FrameLineage>,
    /// Boxed, because a long cycle leaves an empty entry for each iteration.
    pub(super) frames: Vec<Option<Box<Frame>>>,
    ready: VecDeque<UnitKey>,
    pub(super) each: HashMap<UnitKey, ForEachState>,
    pub(super) timed: TimedCycles,
    pub(super) meter: ValueMeter,
    /// The result of `now()` in the conditions of cycles.
    pub(crate) logical_time: Option<Timestamp>,
    policy: FailurePolicy,
    failures: Vec<UnitFailure>,
    stopped: bool,
    /// `None` if the run has no saga to compensate when it is interrupted.
    pub(super) sagas: Option<Box<Sagas>>,
    /// Collected only if the run has listeners.
    events: Option<Vec<SchedulerEvent>>,
}

impl Schedule {
    /// Creates the schedule of a new run. `reads` holds, for each slot of the workflow, the number of reads after which
    /// its value may be dropped. If it is empty, all values are retained.
    pub(crate) fn new(
        plan: Arc<Plan>,
        bound: BoundParams,
        lineage: Arc<FrameLineage>,
        policy: FailurePolicy,
        reads: Vec<u32>,
        collect_events: bool,
    ) -> Self {
        let mut root = Frame::open(0, &plan.scopes[0], None, Vec::new());
        root.reads = reads;
        let mut schedule = Self {
            plan,
            bound,
            lineage,
            frames: Vec::new(),
            ready: VecDeque::new(),
            each: HashMap::new(),
            timed: TimedCycles::default(),
            meter: ValueMeter::default(),
            logical_time: None,
            policy,
            failures: Vec::new(),
            stopped: false,
            sagas: None,
            events: collect_events.then(Vec::new),
        };
        schedule.enter(root);
        schedule
    }

    /// Returns whether the run has finished or was stopped, or was interrupted and has compensated.
    pub(crate) fn is_done(&self) -> bool {
        let Some(root) = self.frames[0].as_ref().filter(|_| !self.stopped) else { return true };
        if self.sagas.is_none() {
            return root.remaining == 0;
        }
        // A ready unit may have a recorded result that leads to a saga.
        (root.remaining == 0 || root.interruption.is_some()) && !self.has_open_saga() && !self.has_ready()
    }

    /// Returns whether [`Schedule::next`] may return a unit.
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty() || !self.timed.events.is_empty()
    }

    /// Ends the run: nothing more becomes ready, and completions are ignored.
    pub(crate) fn stop(&mut self) {
        self.stopped = true;
        self.ready.clear();
    }

    /// Returns the units that failed.
    pub(crate) fn failures(&self) -> &[UnitFailure] {
        &self.failures
    }

    /// Takes the events since the last call.
    pub(crate) fn take_events(&mut self) -> Vec<SchedulerEvent> {
        self.events.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Stops the run and takes the values and statuses of the workflow's nodes.
    pub(crate) fn take_root(&mut self) -> (Vec<Option<Value>>, Vec<MemberStatus>) {
        self.stop();
        let Some(mut root) = self.frames[0].take() else { return Default::default() };
        for slot in &self.plan.scopes[0].hidden {
            root.slots[*slot as usize] = None;
        }
        (root.slots, root.status)
    }

    /// Returns the next unit that can run. Skips units that no branch led to, and opens scopes as it reaches them.
    pub(crate) fn next(&mut self) -> Option<ReadyUnit> {
        while let Some(unit) = self.ready.pop_front() {
            let Some(frame) = self.frames[unit.frame as usize].as_mut() else { continue };
            let scope = &self.plan.scopes[frame.scope as usize];
            let planned = &scope.units[unit.node as usize];
            if !frame.poisoned.is_empty() && frame.poisoned[unit.node as usize] {
                self.skip(unit, true);
                continue;
            }
            if let UnitWork::Pipeline(_) = planned.work {
                match self.ready_pipeline(unit) {
                    Some(ready) => return Some(ready),
                    None => continue,
                }
            }
            let mut inputs = Inputs::new();
            match gather(frame, scope, planned, &self.bound, &mut inputs) {
                // The inner scope decides for each node of a cycle whether it runs.
                Ok(alive) if alive || matches!(planned.work, UnitWork::Cycle(_)) => match planned.work {
                    UnitWork::Inline(_)
                    | UnitWork::Compute(_)
                    | UnitWork::Future(_)
                    | UnitWork::Remote(_)
                    | UnitWork::Pipeline(_) => {
                        if planned.open && scope.outermost {
                            let node = scope.members[planned.members.start as usize].node;
                            if let Some(named) = self.bound.extra(node) {
                                inputs.set_extra(Arc::clone(named));
                            }
                        }
                        return Some(ReadyUnit { unit, scope: frame.scope, inputs, suspended: None });
                    }
                    UnitWork::Cycle(_) | UnitWork::Nested(_) | UnitWork::ForEach(_) => {
                        self.open(unit, inputs);
                    }
                },
                Ok(_) => self.skip(unit, false),
                Err(error) => self.fail(unit, error),
            }
        }
        None
    }

    /// Stores the outputs of a unit in its slots. Does nothing if the run has ended or the unit's frame was dropped.
    #[inline]
    pub(crate) fn complete(&mut self, unit: UnitKey, mut outputs: Outputs) {
        let Some((frame, planned)) = self.live(unit) else { return };
        let declared = planned.slots.len();
        if outputs.len() > declared {
            return self.fail(unit, too_many_outputs_error(outputs.len(), declared));
        }
        for (index, slot) in planned.slots.clone().enumerate().take(outputs.len()) {
            let slot = slot as usize;
            if frame.reads.get(slot) != Some(&0) {
                frame.slots[slot] = outputs.take(index);
            }
        }
        self.advance(unit, MemberStatus::Done, false);
    }

    /// Records the failure of a unit. Does nothing if the run has ended or the unit's frame was dropped.
    pub(crate) fn fail(&mut self, unit: UnitKey, error: Error) {
        self.fail_member(unit, unit, error);
    }

    /// Records the failure of `member`, a node of a multi-node unit.
    pub(crate) fn fail_member(&mut self, unit: UnitKey, member: UnitKey, error: Error) {
        if self.live(unit).is_none() {
            return;
        }
        // The error of a body has them already, because it is journaled first.
        let error =
            if error.inputs().is_some() { error } else { self.with_failed_inputs(unit, member, error) };
        self.record_event(|| SchedulerEvent::Failed { unit, member, error: error.clone() });
        if error.code() == RETRY_CHANGED {
            self.failures.push(UnitFailure { unit: member, error });
            self.fail_with_ancestors(unit);
            return self.stop();
        }
        self.note_saga_failure(unit, &error);
        match self.failure_handler(unit.frame) {
            Some(FailureHandler::NullItem { frame, each }) => return self.complete_item_as_null(frame, each),
            Some(FailureHandler::ErrorOutput { frame }) => self.catch_failure(frame, member, error),
            None if self.is_detached(unit.frame) && !leaves_effects(&error) => {}
            None => self.failures.push(UnitFailure { unit: member, error }),
        }
        self.after_failure(unit);
    }

    /// Applies the failure policy after the error of a unit was recorded. If the failure is returned as a value, the
    /// run always continues, so that the value does not depend on completion order.
    pub(super) fn after_failure(&mut self, unit: UnitKey) {
        let Some((frame, _)) = self.live(unit) else { return };
        frame.failed = true;
        let is_caught = matches!(self.failure_handler(unit.frame), Some(FailureHandler::ErrorOutput { .. }));
        let is_contained = is_caught || self.is_detached(unit.frame);
        match if is_contained { FailurePolicy::SkipDependents } else { self.policy } {
            FailurePolicy::FailFast => {
                self.fail_with_ancestors(unit);
                if self.sagas.is_some() { self.interrupt(Interruption::Failure) } else { self.stop() }
            }
            FailurePolicy::SkipDependents => self.advance(unit, MemberStatus::Failed, true),
            FailurePolicy::Continue => self.advance(unit, MemberStatus::Failed, false),
        }
    }

    /// Marks `unit`, whose failure ends the run, and the units around it as failed.
    fn fail_with_ancestors(&mut self, unit: UnitKey) {
        self.mark(unit, MemberStatus::Failed);
        self.fail_ancestors(unit.frame);
    }

    /// Skips a unit, and with `poisoned` all that depend on it.
    pub(crate) fn skip(&mut self, unit: UnitKey, poisoned: bool) {
        self.record_event(|| SchedulerEvent::Skipped(unit));
        self.advance(unit, MemberStatus::Skipped, poisoned);
    }

    /// Returns whether the outcome of a unit is still needed.
    pub(crate) fn is_live(&mut self, unit: UnitKey) -> bool {
        self.live(unit).is_some()
    }

    /// Returns the frame and the plan of a unit, unless the run has ended or the frame was dropped.
    fn live(&mut self, unit: UnitKey) -> Option<(&mut Frame, &UnitPlan)> {
        if self.stopped {
            return None;
        }
        let frame = self.frames[unit.frame as usize].as_mut()?;
        let planned = &self.plan.scopes[frame.scope as usize].units[unit.node as usize];
        Some((frame, planned))
    }

    pub(super) fn mark(&mut self, unit: UnitKey, status: MemberStatus) {
        if let Some((frame, planned)) = self.live(unit) {
            frame.mark(planned, status);
        }
    }

    /// Finishes a unit and releases its successors. With `poison`, they are skipped instead.
    #[inline]
    pub(super) fn advance(&mut self, unit: UnitKey, status: MemberStatus, poison: bool) {
        let Self { plan, frames, ready, .. } = self;
        let Some(frame) = frames[unit.frame as usize].as_mut() else { return };
        let scope = &plan.scopes[frame.scope as usize];
        let planned = &scope.units[unit.node as usize];
        if !self.stopped {
            frame.mark(planned, status);
        }
        let successors = scope.unit_successors(planned);
        if poison {
            frame.poison(successors);
        }
        let in_sequence = scope.next_in_sequence.get(unit.node as usize).and_then(Option::as_ref);
        for successor in successors.iter().chain(in_sequence) {
            let pending = &mut frame.pending_dependencies[*successor as usize];
            *pending -= 1;
            if *pending == 0 {
                ready.push_back(UnitKey { frame: unit.frame, node: *successor });
            }
        }
        frame.remaining -= 1;
        if frame.remaining == 0 && frame.parent.is_some() {
            self.close(unit.frame);
        }
    }

    /// Adds a frame and makes its first units ready.
    pub(super) fn enter(&mut self, frame: Frame) {
        let number = u32::try_from(self.frames.len()).unwrap_or(u32::MAX);
        self.lineage.add(&frame);
        self.meter.grow(FRAME_BYTES);
        if let Some(parent) = frame.parent.and_then(|unit| self.frames[unit.frame as usize].as_mut()) {
            parent.children.push(number);
        }
        let first = (0_u32..).zip(&frame.pending_dependencies).filter(|(_, pending)| **pending == 0);
        self.ready.extend(first.map(|(node, _)| UnitKey { frame: number, node }));
        self.frames.push(Some(Box::new(frame)));
    }

    pub(super) fn record_event(&mut self, make_event: impl FnOnce() -> SchedulerEvent) {
        if let Some(events) = &mut self.events {
            events.push(make_event());
        }
    }

    /// Returns the run parameters that are passed by name to node `node` of the workflow.
    pub(crate) fn extra(&self, node: u32) -> Option<Arc<[(kailash_core::Text, Value)]>> {
        self.bound.extra(node).map(Arc::clone)
    }
}
