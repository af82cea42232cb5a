//! Plans one node of a flow: its stream form, replicas and linked inputs.

use std::{collections::BTreeSet, sync::Arc};

use kailash_core::{
    Kind, Map, Path, Result, Text, Value, Workflow,
    exec::{FlowOptions, NodeOptions},
    node::{Body, Effect, Inputs, StreamAdapter, Streaming, Warmup, Whole},
    workflow::{Edge, Qos},
};

use super::{join::validate_join, node_error};
use crate::plan::{bind::ExtraParams, model::StreamForm, positions::position};

/// A node of a flow.
pub(crate) struct FlowMember {
    pub(crate) id: Text,
    /// The type name and config as written in the document.
    type_name: Text,
    config: Map,
    /// How the node processes items; `None` if it runs in another process.
    pub(crate) form: Option<StreamForm>,
    pub(crate) warmup: Option<Arc<Warmup>>,
    /// The values of the inputs that have no link.
    pub(crate) inputs: Inputs,
    pub(crate) options: NodeOptions,
    pub(crate) flow: FlowOptions,
    /// Whether the node has externally visible effects.
    pub(crate) has_effects: bool,
    /// Whether its whole-value form may suspend, as `Delay` does.
    pub(crate) suspends: bool,
    /// Whether it has a dedicated thread, because it computes or blocks.
    pub(crate) has_thread: bool,
    /// The cycle that the node belongs to, if any. All nodes of a cycle have the same number.
    pub(crate) cycle: Option<usize>,
    /// The inputs that have links.
    pub(crate) ports: Vec<usize>,
    /// The number of replicas, and the path of the item field that selects a replica.
    pub(crate) replicas: usize,
    pub(crate) partition_by: Option<Path>,
    /// The names of its inputs and outputs.
    pub(crate) input_names: Vec<Text>,
    pub(crate) outputs: Vec<Text>,
}

impl FlowMember {
    /// Returns the name of a replica, which is the node id if there is only one.
    pub(crate) fn name(&self, replica: usize) -> Text {
        if self.replicas == 1 { self.id.clone() } else { format!("{}#{}", self.id, replica + 1).into() }
    }

    /// Returns whether the replicas compete for items.
    pub(crate) fn competes(&self) -> bool {
        self.replicas > 1 && self.partition_by.is_none()
    }

    /// Formats the values of the inputs that have no link.
    pub(crate) fn inputs_debug(&self) -> String {
        format!("{:?}", self.inputs)
    }

    /// Returns whether `other` has the same type, config, options and inputs.
    pub(crate) fn same_behavior(&self, other: &Self) -> bool {
        (&self.type_name, &self.config, &self.options) == (&other.type_name, &other.config, &other.options)
            && self.inputs == other.inputs
    }

    /// Returns whether the node needs its thread only while its calls are slow. Replicas exist to compute in parallel.
    pub(crate) fn is_bounded(&self) -> bool {
        self.replicas == 1
            && matches!(&self.form, Some(StreamForm::Adapted { body: Whole::Compute(body), .. }) if body.is_bounded())
    }

    /// Returns whether `other` can replace this node on the same links.
    pub(super) fn is_replaceable_by(&self, other: &Self) -> bool {
        let topology = |node: &Self| {
            let ports = node.ports.clone();
            let names = (node.input_names.clone(), node.outputs.clone());
            (node.id.clone(), node.has_thread, node.is_bounded(), node.cycle, ports, names)
        };
        topology(self) == topology(other) && self.flow == other.flow
    }
}

/// Plans the node at `index`. `values` holds the values of its inputs.
///
/// # Errors
/// The node is not valid in a flow.
pub(super) fn plan_member(
    workflow: &Workflow,
    (index, cycles): (usize, &[Option<usize>]),
    body: Option<Body>,
    values: &[Option<Value>],
    extra: &ExtraParams,
) -> Result<FlowMember> {
    let node = &workflow.nodes()[index];
    let mut inputs: Inputs = values.iter().cloned().collect();
    if let Some(extra) = extra.as_ref().and_then(|extra| extra.get(&position(index))) {
        inputs.set_extra(Arc::clone(extra));
    }
    let blocks = body.as_ref().is_some_and(|body| body.blocks);
    let suspends = body.as_ref().is_some_and(|body| body.suspends);
    let warmup = body.as_ref().and_then(|body| body.ready.clone());
    let form = body.map(|body| stream_form(workflow, (index, cycles), body)).transpose()?;
    let ports = linked_inputs(workflow, index);
    let flow = node.options.flow.clone().unwrap_or_default();
    Ok(FlowMember {
        replicas: replica_count(workflow, index, &flow, &ports)?,
        ports,
        cycle: cycles[index],
        partition_by: flow.partition_by.as_ref().map(|key| Path::parse(key)),
        id: node.id.clone(),
        type_name: workflow.document().nodes[index].type_name.clone(),
        config: workflow.document().nodes[index].config.clone(),
        has_thread: blocks || matches!(form, Some(StreamForm::Adapted { body: Whole::Compute(_), .. })),
        form,
        warmup,
        inputs,
        options: node.options.clone(),
        flow,
        has_effects: node.config.effect != Effect::Pure,
        suspends,
        input_names: node.inputs.clone(),
        outputs: node.config.ports.outputs.iter().map(|output| output.name.clone()).collect(),
    })
}

