//! Rewrites a workflow of format 1 in the short form.

use std::collections::HashSet;

use super::{ConnectionField, Dialect, Document, Edge, Qos, Workflow};
use crate::{Kind, Map, Registry, Text, Value, WorkflowBuilder, computed::escape_config, format};

impl Workflow {
    /// Returns a document in the short form that means the same as this workflow's, whose types are in `registry`.
    /// Relative paths are unchanged; set [`Document::folder`] if the document is not where they start.
    #[must_use]
    pub fn to_short_form(&self, registry: &Registry) -> Document {
        let mut document = self.document().clone();
        if std::mem::replace(&mut document.short_form, true) {
            return document;
        }
        document.extra.remove("format");
        for (draft, node) in document.nodes.iter_mut().zip(self.nodes()) {
            draft.config = pin_nested_formats(&escape_config(&draft.config, &node.registered, registry));
        }
        let has_streams = self.edges().iter().any(|edge| edge.stream.is_some());
        let is_durable = |edge: &Edge| edge.stream == Some(Qos::Durable.into());
        let is_all_durable = has_streams && self.edges().iter().all(is_durable);
        document.links = (has_streams && !is_all_durable).then(|| Qos::Reliable.into());
        let is_only_flow =
            self.edges().iter().any(|edge| edge.stream.is_some_and(|link| link.qos != Qos::Reliable));
        let default_link = is_only_flow.then(|| document.links.unwrap_or(Qos::Durable.into()));

        let unmovable = self.nodes_with_explicit_connections(has_streams);
        for (connection, edge) in document.connections.iter_mut().zip(self.edges()) {
            if edge.cycle.is_none() && !unmovable.contains(&edge.to) {
                connection.field = ConnectionField::From;
                connection.stream = edge.stream.filter(|link| Some(*link) != default_link);
                connection.extra = Map::new();
            }
        }
        // Issues and stored links refer to connections in the order in which a reader finds them.
        let position = |id: &str| self.position(id);
        document
            .connections
            .sort_by_cached_key(|connection| connection.is_in_node().then(|| position(&connection.to)));
        omit_default_ports(document, registry)
    }

    /// Returns the nodes with a connection that `from` would read differently, or cannot hold.
    fn nodes_with_explicit_connections(&self, has_streams: bool) -> HashSet<usize> {
        let mut links = vec![None; self.nodes().len()];
        let mut connected = HashSet::new();
        let connections = self.edges().iter().zip(&self.document().connections);
        let forward = connections.filter(|(edge, _)| edge.cycle.is_none());
        let unmovable = forward.filter(|(edge, connection)| {
            let output = &self.nodes()[edge.from].config.ports.outputs[edge.output];
            let input = self.nodes()[edge.to].config.ports.inputs.get(edge.input);
            let is_whole_list =
                edge.stream.is_none() && (output.streams || input.is_some_and(|input| input.streams));
            let would_be_split = output.kind == Kind::List && !self.emits_items(edge.from, edge.output);
            let is_further_source = !connected.insert((edge.to, edge.input)) && edge.stream.is_none();
            let would_be_joined = is_further_source && !edge.joins;
            *links[edge.to].get_or_insert(edge.stream) != edge.stream
                || would_be_joined
                || connection.extra.contains_key(crate::import::SDK_RECORD)
                || has_streams && (is_whole_list || would_be_split)
        });
        unmovable.map(|(edge, _)| edge.to).collect()
    }
}

/// Leaves out the ports of each node's only source, if validation finds the same ones.
fn omit_default_ports(mut document: Document, registry: &Registry) -> Document {
    let Ok(workflow) = WorkflowBuilder::from(document.clone()).build(registry) else { return document };
    let mut sources = vec![0_usize; workflow.nodes().len()];
    workflow.edges().iter().for_each(|edge| sources[edge.to] += 1);
    let declared: HashSet<_> =
        workflow.inputs().unwrap_or_default().iter().flat_map(|input| &input.ends).collect();
    for (connection, edge) in document.connections.iter_mut().zip(workflow.edges()) {
        if !connection.is_in_node() {
            continue;
        }
        if edge.path.is_none() && workflow.nodes()[edge.from].default_output() == Some(edge.output) {
            connection.output = Text::default();
        }
        let target = &workflow.nodes()[edge.to];
        let is_set = |name: &str| {
            target.config.ports.input(name).is_some_and(|input| declared.contains(&(edge.to, input)))
        };
        if sources[edge.to] == 1 && target.source_input(is_set).is_ok_and(|input| input == connection.input) {
            connection.input = Text::default();
        }
    }
    document
}

/// Writes each nested document in `config` with its format, because one without takes that of the enclosing document.
fn pin_nested_formats(config: &Map) -> Map {
    fn pin(name: &str, value: &Value) -> Value {
        match value {
            Value::Map(inner)
                if matches!(name, "workflow" | "workflow_dict") && !inner.contains_key("format") =>
            {
                let document = format::document_of(value).ok();
                document
                    .and_then(|inner| format::write(&inner, Dialect::Own).ok())
                    .unwrap_or_else(|| value.clone())
            }
            Value::Map(inner) if name != "workflow" => pin_nested_formats(inner).into(),
            Value::List(items) => items.iter().map(|item| pin("", item)).collect(),
            _ => value.clone(),
        }
    }
    config.iter().map(|(name, value)| (name.clone(), pin(name, value))).collect()
}
