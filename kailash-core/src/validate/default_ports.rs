//! Infers the ports that a connection leaves out.

use std::collections::HashSet;

use super::Issue;
use crate::{
    Text,
    node::{Input, Ports},
    workflow::{ConnectionDraft, Document, Node},
};

impl Ports {
    /// Returns the index of the output that a node id alone stands for: the only output, or the first if no other one
    /// streams, such as the rows of a reader beside their count.
    #[must_use]
    pub fn default_output(&self) -> Option<usize> {
        let (first, others) = self.outputs.split_first()?;
        (others.is_empty() || first.streams && !others.iter().any(|output| output.streams)).then_some(0)
    }
}

/// The inputs that connections and declared inputs name, as (node, input).
pub(super) struct NamedInputs<'d>(HashSet<(&'d str, &'d str)>);

impl<'d> NamedInputs<'d> {
    /// Collects the inputs only if some connection leaves its input out.
    pub(super) fn of(document: &'d Document) -> Self {
        if document.connections.iter().all(|connection| !connection.input.is_empty()) {
            return Self(HashSet::new());
        }
        let named = document
            .connections
            .iter()
            .filter(|connection| !connection.input.is_empty() && connection.cycle.is_none());
        let connected = named.map(|connection| (connection.to.as_str(), connection.input.as_str()));
        let declared = document.inputs.iter().flatten().flat_map(|input| &input.to);
        Self(connected.chain(declared.map(|(node, input)| (node.as_str(), input.as_str()))).collect())
    }
}

/// Returns `draft` with both ports named.
pub(super) fn complete(
    draft: &ConnectionDraft,
    source: &Node,
    target: &Node,
    named: &NamedInputs<'_>,
) -> Result<ConnectionDraft, Vec<Issue>> {
    let output = if draft.output.is_empty() { default_output(source) } else { Ok(draft.output.clone()) };
    let input =
        if draft.input.is_empty() { default_input(source, target, named) } else { Ok(draft.input.clone()) };
    match (output, input) {
        (Ok(output), Ok(input)) => Ok(ConnectionDraft { output, input, ..draft.clone() }),
        (output, input) => Err(output.err().into_iter().chain(input.err()).collect()),
    }
}

fn default_output(node: &Node) -> Result<Text, Issue> {
    let ports = &node.config.ports;
    let output = ports.default_output().map(|index| ports.outputs[index].name.clone());
    output.ok_or_else(|| unnamed_port(node, "output", ports.outputs.iter().map(|output| &output.name)))
}

/// Among the inputs that neither the config nor a named connection sets: the only one, the only required one, or the
/// only one of those that streams.
fn default_input(source: &Node, node: &Node, named: &NamedInputs<'_>) -> Result<Text, Issue> {
    // A field that accepts any value would silently receive the whole struct.
    if node.registered.takes_fields_of(&source.registered) {
        let message =
            format!("`{}` returns the struct whose fields are the inputs of `{}`", source.id, node.id);
        return Err(
            Issue::error("connection.form", message).hint("take it as a whole: `|AsItem(x): AsItem<T>|`")
        );
    }
    let inputs = node.config.ports.inputs.iter().zip(&node.config.inputs);
    let free = inputs.filter(|(input, value)| value.is_none() && !named.0.contains(&(&node.id, &input.name)));
    let free = free.map(|(input, _)| input);
    let any_required = free.clone().any(|input| input.required);
    let candidates = free.filter(|input| input.required || !any_required);
    let input = only(candidates.clone()).or_else(|| only(candidates.clone().filter(|input| input.streams)));
    input.ok_or_else(|| unnamed_port(node, "input", candidates.map(|input| &input.name)))
}

fn only<'p>(mut inputs: impl Iterator<Item = &'p Input>) -> Option<Text> {
    inputs.next().filter(|_| inputs.next().is_none()).map(|input| input.name.clone())
}

fn unnamed_port<'p>(node: &Node, side: &str, names: impl Iterator<Item = &'p Text>) -> Issue {
    let places: Vec<String> = names.map(|name| format!("{}.{name}", node.id)).collect();
    let issue = Issue::error("connection.form", format!("the connection names no {side} of `{}`", node.id));
    issue.hint(match places.as_slice() {
        [] => "write each end as `node.port`".to_owned(),
        places => format!("name one of: {}", places.join(", ")),
    })
}
