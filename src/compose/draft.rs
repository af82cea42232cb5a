//! The state behind a graph and its handles: a document whose nodes are addressed by index.

use std::collections::HashMap;

use kailash_core::{
    Registry, Text, Value, Workflow, WorkflowBuilder,
    validate::{Issue, Issues},
    workflow::{InputDraft, InputType, NodeDraft},
};

pub(super) struct GraphDraft {
    pub(super) builder: WorkflowBuilder,
    pub(super) registry: Registry,
    /// Mistakes that the document cannot hold. They are reported with those of validation.
    pub(super) issues: Vec<Issue>,
    /// The number of nodes of each type, for their default ids.
    type_counts: HashMap<Text, usize>,
    /// For each node, the number of connections before it was added. Only later ones can refer to it.
    first_connections: Vec<usize>,
    /// The node of each declared output.
    output_nodes: Vec<usize>,
}

impl GraphDraft {
    pub(super) fn new(name: Text, registry: Registry) -> Self {
        Self {
            builder: WorkflowBuilder::new(name),
            registry,
            issues: Vec::new(),
            type_counts: HashMap::new(),
            first_connections: Vec::new(),
            output_nodes: Vec::new(),
        }
    }

    /// Adds a node and returns its index.
    pub(super) fn add(&mut self, type_name: Text, config: Value) -> usize {
        let count = self.type_counts.entry(type_name.clone()).or_default();
        *count += 1;
        let id = if *count == 1 { type_name.clone() } else { format!("{type_name}-{count}").into() };
        self.first_connections.push(self.builder.document().connections.len());
        self.builder.add_node(type_name, id, config);
        self.first_connections.len() - 1
    }

    pub(super) fn id(&self, node: usize) -> Text {
        self.builder.document().nodes[node].id.clone()
    }

    pub(super) fn node_mut(&mut self, node: usize) -> &mut NodeDraft {
        &mut self.builder.document_mut().nodes[node]
    }

    /// Changes the id of a node, and every reference to it.
    pub(super) fn rename(&mut self, node: usize, new: &Text) {
        let document = self.builder.document_mut();
        let old = std::mem::replace(&mut document.nodes[node].id, new.clone());
        let connections = document.connections[self.first_connections[node]..].iter_mut();
        let ends = connections.flat_map(|connection| [&mut connection.from, &mut connection.to]);
        let targets = document.inputs.iter_mut().flatten().flat_map(|input| &mut input.to).map(|(id, _)| id);
        ends.chain(targets).filter(|id| **id == old).for_each(|id| id.clone_from(new));
        for (output, _) in
            document.outputs.iter_mut().flatten().zip(&self.output_nodes).filter(|(_, n)| **n == node)
        {
            output.from = format!("{new}{}", &output.from[old.len()..]).into();
        }
    }

    /// Lets callers set `input` of a node as `name`. Several nodes may share a name.
    pub(super) fn declare_input(&mut self, name: Text, node: usize, input: Text) {
        let id = self.id(node);
        let inputs = self.builder.document_mut().inputs.get_or_insert_default();
        match inputs.iter_mut().find(|declared| declared.name == name) {
            Some(declared) => declared.to.push((id, input)),
            None => inputs.push(InputDraft::new(name, InputType::Any, id, input)),
        }
    }

    /// Declares `output` of a node, or else the default output of its type, as the output `name`.
    pub(super) fn declare_output(&mut self, name: Text, node: usize, output: Option<&Text>) {
        let NodeDraft { id, type_name, .. } = &self.builder.document().nodes[node];
        let ports = self.registry.get(type_name).ok().map(|registered| &registered.spec().ports);
        let default = ports.and_then(|ports| Some(&ports.outputs[ports.default_output()?].name));
        // Validation reports a source without an output, and lists the outputs that exist.
        let from = output.or(default).map_or_else(|| id.clone(), |output| format!("{id}.{output}").into());
        self.builder.output(name, from);
        self.output_nodes.push(node);
    }

    pub(super) fn build(&self) -> Result<Workflow, Issues> {
        let built = self.builder.build(&self.registry);
        if self.issues.is_empty() {
            return built;
        }
        let others = built.err().into_iter().flat_map(|issues| issues.0);
        Err(Issues(self.issues.iter().cloned().chain(others).collect()))
    }
}