/// Returns the number of replicas of the node at `index`, whose linked inputs are `ports`.
fn replica_count(workflow: &Workflow, index: usize, flow: &FlowOptions, ports: &[usize]) -> Result<usize> {
    let node = &workflow.nodes()[index];
    let count = flow.replicas.unwrap_or(1) as usize;
    if count > 1 && ports.is_empty() {
        let message = "a source cannot have replicas: each replica would emit all items";
        return Err(node_error(node, "flow.replicas", message));
    }
    if count > 1 && ports.len() > 1 && flow.partition_by.is_none() {
        let message = "items of several inputs that must be joined would reach different replicas";
        let error = node_error(node, "flow.replicas", message);
        return Err(error.with_hint("set `partition_by` to the key that these items share"));
    }
    let is_durable = |edge: &Edge| {
        (edge.from == index || edge.to == index) && edge.stream.is_some_and(|link| link.qos == Qos::Durable)
    };
    if flow.in_order && workflow.edges().iter().any(is_durable) {
        let message = "replicas on durable links each have their own ledger and no common order";
        return Err(node_error(node, "flow.order", message));
    }
    Ok(count)
}

/// Selects the stream form of the node at `index`.
fn stream_form(
    workflow: &Workflow,
    (index, cycles): (usize, &[Option<usize>]),
    body: Body,
) -> Result<StreamForm> {
    let node = &workflow.nodes()[index];
    let reject = |code, message: &str| Err(node_error(node, code, message));
    let links: Vec<&Edge> = workflow.edges().iter().filter(|edge| edge.to == index).collect();
    let is_streamed = |edge: &&Edge| {
        edge.stream.is_some() && node.config.ports.inputs.get(edge.input).is_some_and(|input| input.streams)
    };
    let streamed_count = links.iter().filter(|edge| is_streamed(edge)).count();
    match (body.streaming, body.whole, links.first()) {
        (Some(source @ Streaming::Source(_)), _, None) => {
            let emits_list = |edge: &&Edge| {
                edge.from == index
                    && edge.stream.is_none()
                    && node.config.ports.outputs[edge.output].kind == Kind::List
            };
            if workflow.edges().iter().any(|edge| emits_list(&edge)) {
                let error = node_error(node, "flow.list", "it would emit all its items at once, as a list");
                return Err(error.with_hint("make it a stream connection: `stream: true`"));
            }
            Ok(StreamForm::Native(source))
        }
        (_, _, None) => reject("flow.source", "it has no incoming link and is not a source"),
        (Some(stage @ Streaming::Stage(_)), ..) if streamed_count == links.len() => {
            Ok(StreamForm::Native(stage))
        }
        (_, None | Some(Whole::Scope(_)), _) => reject("flow.stage", "it cannot process items"),
        (_, Some(body_whole), Some(first)) => {
            let is_joined = links.iter().any(|edge| edge.input != first.input);
            if is_joined {
                validate_join(workflow, (index, cycles), &links)?;
            }
            let adapter =
                body.lift.filter(|_| streamed_count > 0 && !is_joined).unwrap_or(StreamAdapter::PerItem);
            Ok(StreamForm::Adapted { body: body_whole, adapter, port: first.input })
        }
    }
}

/// Returns the inputs of the node at `index` that have links.
fn linked_inputs(workflow: &Workflow, index: usize) -> Vec<usize> {
    let ports = workflow.edges().iter().filter(|edge| edge.to == index).map(|edge| edge.input);
    ports.collect::<BTreeSet<_>>().into_iter().collect()
}
