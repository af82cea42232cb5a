//! Builds one scope: allocates slots node by node and resolves the slot of each connection at the end.

use kailash_core::{Kind, Path, Text, Workflow, workflow::Node};

use super::{
    InputPlan, InputSources, PipelinePlan, ScopePlan, WirePlan, WireSource, model::ScopeMember,
    positions::position,
};

/// A connection whose source slot is not resolved yet.
pub(super) struct PendingWire {
    pub(super) from: WireSource,
    /// The source node, used to resolve the slot.
    pub(super) node: usize,
    pub(super) output: usize,
    pub(super) path: Option<Path>,
    /// See [`Edge::joins`](kailash_core::workflow::Edge::joins).
    pub(super) joins: bool,
}

impl PendingWire {
    /// Creates a wire for a value that the enclosing scope passes in.
    pub(super) fn from_outer(from: WireSource) -> Self {
        Self { from, node: 0, output: 0, path: None, joins: false }
    }
}

/// A scope under construction.
pub(super) struct ScopeBuilder {
    pub(super) plan: ScopePlan,
    /// For each node of the workflow, its first slot in this scope.
    slot_of: Vec<u32>,
    /// The connections of each input, parallel to the plan's inputs.
    pending: Vec<Vec<PendingWire>>,
}

impl ScopeBuilder {
    /// Creates an empty scope for a workflow with `count` nodes.
    pub(super) fn new(count: usize, outermost: bool) -> Self {
        let plan = ScopePlan { outermost, ..ScopePlan::default() };
        Self { plan, slot_of: vec![u32::MAX; count], pending: Vec::new() }
    }

    /// Adds `node` and allocates the slots of its outputs.
    pub(super) fn add_member(&mut self, workflow: &Workflow, node: usize) {
        let definition = &workflow.nodes()[node];
        let first = self.plan.slots;
        self.slot_of[node] = first;
        self.plan.slots += position(definition.config.ports.outputs.len());
        let slots = first..self.plan.slots;
        self.plan.members.push(ScopeMember { id: definition.id.clone(), node: position(node), slots });
    }

    /// Appends input `input` of `node`.
    pub(super) fn add_input(&mut self, node: &Node, input: usize, bound: u32, wires: Vec<PendingWire>) {
        let declared = node.config.ports.inputs.get(input);
        // Any other input only triggers the node, which never sees its value.
        let is_read = declared.is_some() || node.config.ports.open_inputs || node.item_input() == Some(input);
        self.plan.inputs.push(InputPlan {
            sources: InputSources::None,
            bound,
            kind: node.accepted_kind(input),
            required: declared.is_some_and(|declared| declared.required),
            joins: is_read && wires.iter().any(|wire| wire.joins),
        });
        self.plan.input_names.push(node.inputs[input].clone());
        self.pending.push(wires);
    }

    /// Appends an input that a cycle's unit passes through to its inner scope.
    pub(super) fn add_passthrough(&mut self, name: &Text, wire: PendingWire) {
        self.plan.inputs.push(InputPlan {
            sources: InputSources::None,
            bound: u32::MAX,
            kind: Kind::Any,
            required: false,
            joins: false,
        });
        self.plan.input_names.push(name.clone());
        self.pending.push(vec![wire]);
    }

    /// Returns whether a branch connection enters any input from position `first` on.
    pub(super) fn has_branch_from(&self, first: u32) -> bool {
        self.pending[first as usize..].iter().flatten().any(|wire| wire.from.is_branch())
    }

    /// Excludes from the results the collected lists of members that also stream their items. `first` is the first
    /// member of `pipeline`.
    pub(super) fn hide_streamed_lists(&mut self, pipeline: &PipelinePlan, first: u32) {
        let members = self.plan.members[first as usize..].iter().zip(&pipeline.members).enumerate();
        for (index, (member, planned)) in members {
            if pipeline.links.iter().any(|link| link.from == index) {
                let collected =
                    member.slots.clone().zip(&planned.collects).filter(|(_, collects)| **collects);
                self.plan.hidden.extend(collected.map(|(slot, _)| slot));
            }
        }
    }

    /// Resolves the slots of connections and computes the dependencies between units. `pairs` holds the source and
    /// target unit of each inner connection.
    pub(super) fn finish(mut self, mut pairs: Vec<(u32, u32)>) -> ScopePlan {
        let mut reads = vec![0_u32; self.plan.slots as usize];
        for (input, wires) in self.plan.inputs.iter_mut().zip(self.pending) {
            let mut wires: Vec<WirePlan> = wires
                .into_iter()
                .map(|pending| {
                    let slot = || self.slot_of[pending.node] + position(pending.output);
                    let from = match pending.from {
                        WireSource::Slot(_) => WireSource::Slot(slot()),
                        WireSource::Back(_) => WireSource::Back(slot()),
                        outer => outer,
                    };
                    if let WireSource::Slot(slot) | WireSource::Back(slot) = from {
                        reads[slot as usize] += 1;
                    }
                    WirePlan { from, path: pending.path.map(Box::new) }
                })
                .collect();
            input.sources = match wires.len() {
                0 => InputSources::None,
                1 => wires.pop().map_or(InputSources::None, InputSources::One),
                _ => {
                    let first = position(self.plan.wires.len());
                    self.plan.wires.append(&mut wires);
                    InputSources::Many(first..position(self.plan.wires.len()))
                }
            };
        }
        self.plan.reads = reads;
        for unit in &mut self.plan.units {
            let inputs = &self.plan.inputs[unit.inputs.start as usize..unit.inputs.end as usize];
            unit.plain = !unit.open && inputs.iter().all(|input| input.sources.are_plain());
        }
        pairs.retain(|(from, to)| from != to);
        pairs.sort_unstable();
        pairs.dedup();
        self.plan.dependency_counts = vec![0; self.plan.units.len()];
        self.plan.successors = Vec::with_capacity(pairs.len());
        let mut pairs = pairs.into_iter().peekable();
        for (index, unit) in (0_u32..).zip(&mut self.plan.units) {
            let start = position(self.plan.successors.len());
            while let Some((_, to)) = pairs.next_if(|(from, _)| *from == index) {
                self.plan.successors.push(to);
                self.plan.dependency_counts[to as usize] += 1;
            }
            unit.successors = start..position(self.plan.successors.len());
        }
        self.plan
    }
}
