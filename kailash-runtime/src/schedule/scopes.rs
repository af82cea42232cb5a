//! Opens and closes the frames of cycles, nested workflows and foreaches, and routes failures inside them.

use std::sync::Arc;

use kailash_core::{
    Error, Map, Result, RunId, Text, Value,
    node::{Inputs, OnItemError, Outputs, UnitKey},
};

use super::{
    cycle_limits::TimedCycleEvent,
    frame::{CaughtFailure, Frame, MemberStatus},
    state::{Schedule, SchedulerEvent},
};
use crate::plan::{ForEachPlan, NestedPlan, ScopePlan, TapPlan, UnitWork};

/// The state of a running foreach.
pub(super) struct ForEachState {
    items: std::vec::IntoIter<Value>,
    started: u32,
    in_flight: u32,
    results: Vec<Value>,
    outer: Vec<Option<Value>>,
}

impl ForEachState {
    /// Returns the values that the foreach holds.
    pub(super) fn values(&self) -> impl Iterator<Item = &Value> {
        self.items.as_slice().iter().chain(&self.results).chain(self.outer.iter().flatten())
    }
}

/// A scope that handles a failure, so that it does not fail the run.
pub(super) enum FailureHandler {
    /// The foreach `each`, which turns the result of its item in `frame` into null.
    NullItem { frame: u32, each: UnitKey },
    /// A nested workflow that returns the failure as a value when its `frame` finishes.
    ErrorOutput { frame: u32 },
}

impl Schedule {
    /// Opens the scope of `unit` with `inputs` as its outer values.
    pub(super) fn open(&mut self, unit: UnitKey, mut inputs: Inputs) {
        let plan = Arc::clone(&self.plan);
        let Some(frame) = &self.frames[unit.frame as usize] else { return };
        let outer = |inputs: &mut Inputs| (0..inputs.len()).map(|i| inputs.take(i)).collect::<Vec<_>>();
        let parent = &plan.scopes[frame.scope as usize];
        let planned = &parent.units[unit.node as usize];
        let work = &planned.work;
        let lost = match work {
            UnitWork::Cycle(_) => frame.lost_inputs(parent, parent.unit_inputs(planned)),
            _ => Vec::new(),
        };
        if let UnitWork::Nested(_) | UnitWork::ForEach(_) = work {
            self.record_event(|| SchedulerEvent::Opened(unit));
        }
        match work {
            UnitWork::Cycle(cycle) => {
                if cycle.limits.timeout.is_some() {
                    self.timed.events.push_back(TimedCycleEvent::Started(unit));
                }
                let outer = outer(&mut inputs);
                let iteration =
                    Frame::open(cycle.scope, &plan.scopes[cycle.scope as usize], Some(unit), outer);
                self.enter(Frame { lost, ..iteration });
            }
            UnitWork::Nested(nested) => {
                let outer = outer(&mut inputs);
                if let Err(error) = nested.enums.check(&outer) {
                    return self.fail(unit, error);
                }
                self.enter(Frame::open(nested.scope, &plan.scopes[nested.scope as usize], Some(unit), outer));
            }
            UnitWork::ForEach(each) => match inputs.list(each.items as usize) {
                Ok(items) => {
                    self.meter.grow(2 * size_of_val(items.as_slice()) as u64);
                    let results = vec![Value::Null; items.len()];
                    let items = items.into_iter();
                    let outer = outer(&mut inputs);
                    self.each.insert(unit, ForEachState { items, started: 0, in_flight: 0, results, outer });
                    self.start_items(unit, each, &plan.scopes[each.scope as usize]);
                }
                Err(error) => self.fail(unit, error),
            },
            UnitWork::Inline(_)
            | UnitWork::Compute(_)
            | UnitWork::Future(_)
            | UnitWork::Remote(_)
            | UnitWork::Pipeline(_) => {}
        }
    }

    /// Starts items up to the concurrency limit. Completes the foreach when the last item is done.
    fn start_items(&mut self, unit: UnitKey, each: &ForEachPlan, scope: &ScopePlan) {
        loop {
            let Some(state) = self.each.get_mut(&unit) else { return };
            if state.in_flight >= each.max_concurrency {
                return;
            }
            let Some(item) = state.items.next() else { break };
            let mut outer = state.outer.clone();
            outer[each.items as usize] = Some(item);
            let index = state.started;
            state.started += 1;
            match each.enums.check(&outer) {
                Ok(()) => {}
                // The result of the item is null already.
                Err(_) if each.on_error == OnItemError::Null => continue,
                Err(error) => {
                    self.abandon_items(unit);
                    return self.fail(unit, error.at(format!("item {index}")));
                }
            }
            let mut frame = Frame::open(each.scope, scope, Some(unit), outer);
            frame.item = index;
            state.in_flight += 1;
            self.enter(frame);
        }
        if self.each.get(&unit).is_some_and(|state| state.in_flight == 0)
            && let Some(state) = self.each.remove(&unit)
        {
            self.complete_scope(unit, Outputs::one(Value::list(state.results)));
        }
    }

