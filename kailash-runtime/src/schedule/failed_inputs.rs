//! Adds to the error of a failed node the inputs and the item that the node was given.
//!
//! The inputs are gathered a second time, after the failure. A copy made before each call would slow down every node,
//! and would keep lists from changing in place.

use kailash_core::{
    Error, Map, Text, Value,
    node::{Role, UnitKey},
    secrets::{MASK, is_sensitive_name},
};

use super::{
    frame::{Frame, MemberStatus},
    scopes::FailureHandler,
    state::Schedule,
};
use crate::plan::{InputPlan, InputSources, ScopePlan, UnitWork, WirePlan, WireSource};

/// Stands for an input that was moved into its last reader, as with [`OutputRetention::Leaves`](crate::OutputRetention).
const NOT_RETAINED: &str = "<not retained>";

impl Schedule {
    /// Returns `error` with the inputs and the item of `member`, the failed node of `unit`.
    #[cold]
    pub(crate) fn with_failed_inputs(&self, unit: UnitKey, member: UnitKey, error: Error) -> Error {
        // Such a failure is expected, may occur for each of millions of items, and is never reported.
        if matches!(self.failure_handler(unit.frame), Some(FailureHandler::NullItem { .. })) {
            return error;
        }
        let inputs = self.inputs_of(unit, member);
        // In a pipeline, the position refers to the stream and not to an input.
        let listed = || listed_item(&error, inputs.as_ref().filter(|_| member == unit)?);
        let item =
            if error.item().is_some() { None } else { listed().or_else(|| self.enclosing_item(unit.frame)) };
        let error = match item {
            Some(item) => error.with_item(item),
            None => error,
        };
        match &inputs {
            Some(inputs) => error.with_inputs(inputs),
            None => error,
        }
    }

    /// Returns the inputs of one node. Returns `None` for a cycle or a pipeline as a whole.
    pub(super) fn inputs_of(&self, unit: UnitKey, member: UnitKey) -> Option<Map> {
        let frame = self.frames[unit.frame as usize].as_deref()?;
        let scope = &self.plan.scopes[frame.scope as usize];
        let planned = &scope.units[unit.node as usize];
        let first = planned.inputs.start as usize;
        let (range, open_node) = match &planned.work {
            UnitWork::Cycle(_) => return None,
            UnitWork::Pipeline(pipeline) => {
                let index = member.node.checked_sub(scope.member_number(planned.members.start))?;
                let member = pipeline.members.get(index as usize)?;
                (first + member.inputs.start..first + member.inputs.end, member.open)
            }
            _ => {
                let node = scope.members[planned.members.start as usize].node;
                (first..planned.inputs.end as usize, (planned.open && scope.outermost).then_some(node))
            }
        };
        let named = scope.named_inputs(range);
        let mut inputs: Map = named
            .filter_map(|(input, name)| Some((name.clone(), self.peek_input(frame, scope, input)?)))
            .collect();
        if let Some(extra) = open_node.and_then(|node| self.bound.extra(node)) {
            let unconnected: Vec<_> =
                extra.iter().filter(|(name, _)| !inputs.contains_key(name)).cloned().collect();
            inputs.extend(unconnected);
        }

        let id = scope.unit_name(member.node);
        if let Some(node) =
            scope.workflow.as_ref().and_then(|workflow| workflow.nodes().get(workflow.position(id)?))
        {
            for name in node.inputs.iter().filter(|name| node.registered.role(name) == Some(Role::Secret)) {
                inputs.get_mut(name).into_iter().for_each(|value| *value = MASK.into());
            }
        }
        if scope.outermost {
            for name in self.inputs_fed_with_secrets(id) {
                inputs.get_mut(name).into_iter().for_each(|value| *value = MASK.into());
            }
        }
        Some(inputs)
    }

    /// Returns the inputs of node `id` whose source has a sensitive name: an output, or an input of the workflow.
    fn inputs_fed_with_secrets(&self, id: &Text) -> impl Iterator<Item = &Text> {
        let document = self.plan.workflow.document();
        let connected = document.connections.iter().filter(move |connection| {
            connection.to == *id && connection.output.split('.').any(is_sensitive_name)
        });
        let declared = document.inputs.iter().flatten().filter(|input| is_sensitive_name(&input.name));
        let targets = declared.flat_map(|input| &input.to).filter(move |(node, _)| node == id);
        connected.map(|connection| &connection.input).chain(targets.map(|(_, input)| input))
    }

    /// Resolves an input by the rules of `gather`, without counting a read.
    fn peek_input(&self, frame: &Frame, scope: &ScopePlan, input: &InputPlan) -> Option<Value> {
        let wires = match &input.sources {
            InputSources::None => &[][..],
            _ if self.bound.is_override(input.bound) => &[][..],
            InputSources::One(wire) => std::slice::from_ref(wire),
            InputSources::Many(wires) => scope.wires(wires),
        };
        let wired = wires.iter().rev().find_map(|wire| peek_wire(frame, scope, wire));
        wired.or_else(|| self.bound.values.get(input.bound as usize)?.clone())
    }

    /// Returns the item of the innermost foreach around frame `number`.
    fn enclosing_item(&self, number: u32) -> Option<&Value> {
        let mut frame = self.frames[number as usize].as_deref()?;
        loop {
            let unit = frame.parent?;
            let parent = self.frames[unit.frame as usize].as_deref()?;
            let scope = &self.plan.scopes[parent.scope as usize];
            if let UnitWork::ForEach(each) = &scope.units[unit.node as usize].work {
                let is_secret = scope.outermost
                    && self.inputs_fed_with_secrets(scope.unit_name(unit.node)).next().is_some();
                return frame.outer.get(each.items as usize)?.as_ref().filter(|_| !is_secret);
            }
            frame = parent;
        }
    }
}

fn peek_wire(frame: &Frame, scope: &ScopePlan, wire: &WirePlan) -> Option<Value> {
    let value = match wire.from {
        WireSource::Slot(slot) if was_moved(frame, scope, slot) => return Some(NOT_RETAINED.into()),
        WireSource::Slot(slot) => frame.slots.get(slot as usize),
        WireSource::Back(slot) => frame.previous.get(slot as usize),
        WireSource::Outer(index) | WireSource::OuterBack(index) | WireSource::Fed(index) => {
            frame.outer.get(index as usize)
        }
    };
    let value = value?.as_ref()?;
    Some(match &wire.path {
        None => value.clone(),
        // The name of the input need not reveal that its value is a secret.
        Some(path) if path.segments().any(|segment| is_sensitive_name(segment)) => MASK.into(),
        // If the path is what failed, the whole value shows why.
        Some(path) => path.resolve(value).unwrap_or_else(|_| value.clone()),
    })
}

/// Returns whether the source of `slot` completed and all reads of the slot have happened.
fn was_moved(frame: &Frame, scope: &ScopePlan, slot: u32) -> bool {
    // Members are in the order of their slots.
    let source = || scope.members.partition_point(|member| member.slots.end <= slot);
    frame.reads.get(slot as usize) == Some(&0) && frame.status.get(source()) == Some(&MemberStatus::Done)
}

/// Returns the position that an error of a list node names as its place: `item 3`.
fn failed_position(error: &Error) -> Option<usize> {
    error.place()?.strip_prefix("item ")?.parse().ok()
}

/// Returns the item that `error` names, if the node's first input is a list.
fn listed_item<'i>(error: &Error, inputs: &'i Map) -> Option<&'i Value> {
    let (_, list) = inputs.entry_at(0).filter(|(name, _)| !is_sensitive_name(name))?;
    list.as_list()?.get(failed_position(error)?)
}
