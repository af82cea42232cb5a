//! The state behind a graph and its handles: a document whose nodes are addressed by index.

use std::collections::BTreeMap;

use kailash_core::{
    Registry, Text, Value, Workflow, WorkflowBuilder,
    validate::{Issue, Issues},
    workflow::{ConnectionDraft, ConnectionField, InputDraft, InputType, NodeDraft},
};

/// The nodes of a connection, and which of its ports are inferred.
struct ConnectionEnds {
    from: usize,
    to: usize,
    omits_output: bool,
    omits_input: bool,
}

pub(super) struct GraphDraft {
    pub(super) builder: WorkflowBuilder,
    pub(super) registry: Registry,
    /// Mistakes that the document cannot hold. They are reported with those of validation.
    pub(super) issues: Vec<Issue>,
    /// The number of nodes of each type, for their default ids.
    type_counts: BTreeMap<Text, usize>,
    /// For each node, the number of connections before it was added. Only later ones can refer to it.
    first_connections: Vec<usize>,
    connection_ends: Vec<ConnectionEnds>,
    /// The nodes of each declared input, and the node of each declared output.
    input_nodes: Vec<Vec<usize>>,
    output_nodes: Vec<usize>,
    was_built: bool,
}

impl GraphDraft {
    pub(super) fn new(name: Text, registry: Registry) -> Self {
        Self {
            builder: WorkflowBuilder::new(name),
            registry,
            issues: Vec::new(),
            type_counts: BTreeMap::new(),
            first_connections: Vec::new(),
            connection_ends: Vec::new(),
            input_nodes: Vec::new(),
            output_nodes: Vec::new(),
            was_built: false,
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

    /// Adds `connection` between the nodes at two indices.
    pub(super) fn connect(&mut self, from: usize, to: usize, mut connection: ConnectionDraft) {
        connection.from = self.id(from);
        connection.to = self.id(to);
        let omits_output = connection.output.is_empty();
        let omits_input = connection.input.is_empty();
        self.builder.document_mut().connections.push(connection);
        self.connection_ends.push(ConnectionEnds { from, to, omits_output, omits_input });
    }

    /// Changes the id of a node, and every reference to it. Another node may have the same id until it is renamed too.
    pub(super) fn rename(&mut self, node: usize, new: &Text) {
        let document = self.builder.document_mut();
        let old = std::mem::replace(&mut document.nodes[node].id, new.clone());
        let first = self.first_connections[node];
        for (connection, ConnectionEnds { from, to, .. }) in
            document.connections[first..].iter_mut().zip(&self.connection_ends[first..])
        {
            for (id, _) in [(&mut connection.from, from), (&mut connection.to, to)]
                .into_iter()
                .filter(|(_, end)| **end == node)
            {
                id.clone_from(new);
            }
        }
        for (input, nodes) in document.inputs.iter_mut().flatten().zip(&self.input_nodes) {
            for ((id, _), _) in input.to.iter_mut().zip(nodes).filter(|(_, target)| **target == node) {
                id.clone_from(new);
            }
        }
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
        if let Some(position) = inputs.iter().position(|declared| declared.name == name) {
            inputs[position].to.push((id, input));
            self.input_nodes[position].push(node);
        } else {
            inputs.push(InputDraft::new(name, InputType::Any, id, input));
            self.input_nodes.push(vec![node]);
        }
    }

    /// Declares `output` of a node, or else its default output, as the output `name`.
    pub(super) fn declare_output(&mut self, name: Text, node: usize, output: Option<&Text>) {
        let id = self.id(node);
        self.builder.output(name, output.map(|output| format!("{id}.{output}").into()).unwrap_or(id));
        self.output_nodes.push(node);
    }

    /// Reports outputs named like another node, whose handle would read the output instead of the node.
    fn shadowed_ids(&self) -> impl Iterator<Item = Issue> {
        let document = self.builder.document();
        let outputs = document.outputs.iter().flatten();
        let shadowing = outputs.filter(|output| {
            output.from != output.name && document.nodes.iter().any(|node| node.id == output.name)
        });
        shadowing.map(|output| {
            Issue::error(
                "output.name",
                format!("the output `{}` has the id of a node as its name", output.name),
            )
            .hint("rename the output or the node")
        })
    }

    /// Moves each connection that `from` can hold there. All those of one node share their link.
    fn use_sources(&mut self) {
        let mut links = BTreeMap::new();
        let connections = self.builder.document_mut().connections.iter_mut().zip(&self.connection_ends);
        for (connection, ends) in connections {
            if connection.field != ConnectionField::After
                && connection.cycle.is_none()
                && (ends.omits_input || connection.stream.is_none())
                && *links.entry(ends.to).or_insert(connection.stream) == connection.stream
            {
                connection.field = ConnectionField::From;
            }
        }
    }

    /// Builds the workflow from the document itself, because a copy would add a quarter to the time.
    pub(super) fn build(&mut self) -> Result<Workflow, Issues> {
        // The graph may have changed since an earlier build named the omitted ports.
        if std::mem::replace(&mut self.was_built, true) {
            for (connection, ends) in
                self.builder.document_mut().connections.iter_mut().zip(&self.connection_ends)
            {
                if ends.omits_output {
                    connection.output = Text::default();
                }
                if ends.omits_input {
                    connection.input = Text::default();
                }
            }
        }
        // Not when they are added, because the graph may take the short form later.
        if self.builder.document().short_form {
            self.use_sources();
        }
        let built = self.builder.build_in_place(&self.registry);
        let mut issues: Vec<Issue> = self.issues.iter().cloned().chain(self.shadowed_ids()).collect();
        if issues.is_empty() {
            return built;
        }
        issues.extend(built.err().into_iter().flat_map(|issues| issues.0));
        Err(Issues(issues))
    }
}
