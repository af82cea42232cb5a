//! The JSON Schema of the config of a node type.

use schemars::{JsonSchema, SchemaGenerator, generate::SchemaSettings};
use serde_json::{Value as Json, json};

use crate::node::Spec;

/// Returns the schema of the static parameters, which are the fields of `T`.
pub(super) fn struct_schema<T: JsonSchema>() -> Json {
    schema_generator().into_root_schema_for::<T>().to_value()
}

fn schema_generator() -> SchemaGenerator {
    SchemaGenerator::new(SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true))
}

/// Returns the whole schema: that of the static parameters, with the inputs of `spec`.
pub(super) fn with_inputs(spec: &Spec, mut schema: Json) -> Json {
    if !schema["properties"].is_object() {
        schema["properties"] = json!({});
    }
    let mut required: Vec<Json> = schema["required"].as_array().cloned().unwrap_or_default();
    for input in spec.ports.inputs.iter() {
        let mut property = input.kind.schema();
        property["description"] = json!(input.doc);
        property["x-input"] = json!(if input.required { "required" } else { "optional" });
        if let Some(default) = &input.default {
            property["default"] = serde_json::to_value(default).unwrap_or(Json::Null);
        }
        schema["properties"][input.name.as_str()] = property;
    }
    required.sort_by_key(|name| name.as_str().map(str::to_owned));
    if !required.is_empty() {
        schema["required"] = Json::Array(required);
    }
    schema["title"] = json!(spec.name);
    schema["description"] = json!(spec.summary);
    schema["type"] = json!("object");
    schema["additionalProperties"] = json!(spec.config_ports);
    schema
}
