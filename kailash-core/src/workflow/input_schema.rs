//! The JSON Schema of a workflow's run parameters.

use std::collections::HashSet;

use serde_json::{Map, Value as Json, json};

use super::{OpenInputs, Workflow, variables::UnconnectedVariable};
use crate::{Kind, secrets::mask_json};

impl Workflow {
    /// Returns the JSON Schema (draft 2020-12) of the run parameters: the declared inputs by name. Without declared
    /// inputs, the schema has one object per node with all its inputs, including connected ones, and its
    /// [unconnected variables](Workflow::unconnected_variables). Defaults that contain a secret are omitted.
    #[must_use]
    pub fn input_schema(&self) -> Json {
        self.filtered_schema(|_, _| true)
    }

    fn filtered_schema(&self, is_shown: impl Fn(usize, &str) -> bool) -> Json {
        let mut schema = json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema", "title": self.name(), "type": "object",
        });
        let variables = self.unconnected_variables();
        let (properties, required) = match self.inputs() {
            Some(declared) => {
                schema["additionalProperties"] = false.into();
                let properties = declared.iter().map(|input| {
                    let mut property = input.draft.schema();
                    if let Some(default) = self.document().parameters.get(&input.draft.name) {
                        property["default"] = serde_json::to_value(default).unwrap_or_default();
                    }
                    (input.draft.name.to_string(), strip_secret_default(&input.draft.name, property))
                });
                let needed = variables.iter().filter(|variable| variable.required);
                let needed: HashSet<_> = needed.filter_map(|variable| variable.declared.as_ref()).collect();
                let required =
                    declared.iter().filter(|input| input.required || needed.contains(&input.draft.name));
                (properties.collect(), required.map(|input| input.draft.name.as_str().into()).collect())
            }
            None => self.node_input_schemas(&variables, is_shown),
        };
        (schema["properties"], schema["required"]) = (Json::Object(properties), Json::Array(required));
        schema
    }

    /// Returns a schema of the inputs of each node, and the ids of the nodes that have required inputs.
    fn node_input_schemas(
        &self,
        variables: &[UnconnectedVariable],
        is_shown: impl Fn(usize, &str) -> bool,
    ) -> (Map<String, Json>, Vec<Json>) {
        let mut properties = Map::new();
        let mut required_nodes = Vec::new();
        let mut variables = variables.iter().peekable();
        for (node_index, node) in self.nodes().iter().enumerate() {
            let mut inputs = Map::new();
            let mut required = Vec::<Json>::new();
            let ports = node.config.ports.inputs.iter().enumerate();
            for (input, port) in ports.filter(|(_, port)| is_shown(node_index, &port.name)) {
                let connected = self.edges_to(node_index).any(|(edge, _)| edge.input == input);
                let fallback = node.config.inputs[input].clone().or_else(|| port.default.clone());
                let mut property = port.kind.schema();
                property["description"] = port.doc.as_str().into();
                if port.required && !connected && fallback.is_none() {
                    required.push(port.name.as_str().into());
                }
                if let Some(fallback) = fallback.and_then(|fallback| serde_json::to_value(&fallback).ok()) {
                    property["default"] = fallback;
                }
                inputs.insert(port.name.to_string(), strip_secret_default(&port.name, property));
            }
            while let Some(variable) = variables.next_if(|variable| variable.node == node_index) {
                if variable.is_settable(self) && is_shown(node_index, &variable.name) {
                    inputs.entry(variable.name.as_str()).or_insert_with(variable_schema);
                    required.extend(variable.required.then(|| variable.name.as_str().into()));
                }
            }
            if !required.is_empty() {
                required_nodes.push(node.id.as_str().into());
            }
            let node_schema = json!({
                "type": "object", "properties": inputs, "required": required,
                "additionalProperties": node.config.ports.open_inputs,
            });
            properties.insert(node.id.to_string(), node_schema);
        }
        (properties, required_nodes)
    }
}

fn variable_schema() -> Json {
    let mut property = Kind::Any.schema();
    property["description"] = "A variable of the node.".into();
    property
}

/// Removes the default from the schema of input `name` if it contains a secret. Masking is not enough, because forms
/// would submit the mask.
fn strip_secret_default(name: &str, mut property: Json) -> Json {
    let Some(default) = property.get("default") else { return property };
    let mut masked = json!({ name: { "default": default } });
    mask_json(&mut masked);
    if masked[name]["default"] != *default
        && let Some(fields) = property.as_object_mut()
    {
        fields.remove("default");
    }
    property
}

impl OpenInputs<'_> {
    /// Like [`Workflow::input_schema`], without the closed inputs.
    #[must_use]
    pub fn schema(&self) -> Json {
        self.workflow.filtered_schema(|node, name| self.closed(node, name).is_none())
    }
}
