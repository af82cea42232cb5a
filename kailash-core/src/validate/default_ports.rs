//! Infers the ports that a connection leaves out.

use std::collections::HashSet;

use super::Issue;
use crate::{
    Kind, NodeConfig, Text,
    computed::ITEM,
    exec::OnError,
    node::{Input, Output, Ports},
    workflow::{ConnectionDraft, ConnectionField, Document, Node},
};

impl Ports {
    /// Returns the index of the output that a node id alone stands for: the only output, or the first if no other one
    /// streams, such as the rows of a reader beside their count.
    #[must_use]
    pub fn default_output(&self) -> Option<usize> {
        default_among(&self.outputs)
    }
}

fn default_among(outputs: &[Output]) -> Option<usize> {
    let (first, others) = outputs.split_first()?;
    (others.is_empty() || first.streams && !others.iter().any(|output| output.streams)).then_some(0)
}

impl NodeConfig {
    /// Among the inputs that neither the config sets nor `is_set` names: the only one, the only required one, or the only
    /// one of those that streams.
    ///
    /// # Errors
    /// The inputs among which the rule cannot choose.
    pub(crate) fn default_input(&self, is_set: impl Fn(&str) -> bool) -> Result<&Input, Vec<&Input>> {
        let inputs = self.ports.inputs.iter().zip(&self.inputs);
        let mut free: Vec<&Input> = inputs
            .filter(|(input, value)| value.is_none() && !is_set(&input.name))
            .map(|(input, _)| input)
            .collect();
        if free.iter().any(|input| input.required) {
            free.retain(|input| input.required);
        }
        only(free.iter().copied())
            .or_else(|| only(free.iter().copied().filter(|input| input.streams)))
            .ok_or(free)
    }
}

impl Node {
    /// Like [`Ports::default_output`], without the output that `on_error` adds.
    pub(crate) fn default_output(&self) -> Option<usize> {
        let outputs = &self.config.ports.outputs;
        let has_errors = self.options.flow.as_ref().is_some_and(|flow| flow.on_error == OnError::Output);
        default_among(&outputs[..outputs.len() - usize::from(has_errors)])
    }

    /// Returns the input that `from` feeds if it names none. A node that needs no data is triggered through `item`.
    ///
    /// # Errors
    /// The required inputs, if there are several.
    pub(crate) fn source_input(&self, is_set: impl Fn(&str) -> bool) -> Result<Text, Vec<&Input>> {
        let is_computed = |name: &str| {
            let computed = self.config.computed.as_ref().zip(self.config.ports.input(name));
            computed.is_some_and(|(computed, input)| computed.computes(input))
        };
        match self.config.default_input(|name| is_set(name) || is_computed(name)) {
            _ if self.item_input().is_some() => Ok(ITEM.into()),
            Ok(input)
                if input.required || !self.is_computed() && (input.streams || input.kind == Kind::Any) =>
            {
                Ok(input.name.clone())
            }
            Err(candidates) if candidates.iter().any(|input| input.required) => Err(candidates),
            _ => Ok(ITEM.into()),
        }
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
    let output = match draft.field {
        ConnectionField::After => Ok(ending_output(source)),
        _ if draft.output.is_empty() => default_output(source, draft.field),
        _ => Ok(draft.output.clone()),
    };
    let input = if draft.input.is_empty() {
        default_input(source, target, named, draft.field)
    } else {
        Ok(draft.input.clone())
    };
    match (output, input) {
        (Ok(output), Ok(input)) => Ok(ConnectionDraft { output, input, ..draft.clone() }),
        (output, input) => Err(output.err().into_iter().chain(input.err()).collect()),
    }
}

/// Returns an output that has a value when `node` ends, if possible one for which no items are collected.
fn ending_output(node: &Node) -> Text {
    let outputs = &node.config.ports.outputs;
    let last = outputs.iter().find(|output| !output.streams && node.item_input().is_none());
    last.or(outputs.first()).map(|output| output.name.clone()).unwrap_or_default()
}

fn default_output(node: &Node, field: ConnectionField) -> Result<Text, Issue> {
    let ports = &node.config.ports;
    let output = node.default_output().map(|index| ports.outputs[index].name.clone());
    output.ok_or_else(|| {
        let mut issue = unnamed_port(node, "output", ports.outputs.iter().map(|output| &output.name));
        if field == ConnectionField::From && !ports.outputs.iter().any(|output| output.streams) {
            issue.hint =
                issue.hint.map(|hint| format!("{hint}; or give `{}` an `into`, to keep its item", node.id));
        }
        issue
    })
}

fn default_input(
    source: &Node,
    node: &Node,
    named: &NamedInputs<'_>,
    field: ConnectionField,
) -> Result<Text, Issue> {
    // A field that accepts any value would silently receive the whole struct.
    if node.registered.takes_fields_of(&source.registered) && !node.config.takes_struct_whole {
        let message =
            format!("`{}` returns the struct whose fields are the inputs of `{}`", source.id, node.id);
        let hint = "set none of its fields, so that the struct arrives whole, or connect each field by name";
        return Err(Issue::error("connection.form", message).hint(hint));
    }
    let is_set = |input: &str| named.0.contains(&(&node.id, input));
    let input = match field == ConnectionField::From || node.is_computed() {
        true => node.source_input(is_set),
        false => node.config.default_input(is_set).map(|input| input.name.clone()),
    };
    input.map_err(|candidates| unnamed_port(node, "input", candidates.iter().map(|input| &input.name)))
}

fn only<'p>(mut inputs: impl Iterator<Item = &'p Input>) -> Option<&'p Input> {
    inputs.next().filter(|_| inputs.next().is_none())
}

fn unnamed_port<'p>(node: &Node, side: &str, names: impl Iterator<Item = &'p Text>) -> Issue {
    let places: Vec<String> = names.map(|name| format!("{}.{name}", node.id)).collect();
    let issue = Issue::error("connection.form", format!("the connection names no {side} of `{}`", node.id));
    issue.hint(match places.as_slice() {
        [] => "write each end as `node.port`".to_owned(),
        places => format!("name one of: {}", places.join(", ")),
    })
}
