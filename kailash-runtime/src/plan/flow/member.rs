//! A node of a flow: how it works there.

use std::{collections::BTreeSet, sync::Arc};

use kailash_core::{
    Kind, Map, Path, Result, Text, Value, Workflow,
    exec::{FlowOptions, NodeOptions},
    node::{Body, Effect, Inputs, StreamAdapter, Streaming, Whole},
    workflow::{Edge, Qos},
};

use super::{joined::joined, refused};
use crate::plan::{bind::Extra, compile::position, model::Form};

/// A node of a flow.
pub(crate) struct FlowMember {
    pub(crate) id: Text,
    /// Its type and config, as its author wrote them.
    type_name: Text,
    config: Map,
    /// How it works; none if it does so elsewhere.
    pub(crate) form: Option<Form>,
    /// The values of the inputs that no link leads to.
    pub(crate) inputs: Inputs,
    pub(crate) options: NodeOptions,
    pub(crate) flow: FlowOptions,
    /// Whether running it shows outside.
    pub(crate) acts: bool,
    /// Whether its whole form may suspend, as `Delay` does.
    pub(crate) suspends: bool,
    /// Whether it has a thread of its own, because it computes or blocks.
    pub(crate) has_thread: bool,
    /// The cycle that it is on, if it is on one: the same number for all of its nodes.
    pub(crate) circle: Option<usize>,
    /// The inputs that links lead to.
    pub(crate) ports: Vec<usize>,
    /// How many of it work, and what of an item decides which of them takes it.
    pub(crate) replicas: usize,
    pub(crate) partition_by: Option<Path>,
    /// The names of its inputs and outputs.
    pub(crate) input_names: Vec<Text>,
    pub(crate) outputs: Vec<Text>,
}

impl FlowMember {
    /// What one of its replicas is called: the node, if there is one only.
    pub(crate) fn name(&self, replica: usize) -> Text {
        if self.replicas == 1 { self.id.clone() } else { format!("{}#{}", self.id, replica + 1).into() }
    }

    /// Whether its replicas take items from each other.
    pub(crate) fn competes(&self) -> bool {
        self.replicas > 1 && self.partition_by.is_none()
    }

    /// What it is given beside items, as a text.
    pub(crate) fn given(&self) -> String {
        format!("{:?}", self.inputs)
    }

    /// Whether `other` does the same as this.
    pub(crate) fn does_the_same(&self, other: &Self) -> bool {
        (&self.type_name, &self.config, &self.options) == (&other.type_name, &other.config, &other.options)
            && self.inputs == other.inputs
    }

    /// Whether it needs its thread only while its calls are slow. Replicas are there to compute in parallel.
    pub(crate) fn is_bounded(&self) -> bool {
        self.replicas == 1
            && matches!(&self.form, Some(Form::Lifted { body: Whole::Compute(body), .. }) if body.is_bounded())
    }

    /// Whether `other` can work in its place, at the same links.
    pub(super) fn has_place_for(&self, other: &Self) -> bool {
        let place = |node: &Self| {
            let (ports, names) = (node.ports.clone(), (node.input_names.clone(), node.outputs.clone()));
            (node.id.clone(), node.has_thread, node.is_bounded(), node.circle, ports, names)
        };
        place(self) == place(other) && self.flow == other.flow
    }
}

/// The node at `at`, whose inputs have the values `given`.
///
/// # Errors
/// Why it cannot work in a flow.
pub(super) fn member(
    workflow: &Workflow,
    (at, circles): (usize, &[Option<usize>]),
    body: Option<Body>,
    given: &[Option<Value>],
    extra: &Extra,
) -> Result<FlowMember> {
    let node = &workflow.nodes()[at];
    let mut inputs: Inputs = given.iter().cloned().collect();
    if let Some(extra) = extra.as_ref().and_then(|extra| extra.get(&position(at))) {
        inputs.set_extra(Arc::clone(extra));
    }
    let blocks = body.as_ref().is_some_and(|body| body.blocks);
    let suspends = body.as_ref().is_some_and(|body| body.suspends);
    let form = body.map(|body| form(workflow, (at, circles), body)).transpose()?;
    let (ports, flow) = (ports(workflow, at), node.options.flow.clone().unwrap_or_default());
    Ok(FlowMember {
        replicas: replicas(workflow, at, &flow, &ports)?,
        ports,
        circle: circles[at],
        partition_by: flow.partition_by.as_ref().map(|key| Path::parse(key)),
        id: node.id.clone(),
        type_name: workflow.document().nodes[at].type_name.clone(),
        config: workflow.document().nodes[at].config.clone(),
        has_thread: blocks || matches!(form, Some(Form::Lifted { body: Whole::Compute(_), .. })),
        form,
        inputs,
        options: node.options.clone(),
        flow,
        acts: node.config.effect != Effect::Pure,
        suspends,
        input_names: node.inputs.clone(),
        outputs: node.config.ports.outputs.iter().map(|output| output.name.clone()).collect(),
    })
}

