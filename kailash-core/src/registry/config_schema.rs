//! The JSON Schema of the config of a node type.

use schemars::{JsonSchema, SchemaGenerator, generate::SchemaSettings};
use serde_json::{Value as Json, json};

use crate::node::{ROLE_KEY, Spec};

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
        add_entry_roles(spec, &input.name, &mut property);
        schema["properties"][input.name.as_str()] = property;
    }
    // Types that share a config struct may differ in the role of one field.
    for (name, role) in &spec.roles {
        if let Some(property) = schema["properties"].get_mut(name.as_str()) {
            property[ROLE_KEY] = role.to_json();
        }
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

/// Adds the roles of the entries in the input `name` to its `property`. They have no schema, and are listed by path.
fn add_entry_roles(spec: &Spec, name: &str, property: &mut Json) {
    for (path, role) in &spec.roles {
        if let Some((input, entry)) = path.split_once('.')
            && input == name
        {
            property["x-entry-roles"][entry] = role.to_json();
        }
    }
}
