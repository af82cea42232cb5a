//! The format-independent model of a diagram: nodes with their category and connections with their labels.

use std::collections::HashMap;

use kailash_core::{
    RegisteredType, Registry,
    node::Ports,
    workflow::{ConnectionDraft, CycleDraft, Document},
};

use crate::{dot, mermaid, svg};

/// The maximum number of nodes in an SVG diagram. A larger diagram would be unreadable.
pub const MAX_DRAWN: usize = 2000;

/// The diagram of a workflow, ready to be rendered.
#[derive(Clone, Debug)]
pub struct Picture {
    /// The name of the workflow.
    pub title: String,
    /// The nodes, in document order.
    pub nodes: Vec<Shape>,
    /// The connections whose source and target both exist.
    pub lines: Vec<Line>,
}

/// A node in a diagram.
#[derive(Clone, Debug)]
pub struct Shape {
    /// The node id.
    pub id: String,
    /// The name of the node type, as written in the document.
    pub kind: String,
    /// The category of the node type; empty if the type is unknown.
    pub category: &'static str,
    /// The summary of the node type.
    pub summary: &'static str,
}

/// A connection in a diagram.
#[derive(Clone, Debug)]
pub struct Line {
    /// The index of the source node.
    pub from: usize,
    /// The output of the source node.
    pub output: String,
    /// The index of the target node.
    pub to: usize,
    /// The input of the target node.
    pub input: String,
    /// Whether the output name and the input name are informative enough to be shown.
    pub named: [bool; 2],
    /// The exit condition of the cycle, if this connection is a back edge.
    pub back: Option<String>,
    /// Whether the connection carries a stream.
    pub stream: bool,
}

/// Common names of a node's only port, which add no information as labels.
const GENERIC_PORT_NAMES: [&str; 8] =
    ["result", "data", "output", "input", "input_data", "item", "text", "value"];

impl Picture {
    /// Builds the diagram of `document`. Also returns the number of connections that refer to a missing node.
    #[must_use]
    pub fn of(document: &Document, registry: &Registry) -> (Self, usize) {
        let types: Vec<Option<&RegisteredType>> =
            document.nodes.iter().map(|node| registry.get(&node.type_name).ok().map(AsRef::as_ref)).collect();
        let nodes = document.nodes.iter().zip(&types).map(|(node, registered)| Shape {
            id: node.id.to_string(),
            kind: node.type_name.to_string(),
            category: registered.map_or("", |registered| registered.spec().category),
            summary: registered.map_or("", |registered| registered.spec().summary),
        });
        let positions: HashMap<&str, usize> =
            document.nodes.iter().enumerate().map(|(index, node)| (node.id.as_str(), index)).collect();
        let line = |draft: &ConnectionDraft| {
            let from = *positions.get(draft.from.as_str())?;
            let to = *positions.get(draft.to.as_str())?;
            let ports = |index: usize| types[index].map(|registered| &registered.spec().ports);
            Some(Line {
                from,
                output: draft.output.to_string(),
                to,
                input: draft.input.to_string(),
                named: [
                    !draft.output.is_empty() && is_informative_output(&draft.output, ports(from)),
                    !draft.input.is_empty() && is_informative_input(&draft.input, ports(to)),
                ],
                back: draft.cycle.as_ref().map(describe_exit_condition),
                stream: draft.stream.is_some(),
            })
        };
        let lines: Vec<Line> = document.connections.iter().filter_map(line).collect();
        let dangling = document.connections.len() - lines.len();
        (Self { title: document.name.to_string(), nodes: nodes.collect(), lines }, dangling)
    }

    /// Renders a self-contained SVG image with a light and a dark style. Rendering time grows with the number of nodes
    /// and connections: see [`MAX_DRAWN`].
    #[must_use]
    pub fn svg(&self) -> String {
        svg::render(self)
    }

    /// Renders a Graphviz digraph.
    #[must_use]
    pub fn dot(&self) -> String {
        dot::render(self)
    }

    /// Renders a Mermaid flowchart.
    #[must_use]
    pub fn mermaid(&self) -> String {
        mermaid::render(self)
    }
}

impl Line {
    /// Returns the label `output → input`, without the names that are not informative.
    pub(crate) fn label(&self) -> String {
        match self.named {
            [true, true] => format!("{} → {}", self.output, self.input),
            [true, false] => self.output.clone(),
            [false, true] => format!("→ {}", self.input),
            [false, false] => String::new(),
        }
    }
}

fn is_informative_output(name: &str, ports: Option<&Ports>) -> bool {
    match ports {
        Some(ports) if ports.outputs.len() <= 1 && ports.output(name).is_some() => false,
        _ => !GENERIC_PORT_NAMES.contains(&name),
    }
}

fn is_informative_input(name: &str, ports: Option<&Ports>) -> bool {
    match ports {
        Some(ports) if ports.inputs.len() <= 1 && ports.input(name).is_some() => false,
        Some(ports) if ports.input(name).is_some_and(|index| ports.inputs[index].required) => {
            ports.inputs.iter().filter(|input| input.required).count() > 1
                && !GENERIC_PORT_NAMES.contains(&name)
        }
        _ => !GENERIC_PORT_NAMES.contains(&name),
    }
}

fn describe_exit_condition(cycle: &CycleDraft) -> String {
    let until = cycle.convergence.as_ref().map(|until| format!("until {until}, "));
    let condition = cycle.condition.as_ref().map(|condition| format!("while {condition}, "));
    let parts = [until.unwrap_or_default(), condition.unwrap_or_default()].concat();
    format!("{parts}at most {}x", cycle.max_iterations)
}
