//! Compiles the nodes of a workflow, or of one of its cycles, into a scope.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use kailash_core::{
    Error, Result, Text, Workflow,
    exec::NodeOptions,
    node::{Body, Effect, Tap, Whole},
    workflow::{CycleLimits, Edge, Node},
};

use super::{
    RemoteNode, ScopePlan, UnitPlan, UnitWork, WireSource,
    compile::PlanCompiler,
    cost::CostEstimate,
    group::{NodeGroup, group},
    model::{CycleCheck, CyclePlan, ScopeMember},
    order::topological_order,
    pipeline,
    positions::{position, reserve_scope},
    readers::read_taps,
    remote::worker_rules,
    scope_builder::{PendingWire, ScopeBuilder},
    sequence::sequence,
};

/// A workflow that is being compiled into scopes.
pub(super) struct WorkflowSource<'w> {
    pub(super) workflow: &'w Workflow,
    pub(super) bodies: Vec<Option<Body>>,
    pub(super) input_offsets: &'w [u32],
    pub(super) outermost: bool,
    /// Values passed in by the enclosing workflow: (node, input) -> position.
    pub(super) feeds: HashMap<(usize, usize), u32>,
    /// The outputs, as (node, output), that are read as a whole value.
    pub(super) whole_outputs: HashSet<(usize, usize)>,
    /// What the enclosing workflow reads of its nodes.
    pub(super) read_taps: Vec<Tap>,
    /// For each node, whether its body is a scope that calls it for each element of a list, with its options.
    pub(super) is_repeated: Vec<bool>,
}

/// The role of a connection in a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EdgeRole {
    /// A forward edge with both ends inside the scope.
    Forward,
    /// A back edge with both ends inside the scope. It feeds the next iteration.
    Back,
    /// Enters the scope as the outer value at this position.
    Enters(u32),
    /// Enters the scope from the previous iteration of an enclosing cycle.
    EntersBack(u32),
}

impl EdgeRole {
    fn wire_source(self) -> WireSource {
        match self {
            Self::Forward => WireSource::Slot(0),
            Self::Back => WireSource::Back(0),
            Self::Enters(index) => WireSource::Outer(index),
            Self::EntersBack(index) => WireSource::OuterBack(index),
        }
    }

    fn is_back(self) -> bool {
        matches!(self, Self::Back | Self::EntersBack(_))
    }

    /// Returns the role of the same connection inside a cycle that it enters at position `index`.
    fn in_cycle(self, index: u32) -> Self {
        if self.is_back() { Self::EntersBack(index) } else { Self::Enters(index) }
    }
}

/// A connection in a scope: its position in the workflow and its role.
pub(super) type ScopedEdge = (usize, EdgeRole);

