//! Lists the parameters of a node type: inputs from its spec, static parameters from its schema.

use kailash_core::{RegisteredType, node::Role};
use serde_json::Value as Json;

/// An input or static parameter of a node type.
pub(super) struct ParameterInfo {
    /// The name of the parameter.
    pub(super) name: String,
    /// The accepted kind: `text`, `list`, or the values of an enum.
    pub(super) kind: String,
    /// Whether a run requires a value.
    pub(super) required: bool,
    /// The default value, as JSON.
    pub(super) default: Option<String>,
    /// Whether it is read when the workflow is built, and not at each run.
    pub(super) is_static: bool,
    /// Whether items may arrive over a stream connection.
    pub(super) streams: bool,
    /// What its text names, such as a file or an address.
    noun: Option<&'static str>,
    /// The description.
    pub(super) doc: String,
}

impl ParameterInfo {
    fn of_property(name: String, property: &Json, required: bool) -> Self {
        Self {
            name,
            kind: kind(property),
            required,
            default: property.get("default").filter(|default| !default.is_null()).map(Json::to_string),
            is_static: true,
            streams: false,
            noun: None,
            doc: property["description"].as_str().unwrap_or_default().replace('\n', " "),
        }
    }

    /// Returns `required`, `default X` or `optional`.
    pub(super) fn requirement(&self) -> String {
        match (&self.default, self.required) {
            (Some(default), _) => format!("default {default}"),
            (None, true) => "required".to_owned(),
            (None, false) => "optional".to_owned(),
        }
    }

    /// Returns `static` or `input`, and whether it streams.
    pub(super) fn binding(&self) -> &'static str {
        match (self.is_static, self.streams) {
            (true, _) => "static",
            (false, true) => "input, streams",
            (false, false) => "input",
        }
    }

    /// Returns what its text names, as the end of a list of attributes.
    pub(super) fn role_suffix(&self) -> String {
        match self.noun {
            Some(noun) => format!(" ({noun})"),
            None => String::new(),
        }
    }
}

/// Returns the parameters of `registered`: inputs in declaration order, then static parameters, each followed by
/// the keys within it.
pub(super) fn parameters(registered: &RegisteredType) -> Vec<ParameterInfo> {
    let ports = &registered.spec().ports;
    let inputs = ports.inputs.iter().map(|input| ParameterInfo {
        name: input.name.to_string(),
        kind: input.kind.to_string(),
        required: input.required,
        default: input.default.as_ref().and_then(|value| value.to_json().ok()),
        is_static: false,
        streams: input.streams,
        noun: None,
        doc: input.doc.to_string(),
    });
    let mut parameters: Vec<ParameterInfo> = inputs.collect();

    let schema = registered.schema();
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        if ports.input(name).is_none() {
            parameters.push(ParameterInfo::of_property(name.clone(), property, is_required(schema, name)));
            add_nested_keys(&mut parameters, name, property);
        }
    }

    for parameter in &mut parameters {
        parameter.noun = role_at(registered, &parameter.name).and_then(Role::noun);
    }
    parameters
}

/// Returns the role of the parameter at `path`, such as `grants.folders[].path`.
fn role_at(registered: &RegisteredType, path: &str) -> Option<Role> {
    let mut roles = registered.roles();
    for step in path.split('.') {
        roles = roles.entry(step.trim_end_matches("[]"))?;
    }
    roles.role()
}

