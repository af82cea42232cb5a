//! Derives the schemas of Rust types for the OpenAPI document.
//!
//! A type with `#[schemars(title = "Name")]` becomes the component `Name`. Any other type is inlined, so the names of
//! Rust types never reach clients. A type must not contain itself.

use schemars::{
    Schema, SchemaGenerator,
    generate::{Contract, SchemaSettings},
    transform::{Transform, transform_subschemas},
};
use serde_json::{Map as JsonMap, Value as Json, json};

/// Returns the schema of a type. A pointer keeps the generic code for each type small.
pub(super) type SchemaSource = fn(&mut SchemaGenerator) -> Schema;

/// The named schemas of the document.
#[derive(Default)]
pub(crate) struct Components(pub(crate) JsonMap<String, Json>);

impl Components {
    /// Returns the schema of a type in a request or in a response, and adds the components that it refers to.
    pub(super) fn derive(&mut self, source: SchemaSource, contract: Contract) -> Json {
        let is_request = contract.is_deserialize();
        let settings = SchemaSettings::draft2020_12().with(|settings| settings.contract = contract);
        let mut generator = settings.into_generator();
        let mut schema = source(&mut generator);
        SchemaResolver { definitions: generator.definitions(), components: self, is_request }
            .transform(&mut schema);
        schema.ensure_object();
        schema.to_value()
    }
}

/// Returns a reference to a component.
pub(crate) fn reference(name: &str) -> Json {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// Resolves the references of a derived schema, and gives it the plain forms that client generators handle best.
struct SchemaResolver<'a> {
    definitions: &'a JsonMap<String, Json>,
    components: &'a mut Components,
    is_request: bool,
}

impl Transform for SchemaResolver<'_> {
    fn transform(&mut self, schema: &mut Schema) {
        transform_subschemas(self, schema);
        let Some(fields) = schema.as_object_mut() else { return };
        let mut json = Json::Object(std::mem::take(fields));
        if let Some(definition) = json["$ref"].as_str().and_then(|target| self.resolve(target)) {
            replace(&mut json, "$ref", definition);
        }
        join_constants(&mut json);
        join_null(&mut json);
        declare_variant_properties(&mut json);
        if !self.is_request {
            forbid_null_where_absent(&mut json);
        }
        if let Some(Json::String(description)) = json.get_mut("description") {
            *description = description.replace("`None`", "`null`");
        }
        // Formats such as `uint8` name Rust types.
        if has_type(&json, "integer") || has_type(&json, "number") {
            remove(&mut json, "format");
        }
        if !self.is_request || (json["default"].is_null() && json["type"][1] != "null") {
            remove(&mut json, "default");
        }
        if let Json::Object(resolved) = json {
            *fields = resolved;
        }
    }
}

impl SchemaResolver<'_> {
    /// Returns the definition at `target`, or a reference to it if it has a title.
    fn resolve(&mut self, target: &str) -> Option<Json> {
        let definition = self.definitions.get(target.strip_prefix("#/$defs/")?)?;
        let mut definition = Schema::try_from(definition.clone()).ok()?;
        self.transform(&mut definition);
        let Some(Json::String(name)) = definition.ensure_object().remove("title") else {
            return Some(definition.to_value());
        };
        // A type that travels both ways gets the schema of the request, which requires fewer members.
        if self.is_request || !self.components.0.contains_key(&name) {
            self.components.0.insert(name.clone(), definition.to_value());
        }
        Some(reference(&name))
    }
}

/// Turns the documented variants of a plain enum into one `enum`.
fn join_constants(schema: &mut Json) {
    let Some(variants) = schema["oneOf"].as_array() else { return };
    let mut values = Vec::new();
    let mut description = schema["description"].as_str().unwrap_or_default().to_owned();
    for variant in variants {
        match (variant["const"].as_str(), variant["enum"].as_array()) {
            (Some(value), _) => {
                values.push(Json::from(value));
                description
                    .extend(variant["description"].as_str().map(|text| format!("\n- `{value}`: {text}")));
            }
            (None, Some(undocumented)) => values.extend_from_slice(undocumented),
            (None, None) => return,
        }
    }
    schema["description"] = description.trim_start().into();
    replace(schema, "oneOf", json!({ "type": "string", "enum": values }));
}

