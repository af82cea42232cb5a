//! What a run may be given, as a JSON Schema.

use serde_json::{Map, Value as Json, json};

use super::{OpenInputs, Workflow};
use crate::secrets::mask_json;

impl Workflow {
    /// The JSON Schema (draft 2020-12) of the parameters of a run: the declared inputs by name. A document that declares none
    /// has for each node an object of its inputs, those with a connection included. Defaults that hold a secret are left out.
    #[must_use]
    pub fn input_schema(&self) -> Json {
        self.schema_of(|_, _| true)
    }

    fn schema_of(&self, is_shown: impl Fn(usize, &str) -> bool) -> Json {
        let mut schema = json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema", "title": self.name(), "type": "object",
        });
        let (properties, required) = match self.inputs() {
            Some(declared) => {
                schema["additionalProperties"] = false.into();
                let properties = declared.iter().map(|input| {
                    let mut property = input.draft.schema();
                    if let Some(default) = self.document().parameters.get(&input.draft.name) {
                        property["default"] = serde_json::to_value(default).unwrap_or_default();
                    }
                    (input.draft.name.to_string(), without_secret(&input.draft.name, property))
                });
                let required = declared.iter().filter(|input| input.required);
                (properties.collect(), required.map(|input| input.draft.name.as_str().into()).collect())
            }
            None => self.inputs_of_nodes(is_shown),
        };
        (schema["properties"], schema["required"]) = (Json::Object(properties), Json::Array(required));
        schema
    }

    /// For each node an object of its inputs, and the nodes that need any.
    fn inputs_of_nodes(&self, is_shown: impl Fn(usize, &str) -> bool) -> (Map<String, Json>, Vec<Json>) {
        let (mut properties, mut nodes_in_need) = (Map::new(), Vec::new());
        for (at, node) in self.nodes().iter().enumerate() {
            let (mut inputs, mut required) = (Map::new(), Vec::<Json>::new());
            let ports = node.config.ports.inputs.iter().enumerate();
            for (input, port) in ports.filter(|(_, port)| is_shown(at, &port.name)) {
                let connected = self.edges().iter().any(|edge| edge.to == at && edge.input == input);
                let given = node.config.inputs[input].clone().or_else(|| port.default.clone());
                let mut property = port.kind.schema();
                property["description"] = port.doc.as_str().into();
                if port.required && !connected && given.is_none() {
                    required.push(port.name.as_str().into());
                }
                if let Some(given) = given.and_then(|given| serde_json::to_value(&given).ok()) {
                    property["default"] = given;
                }
                inputs.insert(port.name.to_string(), without_secret(&port.name, property));
            }
            if !required.is_empty() {
                nodes_in_need.push(node.id.as_str().into());
            }
            let of_node = json!({
                "type": "object", "properties": inputs, "required": required,
                "additionalProperties": node.config.ports.open_inputs,
            });
            properties.insert(node.id.to_string(), of_node);
        }
        (properties, nodes_in_need)
    }
}

/// The schema of input `name` without a default that holds a secret. A masked default would be sent back by forms.
fn without_secret(name: &str, mut property: Json) -> Json {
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
    /// [`Workflow::input_schema`] without closed inputs.
    #[must_use]
    pub fn schema(&self) -> Json {
        self.workflow.schema_of(|node, name| self.closed(node, name).is_none())
    }
}
