//! Plans a workflow as a flow, in which every connection is a link and every node processes items.
//!
//! ```text
//! no incoming link                   a source
//! streams into streaming inputs      a stage, if the node has that form
//! links into one input               its whole-value form, called for each item
//! links into several inputs          the same, called for each set of joined items
//! ```
//! An ordinary connection carries the same values as in a run, one after the other.

mod cycles;
mod join;
mod member;

use std::sync::Arc;

use kailash_core::{
    Error, Path, Result, Services, Text, Workflow,
    exec::FailurePolicy,
    validate::Issues,
    workflow::{Link, Node, Params},
};

pub(crate) use self::{cycles::colocation_groups, member::FlowMember};
use self::{
    cycles::{cycle_membership, link_settings},
    member::plan_member,
};
use super::{
    bind::{bind_params, missing_inputs},
    compile::{build_body, default_inputs, missing_services, unsupplied_inputs},
    positions::position,
    scope::node_location,
};

/// The plan of a workflow that runs continuously.
#[derive(Clone)]
pub(crate) struct FlowPlan {
    pub(crate) members: Vec<Arc<FlowMember>>,
    pub(crate) links: Vec<FlowLink>,
    /// The failure policy for nodes that do not set their own.
    pub(crate) on_failure: Option<FailurePolicy>,
}

/// A connection of a flow.
#[derive(Clone, PartialEq)]
pub(crate) struct FlowLink {
    pub(crate) from: usize,
    pub(crate) output: usize,
    pub(crate) path: Option<Path>,
    pub(crate) to: usize,
    pub(crate) input: usize,
    pub(crate) link: Link,
}

impl FlowPlan {
    /// Plans `workflow` and builds the bodies of its local nodes with `services`.
    ///
    /// # Errors
    /// Every missing service, invalid parameter and missing input. Otherwise, a body that cannot be built or a node
    /// that is not valid in a flow.
    pub(crate) fn new(
        workflow: &Workflow,
        services: &Services,
        params: &Params,
        is_local: impl Fn(&Text) -> bool,
    ) -> Result<Self, Issues> {
        let missing = missing_services(workflow, services, &is_local);
        if !missing.is_empty() {
            return Err(Issues(missing));
        }
        let cycles = cycle_membership(workflow, &is_local)?;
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
        let members = workflow.nodes().iter().enumerate().map(|(index, node)| {
            let first = input_offsets[index] as usize;
            let inputs = &values[first..first + node.inputs.len()];
            let body = is_local(&node.id).then(|| build_body(node, services)).transpose()?;
            plan_member(workflow, (index, &cycles), body, inputs, &extra).map(Arc::new)
        });
        let links = workflow.edges().iter().map(|edge| FlowLink {
            from: edge.from,
            output: edge.output,
            path: edge.path.clone(),
            to: edge.to,
            input: edge.input,
            link: link_settings(edge),
        });
        let on_failure = workflow.document().on_failure;
        Ok(Self { members: members.collect::<Result<_>>()?, links: links.collect(), on_failure })
    }

    /// Returns whether the nodes of `other` can replace these nodes without any change to the links.
    pub(crate) fn is_replaceable_by(&self, other: &Self) -> bool {
        let members = self.members.iter().zip(&other.members);
        self.members.len() == other.members.len()
            && (&self.links, self.on_failure) == (&other.links, other.on_failure)
            && members.into_iter().all(|(current, other)| current.is_replaceable_by(other))
    }
}

fn node_error(node: &Node, code: &'static str, message: &str) -> Error {
    Error::invalid(code, message.to_owned()).at(node_location(node))
}
