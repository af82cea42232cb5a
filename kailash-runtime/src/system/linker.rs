//! [`Linker`]: chains the nodes of a system with links.

use kailash_core::{
    Text,
    workflow::{Link, Qos},
};

use super::{NodeRef, System};

/// Links nodes: `system.link(&a).to(&b).qos(Qos::Realtime).to(&c)`. If a node has several outgoing links, each receives
/// all its items.
pub struct Linker<'s> {
    system: &'s mut System,
    /// The start of the next link.
    from: NodeRef,
}

impl<'s> Linker<'s> {
    pub(super) fn new(system: &'s mut System, from: NodeRef) -> Self {
        Self { system, from }
    }

    /// Adds a reliable link to `node`, which becomes the start of the next link.
    pub fn to(self, node: &NodeRef) -> Self {
        let Self { system, from } = self;
        let output = output_of(system, &from);
        let input = input_of(system, node);
        system.builder.add_connection(from.id, output, node.id.clone(), input).link(Link::default());
        Self { system, from: NodeRef { port: None, ..node.clone() } }
    }

    /// Sets the quality of service of the last link.
    pub fn qos(self, qos: Qos) -> Self {
        self.by(qos)
    }

    /// Sets the quality of service and the capacity of the last link.
    pub fn by(self, link: impl Into<Link>) -> Self {
        self.system.builder.link(link);
        self
    }
}

/// Returns the output to link: the port that `node` names, else the first streaming output, else the first output.
fn output_of(system: &System, node: &NodeRef) -> Text {
    let ports = system.registry.get(&node.type_name).ok().map(|registered| &registered.spec().ports.outputs);
    let first =
        ports.and_then(|outputs| outputs.iter().find(|port| port.streams).or_else(|| outputs.first()));
    node.port.clone().or_else(|| Some(first?.name.clone())).unwrap_or_default()
}

/// Returns the input to link: the port that `node` names, else the first streaming input, else the first input.
fn input_of(system: &System, node: &NodeRef) -> Text {
    let ports = system.registry.get(&node.type_name).ok().map(|registered| &registered.spec().ports.inputs);
    let first = ports.and_then(|inputs| inputs.iter().find(|port| port.streams).or_else(|| inputs.first()));
    node.port.clone().or_else(|| Some(first?.name.clone())).unwrap_or_default()
}
