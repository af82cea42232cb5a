//! Gathers the inputs of a ready unit from slots, the previous iteration, the enclosing scope and run parameters.

use std::ops::Range;

use kailash_core::{Error, Result, Text, Value, node::Inputs};

use super::frame::Frame;
use crate::plan::{BoundParams, InputPlan, InputSources, ScopePlan, UnitPlan, WirePlan, WireSource};

/// Gathers the inputs of `unit` in `frame` into `inputs`. Returns whether a branch led to the unit.
///
/// # Errors
/// A dot path does not resolve, or an input does not accept the kind of its value.
#[inline]
pub(super) fn gather(
    frame: &mut Frame,
    plan: &ScopePlan,
    unit: &UnitPlan,
    bound: &BoundParams,
    inputs: &mut Inputs,
) -> Result<bool> {
    if unit.plain && frame.reads.is_empty() && !bound.has_overrides() {
        if gather_plain(frame, plan.unit_inputs(unit), bound, inputs) {
            return Ok(true);
        }
        *inputs = Inputs::new();
    }
    let range = unit.inputs.start as usize..unit.inputs.end as usize;
    let gathered = gather_any(frame, plan, range, unit.open, bound, inputs)?;
    Ok((gathered.alive || !unit.has_branch) && !gathered.missing_required)
}

/// The result of gathering the inputs of a node.
pub(super) struct GatherResult {
    /// Whether a branch connection delivered a value.
    pub(super) alive: bool,
    /// Whether a required input has no value.
    pub(super) missing_required: bool,
}

/// The fast path for almost every unit: each input has a value from one slot or a bound value. Returns `false`
/// otherwise.
#[inline]
fn gather_plain(frame: &Frame, planned: &[InputPlan], bound: &BoundParams, inputs: &mut Inputs) -> bool {
    for input in planned {
        let value = match &input.sources {
            InputSources::One(WirePlan { from: WireSource::Slot(slot), .. }) => {
                frame.slots[*slot as usize].as_ref()
            }
            _ => bound.values.get(input.bound as usize).and_then(Option::as_ref),
        };
        match value {
            Some(value) if input.kind.accepts(value) => inputs.push(Some(value.clone())),
            None if !input.required && matches!(input.sources, InputSources::None) => inputs.push(None),
            _ => return false,
        }
    }
    true
}

/// Gathers the inputs at `range`. With `null_if_dead`, an input whose connections delivered no value is null instead of
/// absent.
pub(super) fn gather_any(
    frame: &mut Frame,
    plan: &ScopePlan,
    range: Range<usize>,
    null_if_dead: bool,
    bound: &BoundParams,
    inputs: &mut Inputs,
) -> Result<GatherResult> {
    let mut alive = false;
    let mut missing_required = false;
    for (input, name) in plan.named_inputs(range) {
        let wired = match &input.sources {
            InputSources::None => None,
            sources if bound.is_override(input.bound) => {
                discard(frame, plan, sources, name, &mut alive);
                None
            }
            InputSources::One(wire) => read(frame, plan, wire, name, &mut alive)?,
            InputSources::Many(wires) => {
                let joins = input.joins && !bound.began_before_0_3;
                read_several(frame, plan, plan.wires(wires), joins, name, &mut alive)?
            }
        };
        let value = match wired {
            Some(value) => Some(value),
            None if input.bound == u32::MAX => None,
            None => match &bound.values[input.bound as usize] {
                None if null_if_dead && is_dead_branch(frame, plan, &input.sources) => Some(Value::Null),
                other => other.clone(),
            },
        };
        match &value {
            Some(value) if !input.kind.accepts(value) && (input.required || !value.is_null()) => {
                return Err(Error::invalid(
                    "input.kind",
                    format!("input `{name}` expects {}, not {}", input.kind, value.kind()),
                ));
            }
            None if input.required => missing_required = true,
            _ => {}
        }
        inputs.push(value);
    }
    Ok(GatherResult { alive, missing_required })
}

