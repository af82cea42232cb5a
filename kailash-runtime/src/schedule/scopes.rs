//! Scopes: opening the frames of cycles, nested workflows and foreaches, and what follows when a frame is done.

use std::sync::Arc;

use kailash_core::{
    Error, Map, Result, RunId, Text, Value,
    node::{Inputs, OnItemError, Outputs, UnitKey},
};

use super::{
    cycle_limits::TimedCycle,
    frame::{Caught, Frame, Status},
    state::{Note, Schedule},
};
use crate::plan::{EachPlan, NestedPlan, ScopePlan, TapPlan, Work};

/// A foreach under way.
pub(super) struct EachState {
    items: std::vec::IntoIter<Value>,
    started: u32,
    under_way: u32,
    results: Vec<Value>,
    outer: Vec<Option<Value>>,
}

impl EachState {
    /// The values that it holds.
    pub(super) fn values(&self) -> impl Iterator<Item = &Value> {
        self.items.as_slice().iter().chain(&self.results).chain(self.outer.iter().flatten())
    }
}

/// What keeps a failure from being one of the run.
pub(super) enum Catcher {
    /// The foreach `each`, which makes null of its item in `frame`.
    Item { frame: u32, each: UnitKey },
    /// A nested workflow whose failure is told as a value when its `frame` is through.
    Told { frame: u32 },
}

impl Schedule {
    /// Opens the scope of `unit` with the values handed in.
    pub(super) fn open(&mut self, unit: UnitKey, mut inputs: Inputs) {
        let plan = Arc::clone(&self.plan);
        let Some(frame) = &self.frames[unit.frame as usize] else { return };
        let outer = |inputs: &mut Inputs| (0..inputs.len()).map(|i| inputs.take(i)).collect::<Vec<_>>();
        let around = &plan.scopes[frame.scope as usize];
        let planned = &around.units[unit.node as usize];
        let work = &planned.work;
        let lost = match work {
            Work::Cycle(_) => frame.lost_inputs(around, around.unit_inputs(planned)),
            _ => Vec::new(),
        };
        if let Work::Nested(_) | Work::Each(_) = work {
            self.note(|| Note::Opened(unit));
        }
        match work {
            Work::Cycle(cycle) => {
                if cycle.limits.timeout.is_some() {
                    self.timed.events.push_back(TimedCycle::Started(unit));
                }
                let outer = outer(&mut inputs);
                let turn = Frame::open(cycle.scope, &plan.scopes[cycle.scope as usize], Some(unit), outer);
                self.enter(Frame { lost, ..turn });
            }
            Work::Nested(nested) => {
                let outer = outer(&mut inputs);
                if let Err(error) = nested.enums.check(&outer) {
                    return self.fail(unit, error);
                }
                self.enter(Frame::open(nested.scope, &plan.scopes[nested.scope as usize], Some(unit), outer));
            }
            Work::Each(each) => match inputs.list(each.items as usize) {
                Ok(items) => {
                    self.meter.grow(2 * size_of_val(items.as_slice()) as u64);
                    let results = vec![Value::Null; items.len()];
                    let (items, outer) = (items.into_iter(), outer(&mut inputs));
                    self.each.insert(unit, EachState { items, started: 0, under_way: 0, results, outer });
                    self.start_items(unit, each, &plan.scopes[each.scope as usize]);
                }
                Err(error) => self.fail(unit, error),
            },
            Work::Inline(_) | Work::Compute(_) | Work::Future(_) | Work::Away(_) | Work::Pipeline(_) => {}
        }
    }