/// Adds the keys within the setting `path`, such as `registers.NAME.address` or `rules[].when`.
fn add_nested_keys(parameters: &mut Vec<ParameterInfo>, path: &str, schema: &Json) {
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let nested_path = format!("{path}.{name}");
        let nested = ParameterInfo::of_property(nested_path.clone(), property, is_required(schema, name));
        // The forms of a setting may share a key, such as the one that selects the form.
        match parameters.iter_mut().find(|listed| listed.name == nested_path) {
            Some(listed) if listed.kind.split(" | ").any(|kind| kind == nested.kind) => {}
            Some(listed) if property["const"].is_string() => {
                listed.kind = format!("{} | {}", listed.kind, nested.kind);
            }
            Some(_) => {}
            None => parameters.push(nested),
        }
        add_nested_keys(parameters, &nested_path, property);
    }

    if schema["items"].is_object() {
        add_nested_keys(parameters, &format!("{path}[]"), &schema["items"]);
    }
    if schema["additionalProperties"].is_object() {
        add_nested_keys(parameters, &format!("{path}.NAME"), &schema["additionalProperties"]);
    }

    let forms: Vec<&Json> =
        ["anyOf", "oneOf"].iter().filter_map(|key| schema[key].as_array()).flatten().collect();
    let first_new = parameters.len();
    for form in &forms {
        add_nested_keys(parameters, path, form);
    }
    // A key that one of several maps requires is not required of the setting.
    if forms.iter().filter(|form| form["properties"].is_object()).count() > 1 {
        parameters[first_new..].iter_mut().for_each(|parameter| parameter.required = false);
    }
}

fn is_required(schema: &Json, name: &str) -> bool {
    schema["required"].as_array().is_some_and(|names| names.iter().any(|required| required == name))
}

/// Returns the type of a schema property, using Kailash's kind names.
fn kind(property: &Json) -> String {
    let name = |name: &str| match name {
        "string" => "text".to_owned(),
        "boolean" => "bool".to_owned(),
        "integer" => "int".to_owned(),
        "object" => "map".to_owned(),
        "array" => "list".to_owned(),
        other => other.to_owned(),
    };
    if let Some(values) = property["enum"].as_array() {
        let values = values.iter().filter(|value| !value.is_null());
        return values
            .map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
            .collect::<Vec<_>>()
            .join(" | ");
    }
    if let Some(value) = property["const"].as_str() {
        return value.to_owned();
    }
    match &property["type"] {
        Json::String(single) => return name(single),
        Json::Array(several) => {
            let kinds = several.iter().filter_map(Json::as_str).filter(|kind| *kind != "null");
            return kinds.map(name).collect::<Vec<_>>().join(" | ");
        }
        _ => {}
    }
    let choices = ["anyOf", "oneOf"].iter().find_map(|key| property[key].as_array());
    let mut kinds: Vec<String> =
        choices.into_iter().flatten().filter(|choice| choice["type"] != "null").map(kind).collect();
    kinds.retain(|kind| !kind.is_empty());
    kinds.dedup();
    if kinds.is_empty() { "any".to_owned() } else { kinds.join(" | ") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::kind;
    use crate::local::load;

    #[test]
    fn optional_enum_parameters_declare_a_default() {
        let registry = load::registry();
        for registered in registry.types() {
            let schema = registered.schema();
            for (name, property) in schema["properties"].as_object().into_iter().flatten() {
                let required =
                    schema["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
                let is_enum = property["enum"].is_array()
                    || property["oneOf"]
                        .as_array()
                        .is_some_and(|variants| variants.iter().all(|variant| variant["const"].is_string()));
                let is_documented = required || property.get("default").is_some();
                assert!(!is_enum || is_documented, "{} of {}", name, registered.spec().name);
            }
        }
    }

    #[test]
    fn keys_within_a_setting_are_listed_with_their_choices() {
        let registry = load::registry();
        let window =
            registry.types().into_iter().find(|registered| registered.spec().name == "Window").unwrap();

        let listed = super::parameters(window);

        let op = listed.iter().find(|parameter| parameter.name == "metrics.NAME.op").unwrap();
        assert_eq!(
            op.kind,
            "count | sum | mean | min | max | first | last | std | list | time_mean | integral | duration"
        );
        assert!(op.required);
    }

    #[test]
    fn schema_types_map_to_kailash_kinds() {
        assert_eq!(kind(&json!({"type": "string"})), "text");
        assert_eq!(kind(&json!({"type": ["integer", "null"]})), "int");
        assert_eq!(kind(&json!({"anyOf": [{"enum": ["a", "b"]}, {"type": "null"}]})), "a | b");
        assert_eq!(kind(&json!({"oneOf": [{"const": "x"}, {"const": "null"}]})), "x | null");
        assert_eq!(kind(&json!({})), "any");
    }
}
