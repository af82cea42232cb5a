//! Plans a workflow as a flow, in which every connection is a link and every node processes items.
//!
//! ```text
//! no link at all                     a setup step, called once before the first item
//! no incoming link                   a source
//! streams into streaming inputs      a stage, if the node has that form
//! links into one input               its whole-value form, called for each item
//! links into several inputs          the same, called for each set of joined items
//! ```
//! An ordinary connection carries the same values as in a run, one after the other.

mod claims;
mod cycles;
mod join;
mod links;
mod member;
mod nested;
mod once;

use std::{collections::HashMap, ops::Range, sync::Arc};

use kailash_core::{
    Error, Result, Services, Text, Workflow,
    exec::FailurePolicy,
    node::{Body, Whole},
    validate::Issues,
    workflow::{DocumentFiles, Node, Params, Qos},
};

pub(crate) use self::{
    cycles::colocation_groups,
    links::FlowLink,
    member::{FlowMember, replica_name},
};
use self::{cycles::cycle_membership, links::FlowLinks};
use super::{
    BodyInterceptor,
    bind::{bind_params, missing_inputs},
    compile::{build_body, default_inputs, missing_services, services_of, unsupplied_inputs},
    positions::position,
    scope::node_location,
};

/// The plan of a workflow that runs continuously.
#[derive(Clone)]
pub(crate) struct FlowPlan {
    /// The name of its document.
    pub(crate) name: Text,
    pub(crate) members: Vec<Arc<FlowMember>>,
    pub(crate) links: FlowLinks,
    /// The index of each node, by its id.
    positions: HashMap<Text, usize>,
    /// The slot of the first replica of each node. Slots number the replicas of all nodes, in the order of the plan.
    first_slots: Vec<usize>,
    pub(crate) setup_step_count: usize,
    /// The number of items that all durable links hold together.
    pub(crate) durable_capacity: usize,
    /// The failure policy for nodes that do not set their own.
    pub(crate) on_failure: Option<FailurePolicy>,
    /// The documents that nodes have read from files. Their configs do not show an edit of one.
    files: DocumentFiles,
}

/// What a runtime gives to the plans of its flows.
#[derive(Clone, Copy)]
pub(crate) struct FlowEnvironment<'r> {
    pub(crate) services: &'r Services,
    /// Whether links can be durable, which is their default in the short form.
    pub(crate) has_storage: bool,
    pub(crate) interceptor: Option<&'r BodyInterceptor>,
    /// Set in a replay: the nodes whose bodies are sources of recorded items.
    pub(crate) stand_ins: Option<&'r [Text]>,
}

impl FlowEnvironment<'_> {
    fn body_of(&self, workflow: &Workflow, index: usize) -> Result<Body> {
        let node = &workflow.nodes()[index];
        let as_call = |body: Body| match body.whole {
            Some(Whole::Scope(_)) => nested::as_call(workflow, index, body, self.services),
            _ => Ok(body),
        };
        // A replay must see the call of a nested workflow, to stop its clock meanwhile.
        let build = || {
            let body = build_body(node, self.services)?;
            if self.stand_ins.is_some() { as_call(body) } else { Ok(body) }
        };
        self.interceptor
            .map_or_else(build, |intercept| intercept(std::slice::from_ref(&node.id), &build))
            .and_then(as_call)
    }
}

/// A workflow with its links, from which the members are planned.
struct FlowGraph<'w> {
    workflow: &'w Workflow,
    links: FlowLinks,
    /// The cycle that each node belongs to.
    cycles: Vec<Option<usize>>,
    stand_ins: &'w [Text],
}

impl FlowGraph<'_> {
    fn incoming(&self, index: usize) -> impl Iterator<Item = &FlowLink> {
        self.links.incoming(index)
    }
}

impl FlowPlan {
    /// Returns the index of the node `id`.
    pub(crate) fn position(&self, id: &str) -> Option<usize> {
        self.positions.get(id).copied()
    }

    /// Returns the slots of the replicas of the node at `index`.
    pub(crate) fn slots(&self, index: usize) -> Range<usize> {
        let first = self.first_slots[index];
        first..first + self.members[index].replicas
    }

    /// Returns the index of the node that has the replica `slot`.
    pub(crate) fn node_of_slot(&self, slot: usize) -> usize {
        self.first_slots.partition_point(|first| *first <= slot) - 1
    }

    /// Returns the indices of the node at `index` and of all nodes that its links lead to, directly or through others.
    pub(crate) fn reached_from(&self, index: usize) -> impl Iterator<Item = usize> + use<> {
        let mut reached = std::collections::BTreeSet::new();
        let mut pending = vec![index];
        while let Some(node) = pending.pop() {
            if reached.insert(node) {
                pending.extend(self.links.outgoing(node).map(|link| link.to));
            }
        }
        reached.into_iter()
    }