    /// Starts items while there are any and the limit allows; gives the results when the last one is done.
    fn start_items(&mut self, unit: UnitKey, each: &EachPlan, scope: &ScopePlan) {
        loop {
            let Some(state) = self.each.get_mut(&unit) else { return };
            if state.under_way >= each.max_concurrency {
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
                    self.give_up_items(unit);
                    return self.fail(unit, error.at(format!("item {index}")));
                }
            }
            let mut frame = Frame::open(each.scope, scope, Some(unit), outer);
            frame.item = index;
            state.under_way += 1;
            self.enter(frame);
        }
        if self.each.get(&unit).is_some_and(|state| state.under_way == 0)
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
        self.note(|| Note::Closed(unit));
        self.complete(unit, outputs);
    }

    /// What follows when every unit of frame `number` is done.
    pub(super) fn close(&mut self, number: u32) {
        let Some(mut frame) = self.frames[number as usize].take() else { return };
        let Some(unit) = frame.parent else { return };
        let plan = Arc::clone(&self.plan);
        let Some(around) = &self.frames[unit.frame as usize] else { return };
        let scope = &plan.scopes[frame.scope as usize];
        match &plan.scopes[around.scope as usize].units[unit.node as usize].work {
            Work::Cycle(cycle) => self.turned(unit, cycle, scope, *frame),
            Work::Nested(nested) if frame.failed && nested.error_at.is_none() => {
                self.note(|| Note::FailedWithin(unit));
                self.after_failure(unit);
            }
            Work::Nested(nested) => {
                let outcome = match frame.caught.take() {
                    Some(caught) => Err(*caught),
                    None => nested_outputs(nested, scope, &frame)
                        .map_err(|error| Caught { unit: self.name(unit), error }),
                };
                match (outcome, nested.error_at) {
                    (Ok(outputs), _) => self.complete_scope(unit, outputs.into_iter().collect()),
                    (Err(caught), Some(at)) => {
                        self.note(|| Note::Closed(unit));
                        self.complete(unit, told(nested, at, caught));
                    }
                    (Err(caught), None) => self.fail(unit, caught.error),
                }
            }
            Work::Each(_) if frame.failed => {
                self.give_up_items(unit);
                self.note(|| Note::FailedWithin(unit));
                self.after_failure(unit);
            }
            Work::Each(each) => match tap(&each.tap, &frame) {
                Ok(value) => self.item_done(unit, each, frame.item, value.unwrap_or(Value::Null)),
                Err(_) if each.on_error == OnItemError::Null => {
                    self.item_done(unit, each, frame.item, Value::Null);
                }
                Err(error) => {
                    self.give_up_items(unit);
                    self.fail(unit, error);
                }
            },
            Work::Inline(_) | Work::Compute(_) | Work::Future(_) | Work::Away(_) | Work::Pipeline(_) => {}
        }
    }

    /// The run ends with a failure in frame `number`: what is around it failed too, and a cycle's turn so far counts.
    pub(super) fn fail_around(&mut self, number: u32) {
        let plan = Arc::clone(&self.plan);
        let mut here = number;
        while let Some(unit) = self.frames[here as usize].as_ref().and_then(|frame| frame.parent) {
            let Some(around) = &self.frames[unit.frame as usize] else { return };
            match &plan.scopes[around.scope as usize].units[unit.node as usize].work {
                Work::Cycle(_) => {
                    if let Some(turn) = self.frames[here as usize].take() {
                        self.take_turn(unit, *turn);
                    }
                }
                _ => {
                    self.note(|| Note::FailedWithin(unit));
                    self.mark(unit, Status::Failed);
                }
            }
            here = unit.frame;
        }
    }

    /// A foreach has failed: forgets its items under way.
    fn give_up_items(&mut self, unit: UnitKey) {
        self.each.remove(&unit);
        let Some(around) = &self.frames[unit.frame as usize] else { return };
        for number in around.opened.clone() {
            if self.frames[number as usize].as_ref().is_some_and(|frame| frame.parent == Some(unit)) {
                self.abandon(number);
            }
        }
    }

    fn item_done(&mut self, unit: UnitKey, each: &EachPlan, item: u32, value: Value) {
        if let Some(state) = self.each.get_mut(&unit) {
            state.results[item as usize] = value;
            state.under_way -= 1;
        }
        let plan = Arc::clone(&self.plan);
        self.start_items(unit, each, &plan.scopes[each.scope as usize]);
    }

    /// What around frame `number` keeps a failure there from being one of the run: the innermost, if there is any.
    pub(super) fn catcher(&self, number: u32) -> Option<Catcher> {
        let mut here = number;
        loop {
            let unit = self.frames[here as usize].as_ref()?.parent?;
            let around = self.frames[unit.frame as usize].as_ref()?;
            match &self.plan.scopes[around.scope as usize].units[unit.node as usize].work {
                Work::Each(each) if each.on_error == OnItemError::Null => {
                    return Some(Catcher::Item { frame: here, each: unit });
                }
                Work::Nested(nested) if nested.error_at.is_some() => {
                    return Some(Catcher::Told { frame: here });
                }
                _ => here = unit.frame,
            }
        }
    }

    /// The item in frame `number` has failed, and the foreach `unit` makes null of that: the item is through.
    pub(super) fn item_is_null(&mut self, number: u32, unit: UnitKey) {
        let plan = Arc::clone(&self.plan);
        let (Some(frame), Some(around)) = (&self.frames[number as usize], &self.frames[unit.frame as usize])
        else {
            return;
        };
        let item = frame.item;
        if let Work::Each(each) = &plan.scopes[around.scope as usize].units[unit.node as usize].work {
            self.abandon(number);
            self.item_done(unit, each, item, Value::Null);
        }
    }

    /// Keeps the failure of `unit` for frame `number`, unless that of a unit with a lower id is kept.
    pub(super) fn keep_first(&mut self, number: u32, unit: UnitKey, error: Error) {
        let unit = self.name(unit);
        let Some(frame) = self.frames[number as usize].as_mut() else { return };
        if frame.caught.as_ref().is_none_or(|caught| unit < caught.unit) {
            frame.caught = Some(Box::new(Caught { unit, error }));
        }
    }

    /// The id of a unit, as it is printed.
    fn name(&self, unit: UnitKey) -> String {
        // The run is no part of that.
        self.lineage.unit_id(RunId::from_u128(0), &self.plan, unit).to_string()
    }

    /// Forgets a frame and those opened from it; what is under way there will find nobody.
    fn abandon(&mut self, number: u32) {
        let mut gone = vec![number];
        while let Some(number) = gone.pop() {
            let Some(frame) = self.frames[number as usize].take() else { continue };
            if !frame.opened.is_empty() {
                self.each.retain(|unit, _| unit.frame != number);
            }
            gone.extend(frame.opened);
        }
    }
}

