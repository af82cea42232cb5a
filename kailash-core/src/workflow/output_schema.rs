//! The JSON Schema of a workflow's outputs.

use serde_json::{Map, Value as Json, json};

use super::{DeclaredOutput, ResultKinds, Workflow};
use crate::Kind;

impl Workflow {
    /// Returns the JSON Schema (draft 2020-12) of the outputs of a completed run: the declared outputs by name. An
    /// output allows null if it has a dot path or depends on a branch. Without declared outputs, the schema has one
    /// optional object per node.
    #[must_use]
    pub fn output_schema(&self) -> Json {
        let mut schema = json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema", "title": self.name(), "type": "object",
            "additionalProperties": false,
        });
        let declared = self.outputs();
        let properties =
            declared.map_or_else(|| self.node_output_schemas(), |all| self.declared_schemas(all));
        schema["properties"] = Json::Object(properties);
        schema["required"] =
            declared.into_iter().flatten().map(|output| output.draft.name.as_str()).collect();
        schema
    }

    fn declared_schemas(&self, declared: &[DeclaredOutput]) -> Map<String, Json> {
        let conditional = self.conditional_nodes();
        let schemas = declared.iter().map(|output| {
            let is_nullable = output.path.is_some()
                || conditional[output.node]
                || self.is_branch(output.node, output.output);
            let mut schema = value_schema(output.kind, is_nullable);
            if let Some(description) = &output.draft.description {
                schema["description"] = description.as_str().into();
            }
            (output.draft.name.to_string(), schema)
        });
        schemas.collect()
    }

    fn node_output_schemas(&self) -> Map<String, Json> {
        let kinds = ResultKinds::new(self.edges());
        let schemas = self.nodes().iter().enumerate().map(|(index, node)| {
            let ports = node.config.ports.outputs.iter().enumerate().filter_map(|(output, port)| {
                let mut schema = value_schema(kinds.get(index, node, output)?, true);
                schema["description"] = port.doc.as_str().into();
                Some((port.name.to_string(), schema))
            });
            let properties: Map<String, Json> = ports.collect();
            (node.id.to_string(), json!({ "type": "object", "properties": properties }))
        });
        schemas.collect()
    }

    /// Returns whether `output` of the node at `index` may have no value although the node succeeds.
    fn is_branch(&self, index: usize, output: usize) -> bool {
        let config = &self.nodes()[index].config;
        !config.node.always_emits(&config.ports.outputs[output].name)
    }

    /// Marks the nodes that a completed run may have skipped: all descendants of a branch.
    fn conditional_nodes(&self) -> Vec<bool> {
        let count = self.nodes().len();
        let mut successors = vec![Vec::new(); count];
        let mut conditional = vec![false; count];
        for edge in self.edges().iter().filter(|edge| edge.cycle.is_none()) {
            successors[edge.from].push(edge.to);
            conditional[edge.to] |= self.is_branch(edge.from, edge.output);
        }
        let mut pending: Vec<usize> = (0..count).filter(|node| conditional[*node]).collect();
        while let Some(node) = pending.pop() {
            for &successor in &successors[node] {
                if !std::mem::replace(&mut conditional[successor], true) {
                    pending.push(successor);
                }
            }
        }
        conditional
    }
}

fn value_schema(kind: Kind, is_nullable: bool) -> Json {
    let mut schema = kind.schema();
    if is_nullable && !matches!(kind, Kind::Any | Kind::Null) {
        let name = schema["type"].take();
        schema["type"] = json!([name, "null"]);
    }
    schema
}