    /// Completes a nested workflow or a foreach, unless its outputs exceed the limit for values.
    fn complete_scope(&mut self, unit: UnitKey, outputs: Outputs) {
        if let Err(error) = self.count_outputs(&outputs) {
            return self.fail(unit, error);
        }
        self.record_event(|| SchedulerEvent::Closed(unit));
        self.complete(unit, outputs);
    }

    /// Closes frame `number` after all its units have finished, and advances the unit that opened it.
    pub(super) fn close(&mut self, number: u32) {
        self.end_saga(number);
        let Some(mut frame) = self.frames[number as usize].take() else { return };
        let Some(unit) = frame.parent else { return };
        let plan = Arc::clone(&self.plan);
        let Some(parent) = &self.frames[unit.frame as usize] else { return };
        let scope = &plan.scopes[frame.scope as usize];
        match &plan.scopes[parent.scope as usize].units[unit.node as usize].work {
            UnitWork::Cycle(cycle) => self.finish_iteration(unit, cycle, scope, *frame),
            UnitWork::Nested(nested) if frame.failed && nested.error_at.is_none() => {
                self.record_event(|| SchedulerEvent::FailedWithin(unit));
                self.after_failure(unit);
            }
            UnitWork::Nested(nested) => {
                let outcome = match frame.caught.take() {
                    Some(caught) => Err(*caught),
                    None => nested_outputs(nested, scope, &frame)
                        .map_err(|error| CaughtFailure { unit: self.unit_id_string(unit), error }),
                };
                match (outcome, nested.error_at) {
                    (Ok(outputs), _) => self.complete_scope(unit, outputs.into_iter().collect()),
                    (Err(caught), Some(port)) => {
                        self.record_event(|| SchedulerEvent::Closed(unit));
                        self.complete(unit, error_outputs(nested, port, caught));
                    }
                    (Err(caught), None) => self.fail(unit, caught.error),
                }
            }
            UnitWork::ForEach(_) if frame.failed => {
                self.abandon_items(unit);
                self.record_event(|| SchedulerEvent::FailedWithin(unit));
                self.after_failure(unit);
            }
            UnitWork::ForEach(each) => match read_tap(&each.tap, &frame) {
                Ok(value) => self.complete_item(unit, each, frame.item, value.unwrap_or(Value::Null)),
                Err(_) if each.on_error == OnItemError::Null => {
                    self.complete_item(unit, each, frame.item, Value::Null);
                }
                Err(error) => {
                    self.abandon_items(unit);
                    self.fail(unit, error);
                }
            },
            UnitWork::Inline(_)
            | UnitWork::Compute(_)
            | UnitWork::Future(_)
            | UnitWork::Remote(_)
            | UnitWork::Pipeline(_) => {}
        }
    }

    /// Fails the enclosing units when a failure in frame `number` ends the run. A cycle keeps the results of its
    /// partial iteration.
    pub(super) fn fail_ancestors(&mut self, number: u32) {
        let plan = Arc::clone(&self.plan);
        let mut current = number;
        while let Some(unit) = self.frames[current as usize].as_ref().and_then(|frame| frame.parent) {
            let Some(parent) = &self.frames[unit.frame as usize] else { return };
            let planned = &plan.scopes[parent.scope as usize].units[unit.node as usize];
            match &planned.work {
                // The iteration stays, because a saga in it may have yet to compensate.
                UnitWork::Cycle(_) => {
                    if let Some(iteration) = &self.frames[current as usize] {
                        self.adopt_iteration(unit, iteration.slots.clone(), iteration.status.clone());
                    }
                }
                // Each saga that compensates fails too.
                _ if parent.status[planned.members.start as usize] == MemberStatus::Failed => {}
                _ => {
                    self.record_event(|| SchedulerEvent::FailedWithin(unit));
                    self.mark(unit, MemberStatus::Failed);
                }
            }
            current = unit.frame;
        }
    }

    /// Abandons the in-flight items of a failed foreach.
    fn abandon_items(&mut self, unit: UnitKey) {
        self.each.remove(&unit);
        let Some(parent) = &self.frames[unit.frame as usize] else { return };
        for number in parent.children.clone() {
            if self.frames[number as usize].as_ref().is_some_and(|frame| frame.parent == Some(unit)) {
                self.abandon(number);
            }
        }
    }

    fn complete_item(&mut self, unit: UnitKey, each: &ForEachPlan, item: u32, value: Value) {
        if let Some(state) = self.each.get_mut(&unit) {
            state.results[item as usize] = value;
            state.in_flight -= 1;
        }
        let plan = Arc::clone(&self.plan);
        self.start_items(unit, each, &plan.scopes[each.scope as usize]);
    }

    /// Returns the innermost scope around frame `number` that handles a failure in it, if any.
    pub(super) fn failure_handler(&self, number: u32) -> Option<FailureHandler> {
        let mut current = number;
        loop {
            let unit = self.frames[current as usize].as_ref()?.parent?;
            let parent = self.frames[unit.frame as usize].as_ref()?;
            match &self.plan.scopes[parent.scope as usize].units[unit.node as usize].work {
                UnitWork::ForEach(each) if each.on_error == OnItemError::Null => {
                    return Some(FailureHandler::NullItem { frame: current, each: unit });
                }
                UnitWork::Nested(nested) if nested.error_at.is_some() => {
                    return Some(FailureHandler::ErrorOutput { frame: current });
                }
                _ => current = unit.frame,
            }
        }
    }

