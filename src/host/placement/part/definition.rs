//! Plans the nodes of a part from the record of its flow.

use std::collections::BTreeSet;

use kailash_core::{Error, Map, Result, Text, Value, Workflow, format::document_of, workflow::Params};
use kailash_edge::orchestration::FlowSpec;
use kailash_runtime::standby::MovablePart;

use super::super::agent::Agent;
use crate::host::{
    caller_params::{self, InputRights},
    flows::invalid_flow,
};

/// A part in one version of its flow.
pub(super) struct PartDefinition {
    pub(super) version: u32,
    pub(super) part: MovablePart,
    /// The other parts that send items to this one.
    pub(super) producers: BTreeSet<Text>,
}

impl PartDefinition {
    /// Builds the nodes of `part` with the node types and the policy of this host. Blocks.
    pub(super) fn new(agent: &Agent, flow: &FlowSpec, part: &Text) -> Result<Self> {
        let (workflow, params) = build_workflow(agent, &flow.document, flow.parameters.clone())?;
        let nodes =
            &flow.parts.get(part).ok_or_else(|| Error::internal("a flow lacks one of its parts"))?.nodes;
        let planned = agent
            .runtime
            .plan_part(&workflow, &params, nodes)
            .map_err(|issues| invalid_flow(&issues.into()))?;
        let id = |index: usize| &workflow.nodes()[index].id;
        let senders: BTreeSet<_> = workflow
            .edges()
            .iter()
            .filter(|edge| nodes.contains(id(edge.to)))
            .map(|edge| id(edge.from))
            .collect();
        let producers = flow
            .parts
            .iter()
            .filter(|(name, spec)| *name != part && spec.nodes.iter().any(|node| senders.contains(node)));
        Ok(Self {
            version: flow.version,
            part: planned,
            producers: producers.map(|(name, _)| name.clone()).collect(),
        })
    }
}

/// Builds a stored document and its parameters on this host.
pub(in super::super) fn build_workflow(
    agent: &Agent,
    document: &Value,
    parameters: Map,
) -> Result<(Workflow, Params)> {
    let build = || {
        let workflow = agent.workflows.build(document_of(document)?)?;
        let params = caller_params::params(&workflow, parameters, InputRights::All)?;
        Ok((workflow, params))
    };
    build().map_err(|issues: kailash_core::validate::Issues| invalid_flow(&issues.into()))
}
