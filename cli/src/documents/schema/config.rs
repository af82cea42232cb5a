//! Turns the schema of a node type into that of its `config` in a document.
//!
//! The rules mirror [`RegisteredType::configure`]: a null value counts as absent, an input may get its value from
//! elsewhere, and a number input accepts numeric text.

use kailash_core::{
    Kind, RegisteredType,
    format::{self, Syntax},
};
use kailash_nodes::examples;
use serde_json::{Value as Json, json};

use super::{
    aliases,
    subschemas::{append, visit_all},
};

/// The text that a number input accepts.
const NUMERIC_TEXT: &str = r"^\s*[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?\s*$";

/// The start of a computed value.
const TAG: &str = r"\{\{";

/// Returns the parameters that a config must set: those that are required and are not inputs.
pub(super) fn required_parameters(registered: &RegisteredType) -> Vec<&str> {
    let required = registered.schema()["required"].as_array().into_iter().flatten().filter_map(Json::as_str);
    required.filter(|name| registered.spec().ports.input(name).is_none()).collect()
}

/// Returns the schema of the config of `registered`, to be embedded at the URI fragment `location`.
pub(super) fn schema(registered: &RegisteredType, location: &str) -> Json {
    let spec = registered.spec();
    let required = required_parameters(registered);
    let mut config = registered.schema().clone();
    relocate(&mut config, location);
    for (name, property) in config["properties"].as_object_mut().into_iter().flatten() {
        match spec.ports.input(name).map(|index| spec.ports.inputs[index].kind) {
            Some(Kind::Number) => allow_numeric_text(property),
            Some(Kind::List) => allow_packed_array(property),
            _ => {}
        }
        if !required.contains(&name.as_str()) {
            allow_null(property);
        }
    }
    config["type"] = if required.is_empty() { json!(["object", "null"]) } else { json!("object") };
    config["required"] = json!(required);
    if config["additionalProperties"] == false {
        let message = format!("{} has no such parameter.", spec.name);
        config["additionalProperties"] = json!({"type": "null", "errorMessage": message});
    }
    aliases::add(spec.name, &mut config);
    if let Some(example) = example_config(spec.name) {
        let label = format!("{} example", spec.name);
        config["defaultSnippets"] = json!([{"label": label, "body": snippet_body(&example)}]);
        config["examples"] = json!([example]);
    }
    config
}

/// Turns a root schema into a subschema at `location`, so that its references to itself still resolve.
fn relocate(root: &mut Json, location: &str) {
    if let Some(keywords) = root.as_object_mut() {
        keywords.retain(|keyword, _| keyword != "$schema" && keyword != "$id");
    }
    visit_all(root, &mut |schema| {
        if let Some(Json::String(reference)) = schema.get_mut("$ref")
            && let Some(pointer) = reference.strip_prefix('#')
        {
            *reference = format!("{location}{pointer}");
        }
    });
}

fn allow_numeric_text(property: &mut Json) {
    // A duration has a pattern of its own, which also allows a unit.
    if property.get("type").is_some() && property.get("pattern").is_none() {
        allow_type(property, "string");
        property["pattern"] = json!(NUMERIC_TEXT);
        property["patternErrorMessage"] = json!("Expected a number.");
    }
}

/// Accepts a numeric array in its JSON form, `{"$array": ...}`.
fn allow_packed_array(property: &mut Json) {
    if property.get("type").is_some() {
        allow_type(property, "object");
        let is_packed = json!({"required": ["$array"]});
        append(property, "allOf", json!({"if": is_packed, "else": {"type": ["array", "null"]}}));
    }
}

fn allow_null(property: &mut Json) {
    if has_alternatives(property) {
        add_alternative(property, &json!({"type": "null"}));
    } else {
        allow_type(property, "null");
    }
}

/// Accepts text with a tag for each value in `config`, at any depth, because the short form computes it.
pub(super) fn allow_tags(config: &mut Json) {
    visit_all(config, &mut |schema| {
        for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
            match (keyword.as_str(), value) {
                ("properties", Json::Object(by_name)) => by_name.values_mut().for_each(allow_tag),
                ("items" | "additionalProperties", value) => allow_tag(value),
                _ => {}
            }
        }
    });
}

fn allow_tag(value: &mut Json) {
    // A constant selects a variant, and only an unknown parameter must be null.
    if value.get("const").is_some() || value["type"] == "null" {
        return;
    }
    let tag = json!({"type": "string", "pattern": TAG});
    let types = &value["type"];
    let accepts_text = types.is_null()
        || *types == "string"
        || types.as_array().is_some_and(|all| all.contains(&json!("string")));
    if let Some(Json::Array(alternatives)) = value.get_mut("anyOf") {
        alternatives.push(tag);
    } else if has_alternatives(value) {
        add_alternative(value, &tag);
    } else if let Some(Json::String(pattern)) = value.get_mut("pattern") {
        *pattern = format!("{pattern}|{TAG}");
    } else if !accepts_text {
        allow_type(value, "string");
        value["pattern"] = json!(TAG);
        value["patternErrorMessage"] = json!("Text is accepted here only with a `{{ }}` tag, in format 2.0.");
    }
}

fn has_alternatives(schema: &Json) -> bool {
    ["enum", "const", "oneOf", "anyOf", "$ref"].iter().any(|keyword| schema.get(*keyword).is_some())
}

fn add_alternative(property: &mut Json, alternative: &Json) {
    let mut wrapper = json!({});
    // Editors look for these beside the key, not in its alternatives.
    for keyword in ["description", "default", "doNotSuggest"] {
        if let Some(value) = property.as_object_mut().and_then(|keywords| keywords.remove(keyword)) {
            wrapper[keyword] = value;
        }
    }
    wrapper["anyOf"] = json!([property.take(), alternative]);
    *property = wrapper;
}

/// Adds `name` to the types that `schema` accepts. A schema without `type` accepts it already.
fn allow_type(schema: &mut Json, name: &str) {
    match schema.get_mut("type") {
        Some(Json::Array(names)) if !names.contains(&json!(name)) => names.push(json!(name)),
        Some(single @ Json::String(_)) if *single != name => *single = json!([single.take(), name]),
        _ => {}
    }
}

/// Returns the config of the type's node in its example document.
fn example_config(type_name: &str) -> Option<Json> {
    let document = format::read(examples::find(type_name)?, Syntax::Yaml).ok()?;
    let node = document.nodes.iter().find(|node| node.type_name.as_str() == type_name)?;
    serde_json::to_value(&node.config).ok()
}

/// Returns the body of a snippet that inserts `value`.
///
/// The YAML language server inserts text without quotes and drops empty collections. These therefore become JSON,
/// which a leading `^` inserts verbatim.
fn snippet_body(value: &Json) -> Json {
    match value {
        Json::Array(items) if !items.is_empty() => items.iter().map(snippet_body).collect(),
        Json::Object(fields) if !fields.is_empty() => {
            fields.iter().map(|(key, field)| (key.clone(), snippet_body(field))).collect()
        }
        Json::Bool(_) | Json::Number(_) => value.clone(),
        _ => json!(format!("^{}", value.to_string().replace('\\', r"\\").replace('$', r"\$"))),
    }
}