    /// Completes the failed item in frame `number` of the foreach `unit` with null.
    pub(super) fn complete_item_as_null(&mut self, number: u32, unit: UnitKey) {
        let plan = Arc::clone(&self.plan);
        let (Some(frame), Some(parent)) = (&self.frames[number as usize], &self.frames[unit.frame as usize])
        else {
            return;
        };
        let item = frame.item;
        if let UnitWork::ForEach(each) = &plan.scopes[parent.scope as usize].units[unit.node as usize].work {
            self.abandon(number);
            self.complete_item(unit, each, item, Value::Null);
        }
    }

    /// Stores the failure of `unit` in frame `number`, unless the frame has a failure with a lower unit id.
    pub(super) fn catch_failure(&mut self, number: u32, unit: UnitKey, error: Error) {
        let unit = self.unit_id_string(unit);
        let Some(frame) = self.frames[number as usize].as_mut() else { return };
        if frame.caught.as_ref().is_none_or(|caught| unit < caught.unit) {
            frame.caught = Some(Box::new(CaughtFailure { unit, error }));
        }
    }

    /// Returns the formatted id of a unit.
    fn unit_id_string(&self, unit: UnitKey) -> String {
        // The formatted id does not contain the run id.
        self.lineage.unit_id(RunId::from_u128(0), &self.plan, unit).to_string()
    }

    /// Drops a frame and its descendants, unless sagas in them must compensate. Results of their in-flight units are discarded.
    fn abandon(&mut self, number: u32) {
        if self.detach_sagas(number) {
            return;
        }

        let mut pending = vec![number];
        while let Some(number) = pending.pop() {
            let Some(frame) = self.frames[number as usize].take() else { continue };
            if !frame.children.is_empty() {
                self.each.retain(|unit, _| unit.frame != number);
            }
            pending.extend(frame.children);
        }
    }
}

fn nested_outputs(nested: &NestedPlan, scope: &ScopePlan, frame: &Frame) -> Result<Vec<Option<Value>>> {
    let mut outputs = nested.taps.iter().map(|plan| read_tap(plan, frame)).collect::<Result<Vec<_>>>()?;
    let results = nested.results_at.map(|port| (port, Some(results(nested, scope, frame))));
    let error = nested.error_at.map(|port| (port, None));
    let mut others: Vec<(u32, Option<Value>)> = results.into_iter().chain(error).collect();
    others.sort_by_key(|(port, _)| *port);
    for (port, value) in others {
        outputs.insert((port as usize).min(outputs.len()), value);
    }
    Ok(outputs)
}

/// Returns the outputs of every inner node by id, with null for a node that did not run.
fn results(nested: &NestedPlan, scope: &ScopePlan, frame: &Frame) -> Value {
    let members = scope.members.iter().zip(&nested.names).zip(&frame.status);
    let results: Map = members
        .map(|((member, names), status)| {
            let visible = member.slots.clone().map(|slot| match scope.hidden.contains(&slot) {
                true => None,
                false => frame.slots[slot as usize].clone(),
            });
            let outputs =
                || names.iter().zip(visible).filter_map(|(name, value)| Some((name.clone(), value?)));
            let value =
                if *status == MemberStatus::Done { outputs().collect::<Map>().into() } else { Value::Null };
            (member.id.clone(), value)
        })
        .collect();
    results.into()
}

/// Returns the outputs of a nested workflow that reports a failure at `port`.
fn error_outputs(nested: &NestedPlan, port: u32, caught: CaughtFailure) -> Outputs {
    let mut outputs = Outputs::none(nested.taps.len() + usize::from(nested.results_at.is_some()) + 1);
    let error: Map = [
        ("kind", caught.error.kind().as_str().to_owned()),
        ("code", caught.error.code().to_owned()),
        ("message", caught.error.to_string()),
        ("node", caught.unit),
    ]
    .into_iter()
    .map(|(name, text)| (Text::from(name), Value::from(text)))
    .collect();
    outputs.set(port as usize, error);
    outputs
}

fn read_tap(plan: &TapPlan, frame: &Frame) -> Result<Option<Value>> {
    match (&frame.slots[plan.slot as usize], &plan.path) {
        (Some(value), Some(path)) => path.resolve(value).map(Some).map_err(|segment| {
            Error::missing(
                "connection.path",
                format!("the inner output has no `{segment}` on the path `{path}`"),
            )
        }),
        (value, _) => Ok(value.clone()),
    }
}

pub(super) fn named_outputs(names: &[Text], slots: &[Option<Value>]) -> Value {
    let entries = names.iter().zip(slots).filter_map(|(name, value)| Some((name.clone(), value.clone()?)));
    entries.collect::<Map>().into()
}