fn nested_outputs(nested: &NestedPlan, scope: &ScopePlan, frame: &Frame) -> Result<Vec<Option<Value>>> {
    let mut outputs = nested.taps.iter().map(|plan| tap(plan, frame)).collect::<Result<Vec<_>>>()?;
    let results = nested.results_at.map(|at| (at, Some(results(nested, scope, frame))));
    let error = nested.error_at.map(|at| (at, None));
    let mut others: Vec<(u32, Option<Value>)> = results.into_iter().chain(error).collect();
    others.sort_by_key(|(at, _)| *at);
    for (at, value) in others {
        outputs.insert((at as usize).min(outputs.len()), value);
    }
    Ok(outputs)
}

/// The outputs of every inner node by its id; null for one that did not run.
fn results(nested: &NestedPlan, scope: &ScopePlan, frame: &Frame) -> Value {
    let members = scope.members.iter().zip(&nested.names).zip(&frame.status);
    let results: Map = members
        .map(|((member, names), status)| {
            let shown = member.slots.clone().map(|slot| match scope.hidden.contains(&slot) {
                true => None,
                false => frame.slots[slot as usize].clone(),
            });
            let outputs = || names.iter().zip(shown).filter_map(|(name, value)| Some((name.clone(), value?)));
            let value = if *status == Status::Done { outputs().collect::<Map>().into() } else { Value::Null };
            (member.id.clone(), value)
        })
        .collect();
    results.into()
}

/// The outputs of a nested workflow that tells a failure at port `at`.
fn told(nested: &NestedPlan, at: u32, caught: Caught) -> Outputs {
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
    outputs.set(at as usize, error);
    outputs
}

fn tap(plan: &TapPlan, frame: &Frame) -> Result<Option<Value>> {
    match (&frame.slots[plan.slot as usize], &plan.path) {
        (Some(value), Some(path)) => path.resolve(value).map(Some).map_err(|segment| {
            Error::missing(
                "connection.path",
                format!("the inner output has no `{segment}` on the way `{path}`"),
            )
        }),
        (value, _) => Ok(value.clone()),
    }
}

pub(super) fn named(names: &[Text], slots: &[Option<Value>]) -> Value {
    let entries = names.iter().zip(slots).filter_map(|(name, value)| Some((name.clone(), value.clone()?)));
    entries.collect::<Map>().into()
}
