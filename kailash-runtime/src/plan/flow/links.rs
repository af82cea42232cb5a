//! Turns the connections of a workflow into the links of a flow.

use kailash_core::{
    Kind, Path, Result, Workflow,
    workflow::{ConnectionField, Link, Qos},
};

use super::node_error;

/// The default capacity, in items, of a link that closes a cycle. A node that blocked on it would deadlock.
const BACK_EDGE_CAPACITY: u32 = 1 << 20;

/// A connection of a flow.
#[derive(Clone, PartialEq)]
pub(crate) struct FlowLink {
    pub(crate) from: usize,
    pub(crate) output: usize,
    pub(crate) path: Option<Path>,
    pub(crate) to: usize,
    pub(crate) input: usize,
    pub(crate) link: Link,
    /// Whether its values are the items of a stream. Otherwise each is a whole value, as in a run.
    pub(super) is_stream: bool,
    pub(super) is_back_edge: bool,
    /// Whether its source emits lists, and its target takes their elements.
    pub(super) splits: bool,
}

/// Returns the links of `workflow`. `cycles` holds the cycle of each node.
///
/// # Errors
/// Code `flow.inputs` for two durable links that a checkpoint could not tell apart.
pub(super) fn links_of(
    workflow: &Workflow,
    cycles: &[Option<usize>],
    has_folder: bool,
) -> Result<Vec<FlowLink>> {
    let document = workflow.document();
    let nodes = workflow.nodes();
    let durable = (document.short_form && has_folder).then(|| Qos::Durable.into());
    let default = document.links.or(durable).unwrap_or_default();
    let mut links: Vec<FlowLink> = Vec::with_capacity(workflow.edges().len());
    for (edge, field) in workflow.edges_with_fields().filter(|(_, field)| *field != ConnectionField::After) {
        let is_in_cycle = cycles[edge.from].is_some() && cycles[edge.from] == cycles[edge.to];
        let mut link = edge.stream.unwrap_or(if is_in_cycle && default.qos == Qos::Durable {
            Link::default()
        } else {
            default
        });
        if edge.cycle.is_some() && link.qos.waits() {
            link.capacity.get_or_insert(BACK_EDGE_CAPACITY);
        }
        let target = &nodes[edge.to];
        let takes_items = target.item_input() == Some(edge.input)
            || target.config.ports.inputs.get(edge.input).is_some_and(|input| input.takes_items());
        let splits = field == ConnectionField::From
            && takes_items
            && edge.path.is_none()
            && nodes[edge.from].config.ports.outputs[edge.output].kind == Kind::List
            && !workflow.emits_items(edge.from, edge.output);
        let ends = (edge.from, edge.output, edge.to, edge.input);
        let has_same_ends = |other: &FlowLink| (other.from, other.output, other.to, other.input) == ends;
        if link.qos == Qos::Durable
            && links.iter().any(|other| has_same_ends(other) && other.path != edge.path)
        {
            let error =
                node_error(target, "flow.inputs", "two links bring parts of the same output to one input");
            return Err(error.with_hint("link the whole output, and take it apart with Split"));
        }
        links.push(FlowLink {
            from: edge.from,
            output: edge.output,
            path: edge.path.clone(),
            to: edge.to,
            input: edge.input,
            link,
            is_stream: edge.stream.is_some() || field == ConnectionField::From,
            is_back_edge: edge.cycle.is_some(),
            splits,
        });
    }
    Ok(links)
}

/// Returns for each output of the node at `index` whether its lists are split into items.
///
/// # Errors
/// Code `flow.list` if the links of one output disagree.
pub(super) fn split_outputs(workflow: &Workflow, index: usize, links: &[FlowLink]) -> Result<Vec<bool>> {
    let node = &workflow.nodes()[index];
    let outputs = node.config.ports.outputs.iter().enumerate().map(|(output, port)| {
        let mut outgoing = links.iter().filter(|link| (link.from, link.output) == (index, output));
        let splits = outgoing.next().is_some_and(|link| link.splits);
        if outgoing.all(|link| link.splits == splits) {
            return Ok(splits);
        }
        let message =
            format!("some nodes take the lists of `{}` whole, and others take their elements", port.name);
        Err(node_error(node, "flow.list", &message).with_hint("put a Split before those that take elements"))
    });
    outputs.collect()
}