/// How many replicas the node at `at` has, whose inputs `ports` links lead to.
fn replicas(workflow: &Workflow, at: usize, flow: &FlowOptions, ports: &[usize]) -> Result<usize> {
    let node = &workflow.nodes()[at];
    let count = flow.replicas.unwrap_or(1) as usize;
    if count > 1 && ports.is_empty() {
        let message = "each replica of a source would make all of its items";
        return Err(refused(node, "flow.replicas", message));
    }
    if count > 1 && ports.len() > 1 && flow.partition_by.is_none() {
        let message = "items of several inputs that belong together would go to different replicas";
        let error = refused(node, "flow.replicas", message);
        return Err(error.with_hint("`partition_by` says by what they belong together"));
    }
    let is_durable = |edge: &Edge| {
        (edge.from == at || edge.to == at) && edge.stream.is_some_and(|link| link.qos == Qos::Durable)
    };
    if flow.in_order && workflow.edges().iter().any(is_durable) {
        let message = "replicas at durable links have a ledger each, and no common order";
        return Err(refused(node, "flow.order", message));
    }
    Ok(count)
}

/// How the node at `at` works.
fn form(workflow: &Workflow, (at, circles): (usize, &[Option<usize>]), body: Body) -> Result<Form> {
    let node = &workflow.nodes()[at];
    let refuse = |code, message: &str| Err(refused(node, code, message));
    let links: Vec<&Edge> = workflow.edges().iter().filter(|edge| edge.to == at).collect();
    let takes_items = |edge: &&Edge| {
        edge.stream.is_some() && node.config.ports.inputs.get(edge.input).is_some_and(|input| input.streams)
    };
    let items = links.iter().filter(|edge| takes_items(edge)).count();
    match (body.streaming, body.whole, links.first()) {
        (Some(source @ Streaming::Source(_)), _, None) => {
            let gives_list = |edge: &&Edge| {
                edge.from == at
                    && edge.stream.is_none()
                    && node.config.ports.outputs[edge.output].kind == Kind::List
            };
            if workflow.edges().iter().any(|edge| gives_list(&edge)) {
                let error = refused(node, "flow.list", "it would give all its items at once, as a list");
                return Err(error.with_hint("make it a stream connection: `stream: true`"));
            }
            Ok(Form::Own(source))
        }
        (_, _, None) => refuse("flow.source", "nothing leads to it, and it makes no items itself"),
        (Some(stage @ Streaming::Stage(_)), ..) if items == links.len() => Ok(Form::Own(stage)),
        (_, None | Some(Whole::Scope(_)), _) => refuse("flow.stage", "it cannot take items"),
        (_, Some(body_whole), Some(first)) => {
            let is_joined = links.iter().any(|edge| edge.input != first.input);
            if is_joined {
                joined(workflow, (at, circles), &links)?;
            }
            let lift = body.lift.filter(|_| items > 0 && !is_joined).unwrap_or(StreamAdapter::PerItem);
            Ok(Form::Lifted { body: body_whole, lift, port: first.input })
        }
    }
}

/// The inputs of the node at `at` that links lead to.
fn ports(workflow: &Workflow, at: usize) -> Vec<usize> {
    let ports = workflow.edges().iter().filter(|edge| edge.to == at).map(|edge| edge.input);
    ports.collect::<BTreeSet<_>>().into_iter().collect()
}