impl PlanCompiler<'_> {
    /// Compiles `nodes` of a workflow with their incoming connections.
    pub(super) fn compile_scope(
        &mut self,
        source: &mut WorkflowSource<'_>,
        nodes: &[usize],
        scoped_edges: &[ScopedEdge],
    ) -> Result<ScopePlan> {
        let workflow = source.workflow;
        let count = workflow.nodes().len();
        let edges = workflow.edges();
        let inner: Vec<&Edge> = scoped_edges
            .iter()
            .filter(|(_, role)| *role == EdgeRole::Forward)
            .map(|(index, _)| &edges[*index])
            .collect();
        let groups = group(count, nodes, &inner).map_err(|node| {
            let message = "a stream connection enters or leaves a cycle";
            Error::invalid("connection.stream", message).at(node_location(&workflow.nodes()[node]))
        })?;
        let pairs = inner.iter().map(|edge| (edge.from, edge.to));
        let order = topological_order(count, &groups, &pairs)
            .map_err(|node| stream_loop_error(&workflow.nodes()[node]))?;
        let mut unit_of = vec![u32::MAX; count];
        for (unit, group) in (0_u32..).zip(&order) {
            for node in groups[*group].nodes() {
                unit_of[*node] = unit;
            }
        }
        let mut incoming: Vec<Vec<ScopedEdge>> = vec![Vec::new(); order.len()];
        for (index, role) in scoped_edges {
            let edge = &edges[*index];
            if *role != EdgeRole::Forward || unit_of[edge.from] != unit_of[edge.to] {
                incoming[unit_of[edge.to] as usize].push((*index, *role));
            }
        }
        let mut builder = ScopeBuilder::new(count, source.outermost);
        for (mut incoming, group) in incoming.into_iter().zip(&order) {
            // Values are joined in the order of the document, and those of back edges replace the others.
            incoming.sort_unstable_by_key(|(index, role)| (role.is_back(), *index));
            self.compile_unit(source, &mut builder, &groups[*group], &incoming, scoped_edges, &inner)?;
        }
        let pairs = pairs.map(|(from, to)| (unit_of[from], unit_of[to])).collect();
        let mut plan = builder.finish(pairs);
        plan.workflow = Some(workflow.clone());
        plan.taps.clone_from(&source.read_taps);
        if workflow.document().is_sequential() {
            sequence(&mut plan);
        }
        Ok(plan)
    }

    fn compile_unit(
        &mut self,
        source: &mut WorkflowSource<'_>,
        builder: &mut ScopeBuilder,
        group: &NodeGroup,
        incoming: &[ScopedEdge],
        scoped_edges: &[ScopedEdge],
        inner: &[&Edge],
    ) -> Result<()> {
        let first_input = position(builder.plan.inputs.len());
        let member_start = position(builder.plan.members.len());
        let slot_start = builder.plan.slots;
        let mut open = false;
        let mut suspends = false;
        let mut options = None;
        let (effect, keyed) = combined_effect(source.workflow, group.nodes());
        let work = match group {
            NodeGroup::Single(node) if is_lone_stage(source, *node) => {
                let own = &source.workflow.nodes()[*node].options;
                if !own.is_default() {
                    options = Some(Box::new(own.clone()));
                }
                compile_pipeline(source, builder, &[*node], incoming, &[])?
            }
            NodeGroup::Single(node) => {
                let definition = &source.workflow.nodes()[*node];
                builder.add_member(source.workflow, *node);
                add_inputs(source, builder, *node, incoming);
                open = definition.config.ports.open_inputs;
                let body = source.bodies[*node].take();
                suspends = body.as_ref().is_some_and(|body| body.suspends);
                let whole = body.and_then(|body| body.whole);
                // A body that may suspend stays local: it costs nothing while it waits, and the driver wakes it.
                let host_local = suspends || definition.registered.spec().stays;
                let remote = self.remote.filter(|_| !host_local);
                let work = match (whole, remote) {
                    (Some(Whole::Compute(_) | Whole::Future(_)), Some(remote)) => {
                        let folder = self.services.get();
                        let requirements =
                            RemoteNode::new(source.workflow, *node, folder, &self.enclosing_rules);
                        let body = remote.remote_body(&requirements);
                        self.remote_nodes.push(requirements);
                        UnitWork::Remote(definition.with_computed_inputs(body))
                    }
                    (Some(Whole::Inline(body)), _) => UnitWork::Inline(body),
                    (Some(Whole::Compute(body)), _) => UnitWork::Compute(body),
                    (Some(Whole::Future(body)), _) => UnitWork::Future(body),
                    (Some(Whole::Scope(scope)), _) => {
                        if !source.is_repeated[*node] {
                            reject_options(definition, "a node that holds a workflow")?;
                        }
                        let outer_count = self.enclosing_rules.len();
                        self.enclosing_rules.extend(worker_rules(source.workflow, &definition.id));
                        let read = read_taps(&scope, source.workflow, *node, &source.read_taps);
                        let nested = self.compile_nested(&definition.id, &scope, read)?;
                        self.enclosing_rules.truncate(outer_count);
                        nested
                    }
                    (None, _) => {
                        let message = "it only works on streams: start the workflow as a flow, or add a stream connection";
                        return Err(
                            Error::invalid("node.streams_only", message).at(node_location(definition))
                        );
                    }
                };
                // Only units with options retain their inputs, which a suspension needs.
                let needs_policies =
                    suspends || !definition.options.is_default() && !source.is_repeated[*node];
                options = needs_policies.then(|| Box::new(definition.options.clone()));
                work
            }
            NodeGroup::Cycle(nodes) => self.compile_cycle(source, builder, nodes, incoming, scoped_edges)?,
            NodeGroup::Pipeline(nodes) => {
                for node in nodes {
                    reject_options(&source.workflow.nodes()[*node], "a node with stream connections")?;
                }
                compile_pipeline(source, builder, nodes, incoming, inner)?
            }
        };
        let has_branch = builder.has_branch_from(first_input);
        builder.plan.units.push(UnitPlan {
            work,
            inputs: first_input..position(builder.plan.inputs.len()),
            slots: slot_start..builder.plan.slots,
            members: member_start..position(builder.plan.members.len()),
            successors: 0..0,
            has_branch,
            open,
            plain: false,
            options,
            cost: CostEstimate::default(),
            suspends,
            effect,
            keyed,
        });
        Ok(())
    }

    /// Compiles the nodes of a cycle into a separate scope.
    fn compile_cycle(
        &mut self,
        source: &mut WorkflowSource<'_>,
        builder: &mut ScopeBuilder,
        nodes: &[usize],
        incoming: &[ScopedEdge],
        outer_edges: &[ScopedEdge],
    ) -> Result<UnitWork> {
        let workflow = source.workflow;
        let mut scoped_edges = cycle_edges(workflow, nodes, outer_edges);
        // Dot paths are resolved inside the cycle, so that an error names the right node.
        for (index, (edge_index, role)) in (0_u32..).zip(incoming) {
            let edge = &workflow.edges()[*edge_index];
            let wire = PendingWire {
                from: role.wire_source(),
                node: edge.from,
                output: edge.output,
                path: None,
                joins: false,
            };
            builder.add_passthrough(&workflow.nodes()[edge.to].inputs[edge.input], wire);
            scoped_edges.push((*edge_index, role.in_cycle(index)));
        }
        let mut next = position(incoming.len());
        for node in nodes {
            for (input, name) in workflow.nodes()[*node].inputs.iter().enumerate() {
                if let Some(fed) = source.feeds.get_mut(&(*node, input)) {
                    builder.add_passthrough(name, PendingWire::from_outer(WireSource::Fed(*fed)));
                    *fed = next;
                    next += 1;
                }
            }
        }
        let scope = reserve_scope(&mut self.scopes);
        let plan = self.compile_scope(source, nodes, &scoped_edges)?;
        let member_of =
            |node: usize| plan.members.iter().position(|m| m.node as usize == node).map_or(0, position);
        let back = || {
            scoped_edges
                .iter()
                .filter(|(_, role)| *role == EdgeRole::Back)
                .map(|(index, _)| &workflow.edges()[*index])
        };
        let mut checks: Vec<(usize, CycleCheck)> = Vec::new();
        let mut max_iterations = u32::MAX;
        let mut max_written = u32::MAX;
        for edge in back() {
            let Some((number, cycle)) = edge.cycle.map(|number| (number, &workflow.cycles()[number])) else {
                continue;
            };
            max_iterations = max_iterations.min(cycle.max_iterations);
            if !cycle.fails_at_limit {
                max_written = max_written.min(cycle.max_iterations);
            }
            let member = member_of(edge.from);
            if let Some((_, check)) = checks.iter_mut().find(|(existing, _)| *existing == number) {
                check.members.push(member);
            } else if cycle.convergence.is_some() || cycle.condition.is_some() {
                let convergence = cycle.convergence.clone();
                let condition = cycle.condition.clone();
                checks.push((number, CycleCheck { convergence, condition, members: vec![member] }));
            }
        }
        let checks = checks.into_iter().map(|(_, check)| check).collect();
        let closing = scoped_edges.iter().filter(|(_, role)| *role == EdgeRole::Back);
        let limits = closing
            .map(|(index, _)| CycleLimits::of(&workflow.document().connections[*index]))
            .fold(CycleLimits::default(), CycleLimits::strictest);
        let names = output_names(workflow, &plan);
        let slot_of =
            |edge: &Edge| plan.members[member_of(edge.from) as usize].slots.start + position(edge.output);
        let back_slots = back().map(slot_of).collect();
        let first_slot = builder.plan.slots;
        builder.plan.hidden.extend(plan.hidden.iter().map(|slot| first_slot + slot));
        for member in &plan.members {
            builder.add_member(workflow, member.node as usize);
        }
        self.scopes[scope as usize] = plan;
        Ok(UnitWork::Cycle(Box::new(CyclePlan {
            scope,
            max_iterations,
            fails_at_limit: max_iterations < max_written,
            limits,
            checks,
            names,
            back_slots,
        })))
    }
}