    /// Plans `workflow` and builds the bodies of its local nodes. In the short form, setup steps are local to every
    /// process.
    ///
    /// # Errors
    /// Every missing service, invalid parameter and missing input. Otherwise, a body that cannot be built or a node
    /// that is not valid in a flow.
    pub(crate) fn new(
        workflow: &Workflow,
        environment: FlowEnvironment<'_>,
        params: &Params,
        is_local: impl Fn(&Text) -> bool,
    ) -> Result<Self, Issues> {
        let services = &services_of(workflow, environment.services);
        let environment = FlowEnvironment { services, ..environment };
        let missing =
            missing_services(workflow, services, &|node| environment.interceptor.is_none() && is_local(node));
        if !missing.is_empty() {
            return Err(Issues(missing));
        }
        // A plan without local nodes may describe a stored version that is about to be replaced.
        if workflow.nodes().iter().any(|node| is_local(&node.id)) {
            claims::check_claims(workflow)?;
        }
        let mut cycles = cycle_membership(workflow, &is_local)?;
        let links = links::links_of(workflow, &cycles, environment.has_storage)?;
        let stand_ins = environment.stand_ins.unwrap_or_default();
        // A stand-in takes no items, so it opens its cycle.
        for index in stand_ins.iter().filter_map(|node| workflow.position(node)) {
            let opened = cycles[index];
            cycles.iter_mut().filter(|cycle| **cycle == opened).for_each(|cycle| *cycle = None);
        }
        let graph = FlowGraph { workflow, links, cycles, stand_ins };
        let mut values = Vec::new();
        let mut input_offsets = Vec::new();
        for node in workflow.nodes() {
            input_offsets.push(position(values.len()));
            values.extend(default_inputs(node));
        }
        let (extra, mut issues) = bind_params(workflow, &input_offsets, &mut values, params);
        let missing = unsupplied_inputs(workflow, &values, &input_offsets);
        issues.extend(missing_inputs(workflow, &missing, &values, &input_offsets));
        if !issues.is_empty() {
            return Err(Issues(issues));
        }
        let mut setup = once::setup_order(workflow, &graph.links)?;
        let is_unlinked =
            |index: usize| graph.incoming(index).chain(graph.links.outgoing(index)).next().is_none();
        let is_everywhere = |index| workflow.document().short_form && !setup.is_empty() && is_unlinked(index);
        let bodies = workflow.nodes().iter().enumerate().map(|(index, node)| {
            (is_local(&node.id) || is_everywhere(index))
                .then(|| environment.body_of(workflow, index))
                .transpose()
        });
        let bodies = bodies.collect::<Result<Vec<_>>>()?;
        setup.retain(|index| bodies[*index].as_ref().is_some_and(|body| body.whole.is_some()));
        let setup_steps: HashMap<usize, usize> = setup.into_iter().zip(0..).collect();
        let members = bodies.into_iter().enumerate().map(|(index, body)| {
            let first = input_offsets[index] as usize;
            let inputs = &values[first..first + workflow.nodes()[index].inputs.len()];
            graph.plan_member(index, body, setup_steps.get(&index).copied(), inputs, &extra).map(Arc::new)
        });
        let members: Vec<_> = members.collect::<Result<_>>()?;
        let mut links = graph.links;
        if environment.stand_ins.is_some() {
            for durable in links.settings_mut().filter(|link| link.qos == Qos::Durable) {
                durable.capacity.get_or_insert(Qos::Durable.capacity());
                durable.qos = Qos::Reliable;
            }
        }

        let mut first_slots = Vec::with_capacity(members.len());
        let mut slot_count = 0;
        for member in &members {
            first_slots.push(slot_count);
            slot_count += member.replicas;
        }
        Ok(Self {
            name: workflow.document().name.clone(),
            positions: members.iter().map(|member| member.id.clone()).zip(0..).collect(),
            first_slots,
            setup_step_count: setup_steps.len(),
            durable_capacity: links
                .iter()
                .filter(|link| link.is_durable())
                .map(|link| link.link.holds())
                .sum(),
            members,
            links,
            on_failure: workflow.document().on_failure,
            files: workflow.files().clone(),
        })
    }

    pub(crate) fn durable_links(&self) -> impl Iterator<Item = &FlowLink> {
        self.links.iter().filter(|link| link.is_durable())
    }

    /// Returns whether the node at `index` must write checkpoints in a flow with durable links: it has such a link, or
    /// is a source. A source needs them because the nodes behind it resume with their state. A setup step runs at each
    /// start.
    pub(crate) fn needs_ledger(&self, index: usize) -> bool {
        let member = &self.members[index];
        member.setup_step.is_none() && (member.ports.is_empty() || self.links.has_durable_link(index))
    }

    /// Returns whether the nodes of `other` can replace these nodes without any change to the links.
    pub(crate) fn is_replaceable_by(&self, other: &Self) -> bool {
        let members = self.members.iter().zip(&other.members);
        self.members.len() == other.members.len()
            && (&self.links, self.on_failure) == (&other.links, other.on_failure)
            && self.files == other.files
            && members.into_iter().all(|(current, other)| current.is_replaceable_by(other))
    }
}

fn node_error(node: &Node, code: &'static str, message: &str) -> Error {
    Error::invalid(code, message.to_owned()).at(node_location(node))
}