/// Turns the choice between an inlined type and null into a list of types.
fn join_null(schema: &mut Json) {
    let Some(mut other) = alternative_to_null(schema) else { return };
    if other["type"].is_string() && ["const", "oneOf", "anyOf", "not"].iter().all(|key| other[key].is_null())
    {
        other["type"] = json!([other["type"], "null"]);
        if let Some(Json::Array(values)) = other.get_mut("enum") {
            values.push(Json::Null);
        }
        replace(schema, "anyOf", other);
    }
}

/// Makes a struct list the members of its flattened enum, whose variants then only constrain them.
fn declare_variant_properties(schema: &mut Json) {
    if schema["properties"].is_null() {
        return;
    }
    let mut members = Vec::new();
    for variant in schema.get_mut("oneOf").and_then(Json::as_array_mut).into_iter().flatten() {
        remove(variant, "type");
        members.extend(variant["properties"].as_object().cloned().unwrap_or_default());
    }
    for (name, _) in &members {
        // The tag has a constant in each variant.
        let namesakes = members.iter().filter(|(other, _)| other == name);
        let tags: Option<Vec<_>> = namesakes.map(|(_, member)| member.get("const")).collect();
        if schema["properties"][name].is_null() {
            schema["properties"][name] = tags.map_or_else(|| json!({}), |tags| json!({ "enum": tags }));
        }
    }
}

/// A member that a response may omit is omitted instead of null, unless its `type` lists null first.
fn forbid_null_where_absent(schema: &mut Json) {
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    for (name, member) in schema.get_mut("properties").and_then(Json::as_object_mut).into_iter().flatten() {
        if !required.iter().any(|required| required == name) {
            forbid_null(member);
        }
    }
}

/// Turns the schema of an `Option` into that of its value.
pub(super) fn forbid_null(schema: &mut Json) {
    if schema["default"].is_null() {
        remove(schema, "default");
    }
    if let Some(other) = alternative_to_null(schema) {
        replace(schema, "anyOf", other);
    } else if schema["type"][1] == "null" && schema["type"][2].is_null() {
        schema["type"] = schema["type"][0].take();
        if let Some(Json::Array(values)) = schema.get_mut("enum") {
            values.retain(|value| !value.is_null());
        }
    }
}

fn alternative_to_null(schema: &Json) -> Option<Json> {
    match schema["anyOf"].as_array()?.as_slice() {
        [other, null] if null["type"] == "null" => Some(other.clone()),
        _ => None,
    }
}

fn has_type(schema: &Json, name: &str) -> bool {
    schema["type"] == name || schema["type"][0] == name
}

/// Removes a member of an object.
pub(crate) fn remove(object: &mut Json, key: &str) -> Option<Json> {
    object.as_object_mut()?.remove(key)
}

/// Replaces `keyword` with the keywords of `other`.
fn replace(schema: &mut Json, keyword: &str, other: Json) {
    remove(schema, keyword);
    add_missing(schema, other);
}

/// Adds what `schema` lacks at any depth, so that the attributes of a field refine the schema of its type.
fn add_missing(schema: &mut Json, other: Json) {
    if let (Json::Object(fields), Json::Object(others)) = (schema, other) {
        for (key, value) in others {
            match fields.get_mut(&key) {
                Some(own) => add_missing(own, value),
                None => drop(fields.insert(key, value)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use schemars::JsonSchema;
    use serde::Serialize;

    use super::*;

    #[derive(Default, Serialize, JsonSchema)]
    #[schemars(title = "Door")]
    struct DoorResponse {
        state: Option<DoorState>,
        #[serde(skip_serializing_if = "Option::is_none")]
        format: Option<u32>,
    }

    #[derive(Default, Serialize, JsonSchema)]
    enum DoorState {
        /// Not locked.
        #[default]
        Open,
    }

    #[test]
    fn only_titled_types_become_components_and_null_differs_from_absent() {
        let door = DoorResponse { state: Some(DoorState::Open), format: None };
        assert_eq!(json!(door), json!({ "state": "Open" }));
        let mut components = Components::default();
        let schema = components.derive(SchemaGenerator::subschema_for::<DoorResponse>, Contract::Serialize);
        assert_eq!(schema, reference("Door"));
        let properties = json!({
            "state": { "type": ["string", "null"], "enum": ["Open", null], "description": "- `Open`: Not locked." },
            "format": { "type": "integer", "minimum": 0 },
        });
        let expected =
            json!({ "Door": { "type": "object", "required": ["state"], "properties": properties } });
        assert_eq!(Json::Object(components.0), expected);
    }
}
