//! Turns the connections of a workflow into the links of a flow.

use std::{collections::HashMap, ops::Deref};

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

/// The links of a flow in the order of its document, with an index by node.
#[derive(Clone, PartialEq)]
pub(crate) struct FlowLinks {
    all: Vec<FlowLink>,
    /// For each node, the positions of the links that end there, and of those that start there.
    incoming: Vec<Vec<usize>>,
    outgoing: Vec<Vec<usize>>,
}

impl FlowLinks {
    fn new(all: Vec<FlowLink>, node_count: usize) -> Self {
        let mut incoming = vec![Vec::new(); node_count];
        let mut outgoing = vec![Vec::new(); node_count];
        for (position, link) in all.iter().enumerate() {
            incoming[link.to].push(position);
            outgoing[link.from].push(position);
        }
        Self { all, incoming, outgoing }
    }

    /// Returns the links to the node at `index`.
    pub(crate) fn incoming(&self, index: usize) -> impl ExactSizeIterator<Item = &FlowLink> {
        self.incoming[index].iter().map(|position| &self.all[*position])
    }

    /// Returns the links from the node at `index`.
    pub(crate) fn outgoing(&self, index: usize) -> impl ExactSizeIterator<Item = &FlowLink> {
        self.outgoing[index].iter().map(|position| &self.all[*position])
    }

    /// Returns whether a durable link starts or ends at the node at `index`.
    pub(super) fn has_durable_link(&self, index: usize) -> bool {
        self.incoming(index).chain(self.outgoing(index)).any(FlowLink::is_durable)
    }

    /// Returns the settings of each link. Its ends cannot change, because the index depends on them.
    pub(super) fn settings_mut(&mut self) -> impl Iterator<Item = &mut Link> {
        self.all.iter_mut().map(|link| &mut link.link)
    }
}

impl Deref for FlowLinks {
    type Target = [FlowLink];

    fn deref(&self) -> &[FlowLink] {
        &self.all
    }
}

impl<'l> IntoIterator for &'l FlowLinks {
    type Item = &'l FlowLink;
    type IntoIter = std::slice::Iter<'l, FlowLink>;

    fn into_iter(self) -> Self::IntoIter {
        self.all.iter()
    }
}

impl FlowLink {
    pub(crate) fn is_durable(&self) -> bool {
        self.link.qos == Qos::Durable
    }
}

/// Returns the links of `workflow`. `cycles` holds the cycle of each node.
///
/// # Errors
/// Code `flow.inputs` for two durable links that a checkpoint could not tell apart.
pub(super) fn links_of(workflow: &Workflow, cycles: &[Option<usize>], has_folder: bool) -> Result<FlowLinks> {
    let document = workflow.document();
    let nodes = workflow.nodes();
    let durable = (document.short_form && has_folder).then(|| Qos::Durable.into());
    let default = document.links.or(durable).unwrap_or_default();
    let mut links: Vec<FlowLink> = Vec::with_capacity(workflow.edges().len());
    // The path of the first link between two ports, and whether any other link there has another.
    let mut paths = HashMap::new();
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
        let (first_path, has_several) = paths.entry(ends).or_insert((&edge.path, false));
        *has_several |= **first_path != edge.path;
        if link.qos == Qos::Durable && *has_several {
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
    Ok(FlowLinks::new(links, nodes.len()))
}

/// Returns for each output of the node at `index` whether its lists are split into items.
///
/// # Errors
/// Code `flow.list` if the links of one output disagree.
pub(super) fn split_outputs(workflow: &Workflow, index: usize, links: &FlowLinks) -> Result<Vec<bool>> {
    let node = &workflow.nodes()[index];
    let outputs = node.config.ports.outputs.iter().enumerate().map(|(output, port)| {
        let mut outgoing = links.outgoing(index).filter(|link| link.output == output);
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
