//! Where a document gets the values of its variables from, and the warnings for those without a source.

use std::collections::HashMap;

use super::{has_config_value, input_set::InputSet};
use crate::{
    Text,
    expr::available_names,
    validate::Issue,
    workflow::{DeclaredInput, Document, Edge, Node},
};

/// The maximum number of warnings, each of which searches for a similar name.
pub(super) const MAX_WARNINGS: usize = 100;

/// The sources of values in a validated document.
pub(crate) struct VariableSources<'w> {
    document: &'w Document,
    nodes: &'w [Node],
    pub(super) connected: InputSet,
    /// The declared input that targets each (node, input).
    declared: HashMap<(usize, usize), &'w DeclaredInput>,
}

impl<'w> VariableSources<'w> {
    pub(crate) fn new(
        document: &'w Document,
        nodes: &'w [Node],
        edges: &[Edge],
        inputs: Option<&'w [DeclaredInput]>,
    ) -> Self {
        let inputs = inputs.unwrap_or_default().iter();
        let declared = inputs.flat_map(|input| input.ends.iter().map(move |end| (*end, input))).collect();
        Self { document, nodes, connected: InputSet::connected(nodes, edges), declared }
    }

    /// Whether a connection, the config or a default feeds `input` of `node`.
    pub(super) fn is_bound(&self, node: usize, input: usize) -> bool {
        self.connected.contains(node, input) || has_config_value(&self.nodes[node], input)
    }

    pub(super) fn declaration(&self, node: usize, input: Option<usize>) -> Option<&'w DeclaredInput> {
        self.declared.get(&(node, input?)).copied()
    }

    /// Whether the document's `parameters` or the default of a declared input give `name` of `node` a value.
    pub(super) fn has_default(&self, node: usize, name: &str) -> bool {
        let parameters = &self.document.parameters;
        let target = &self.nodes[node];
        let declared = self.declaration(node, target.input_index(name)).map(|input| &input.draft);
        parameters.contains_key(name)
            || parameters.get(&target.id).is_some_and(|inputs| inputs.get(name).is_some())
            || declared.is_some_and(|input| input.default.is_some() || parameters.contains_key(&input.name))
    }

    /// Warns about variables that no caller can set, because the document declares its inputs or is nested.
    pub(crate) fn warnings(&self, is_nested: bool) -> Vec<Issue> {
        let declares_inputs = self.document.inputs.is_some();
        let is_out_of_reach = |index: usize, name: &str| match self.nodes[index].input_index(name) {
            // The enclosing node may feed any input that exists.
            Some(_) if is_nested => false,
            Some(input) => !self.is_bound(index, input) && self.declaration(index, Some(input)).is_none(),
            None => true,
        };
        let nodes = self.nodes.iter().enumerate();
        nodes
            .flat_map(|(index, node)| node.variables().iter().map(move |variable| (index, variable)))
            .filter(|(_, variable)| declares_inputs || is_nested && variable.required)
            .map(|(index, variable)| (index, &variable.name))
            .filter(|(index, name)| is_out_of_reach(*index, name) && !self.has_default(*index, name))
            .take(MAX_WARNINGS)
            .map(|(index, name)| self.warning(index, name, is_nested))
            .collect()
    }

    fn warning(&self, index: usize, name: &str, is_nested: bool) -> Issue {
        let node = &self.nodes[index];
        let has_source = |(input, _): &(usize, &Text)| {
            // An input beyond the ports exists only because something feeds it.
            *input >= node.config.ports.inputs.len()
                || self.is_bound(index, *input)
                || self.declaration(index, Some(*input)).is_some()
        };
        let inputs = node.inputs.iter().enumerate().filter(has_source);
        let available: Vec<&str> = inputs.map(|(_, name)| name.as_str()).collect();
        let names = available_names("variables", name, &available);
        let hint = match is_nested {
            true => format!("{names}; connect `{name}`, or map an input of the enclosing node to it"),
            false => {
                format!("{names}; connect `{name}`, or add `{}.{name}` to the targets of an input", node.id)
            }
        };
        Issue::warning("input.out_of_reach", format!("nothing provides the variable `{name}`"))
            .hint(hint)
            .in_node(&node.id, &self.document.node_place(index))
    }
}