/// Returns whether `node` has only a stage, to which a run passes the items of whole values.
fn is_lone_stage(source: &WorkflowSource<'_>, node: usize) -> bool {
    let has_only_streams = source.bodies[node].as_ref().is_some_and(|body| body.whole.is_none());
    has_only_streams && source.workflow.nodes()[node].registered.spec().streams_lists
}

/// Compiles `nodes`, which the stream connections among `inner` join, into one unit.
fn compile_pipeline(
    source: &mut WorkflowSource<'_>,
    builder: &mut ScopeBuilder,
    nodes: &[usize],
    incoming: &[ScopedEdge],
    inner: &[&Edge],
) -> Result<UnitWork> {
    let member_start = position(builder.plan.members.len());
    let mut has_branch = Vec::with_capacity(nodes.len());
    for node in nodes {
        let first = builder.plan.inputs.len();
        builder.add_member(source.workflow, *node);
        add_inputs(source, builder, *node, incoming);
        has_branch.push(builder.has_branch_from(position(first)));

        for edge in inner.iter().filter(|edge| edge.stream.is_some() && edge.to == *node) {
            builder.plan.inputs[first + edge.input].required = false;
        }
    }

    let plan = pipeline::plan(source, nodes, inner, &has_branch)?;
    builder.hide_streamed_lists(&plan, member_start);
    Ok(UnitWork::Pipeline(Arc::new(plan)))
}