/// Reads several connections into one input. With `joins`, the values of its source nodes become one list, and so
/// do those of its back edges, which replace them.
fn read_several(
    frame: &mut Frame,
    plan: &ScopePlan,
    wires: &[WirePlan],
    joins: bool,
    name: &Text,
    alive: &mut bool,
) -> Result<Option<Value>> {
    let mut values = Vec::new();
    let mut last_source: Option<WireSource> = None;
    for wire in wires {
        let Some(value) = read(frame, plan, wire, name, alive)? else { continue };
        if !(joins && last_source.is_some_and(|last| last.is_sibling_of(wire.from))) {
            values.clear();
        }
        values.push(value);
        last_source = Some(wire.from);
    }
    if values.len() < 2 {
        return Ok(values.pop());
    }

    let mut items = Vec::new();
    for value in values {
        items.extend(value.into_list().map_err(|value| cannot_join_error(name, &value))?);
    }
    Ok(Some(Value::list(items)))
}

fn cannot_join_error(input: &Text, value: &Value) -> Error {
    let message = format!("input `{input}` has several sources, and one gives {}, not a list", value.kind());
    Error::invalid("connection.several", message)
        .with_hint("a run joins only lists; combine other values with `Merge`, or use `after` to only wait")
}

/// Reads connections whose value a run parameter replaces. They still decide whether a branch leads to the node.
#[cold]
fn discard(frame: &mut Frame, plan: &ScopePlan, sources: &InputSources, name: &Text, alive: &mut bool) {
    let wires = match sources {
        InputSources::None => &[][..],
        InputSources::One(wire) => std::slice::from_ref(wire),
        InputSources::Many(wires) => plan.wires(wires),
    };
    for wire in wires {
        // A dot path that does not resolve is irrelevant for an unused value.
        drop(read(frame, plan, wire, name, alive));
    }
}

fn read(
    frame: &mut Frame,
    plan: &ScopePlan,
    wire: &WirePlan,
    name: &Text,
    alive: &mut bool,
) -> Result<Option<Value>> {
    let value = match wire.from {
        WireSource::Slot(slot) => {
            let slot = slot as usize;
            match frame.reads.get_mut(slot) {
                None => frame.slots[slot].clone(),
                Some(reads) if *reads == 1 => {
                    *reads = 0;
                    frame.slots[slot].take()
                }
                Some(reads) => {
                    *reads = reads.saturating_sub(1);
                    frame.slots[slot].clone()
                }
            }
        }
        WireSource::Back(slot) => {
            let value = frame.previous.get(slot as usize).and_then(Clone::clone);
            return value.map(|value| resolve_path(value, wire, name)).transpose();
        }
        WireSource::OuterBack(index) | WireSource::Fed(index) => {
            let value = frame.outer.get(index as usize).and_then(Clone::clone);
            return value.map(|value| resolve_path(value, wire, name)).transpose();
        }
        WireSource::Outer(index) => frame.outer.get(index as usize).and_then(Clone::clone),
    };
    let Some(value) = value else {
        // The output of a failed node is absent, but it does not count as an untaken branch.
        *alive |= frame.is_lost(plan, wire.from);
        return Ok(None);
    };
    *alive = true;
    if wire.path.is_none() { Ok(Some(value)) } else { resolve_path(value, wire, name).map(Some) }
}

/// Returns whether a connection into the input is on an untaken branch, as opposed to having no value yet.
fn is_dead_branch(frame: &Frame, plan: &ScopePlan, sources: &InputSources) -> bool {
    let is_cut = |wire: &WirePlan| match wire.from {
        WireSource::Back(_) => frame.iteration > 0,
        // An input of a nested workflow without a value counts as unconnected.
        WireSource::OuterBack(_) | WireSource::Fed(_) => false,
        WireSource::Slot(_) | WireSource::Outer(_) => true,
    };
    match sources {
        InputSources::None => false,
        InputSources::One(wire) => is_cut(wire),
        InputSources::Many(wires) => plan.wires(wires).iter().any(is_cut),
    }
}

fn resolve_path(value: Value, wire: &WirePlan, name: &Text) -> Result<Value> {
    let Some(path) = &wire.path else { return Ok(value) };
    path.resolve(&value).map_err(|segment| {
        let message =
            format!("the value connected to input `{name}` has no `{segment}` on the path `{path}`");
        Error::missing("connection.path", message)
            .with_hint("check that the output of the source node contains this dot path")
    })
}