/// Returns the strongest effect of `nodes`, and whether all effectful ones honour idempotency keys.
fn combined_effect(workflow: &Workflow, nodes: &[usize]) -> (Effect, bool) {
    let nodes = || nodes.iter().map(|node| &workflow.nodes()[*node]);
    let has = |effect| nodes().any(|node| node.config.effect == effect);
    let effect = [Effect::Effectful, Effect::Idempotent].into_iter().find(|effect| has(*effect));
    let mut effectful = nodes().filter(|node| node.config.effect == Effect::Effectful);
    (effect.unwrap_or_default(), effectful.all(|node| node.config.honours_key))
}

/// Adds the inputs of `node` with their connections: first a value from the enclosing workflow, then those in
/// `incoming`.
fn add_inputs(source: &WorkflowSource<'_>, builder: &mut ScopeBuilder, node: usize, incoming: &[ScopedEdge]) {
    let definition = &source.workflow.nodes()[node];
    let mut wires: Vec<Vec<PendingWire>> = definition.inputs.iter().map(|_| Vec::new()).collect();
    if !source.feeds.is_empty() {
        for (input, wires) in wires.iter_mut().enumerate() {
            let fed = source
                .feeds
                .get(&(node, input))
                .map(|index| PendingWire::from_outer(WireSource::Fed(*index)));
            wires.extend(fed);
        }
    }
    for (index, role) in incoming {
        let edge = &source.workflow.edges()[*index];
        if edge.to == node {
            let from = role.wire_source();
            let path = edge.path.clone();
            wires[edge.input].push(PendingWire {
                from,
                node: edge.from,
                output: edge.output,
                path,
                joins: edge.joins,
            });
        }
    }
    for (input, wires) in wires.into_iter().enumerate() {
        builder.add_input(definition, input, source.input_offsets[node] + position(input), wires);
    }
}

/// Returns the connections in `outer_edges` that have both ends in `nodes`. Those of the outermost cycles become back
/// edges; all others stay forward edges.
fn cycle_edges(workflow: &Workflow, nodes: &[usize], outer_edges: &[ScopedEdge]) -> Vec<ScopedEdge> {
    let mut member = vec![false; workflow.nodes().len()];
    for node in nodes {
        member[*node] = true;
    }
    let edge = |index: usize| &workflow.edges()[index];
    let is_inside = |index: usize| member[edge(index).from] && member[edge(index).to];
    let inside: Vec<usize> = outer_edges
        .iter()
        .filter(|(index, role)| *role == EdgeRole::Forward && is_inside(*index))
        .map(|(index, _)| *index)
        .collect();
    let cycles: HashSet<usize> = inside.iter().filter_map(|index| edge(*index).cycle).collect();
    let ids: HashSet<&Text> = cycles.iter().map(|cycle| &workflow.cycles()[*cycle].id).collect();
    let outermost = |cycle: usize| {
        let cycle = &workflow.cycles()[cycle];
        cycle.parent.as_ref().is_none_or(|parent| *parent == cycle.id || !ids.contains(parent))
    };
    let has_outermost = cycles.iter().any(|cycle| outermost(*cycle));
    let is_back_edge =
        |index: usize| edge(index).cycle.is_some_and(|cycle| !has_outermost || outermost(cycle));
    inside
        .into_iter()
        .map(|index| (index, if is_back_edge(index) { EdgeRole::Back } else { EdgeRole::Forward }))
        .collect()
}

/// Returns the output names of each member of a scope.
pub(super) fn output_names(workflow: &Workflow, plan: &ScopePlan) -> Vec<Vec<Text>> {
    let names = |member: &ScopeMember| {
        let outputs = workflow.nodes()[member.node as usize].config.ports.outputs.iter();
        outputs.map(|output| output.name.clone()).collect()
    };
    plan.members.iter().map(names).collect()
}

pub(super) fn node_location(node: &Node) -> String {
    format!("node `{}`", node.id)
}

fn reject_options(node: &Node, subject: &str) -> Result<()> {
    // Runs ignore `flow`.
    if (NodeOptions { flow: None, ..node.options.clone() }).is_default() {
        return Ok(());
    }
    let message = format!("{subject} cannot have its own retries, circuit breaker or timeout");
    Err(Error::invalid("node.options", message)
        .at(node_location(node))
        .with_hint("set them on the nodes inside, or set a timeout for the whole run"))
}

fn stream_loop_error(node: &Node) -> Error {
    Error::invalid(
        "connection.stream",
        "nodes joined by streams depend on an outside node that depends on them",
    )
    .at(node_location(node))
    .with_hint("use stream connections on all paths between these nodes, or on none")
}
