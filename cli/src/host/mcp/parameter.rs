//! The parameters of tools. One description gives both the JSON Schema and the check of an argument.

use kailash_core::validate::Issue;
use serde_json::{Map, Value as Json, json};

/// The arguments of a call, by name.
pub(super) type ToolArguments = Map<String, Json>;

const MAX_NAME_CHARS: usize = 256;

/// The values that a parameter takes.
#[derive(Clone, Copy)]
pub(super) enum ArgumentType {
    /// A text that can be a segment of a path.
    Name,
    OneOf(&'static [&'static str]),
    /// An integer in an inclusive range.
    Integer(u32, u32),
    /// A number of seconds from zero to a maximum.
    Seconds(u32),
    Object,
    /// An object of texts.
    Labels,
    /// An object, or the text of a JSON or YAML file.
    Document,
    Any,
}

/// A parameter of a tool.
#[derive(Clone, Copy)]
pub(super) struct ToolParameter {
    pub(super) name: &'static str,
    takes: ArgumentType,
    is_required: bool,
    description: &'static str,
}

pub(super) const fn required(name: &'static str, takes: ArgumentType, about: &'static str) -> ToolParameter {
    ToolParameter { name, takes, is_required: true, description: about }
}

pub(super) const fn optional(name: &'static str, takes: ArgumentType, about: &'static str) -> ToolParameter {
    ToolParameter { name, takes, is_required: false, description: about }
}

impl ArgumentType {
    fn schema(self) -> Json {
        match self {
            Self::Name => json!({ "type": "string", "minLength": 1, "maxLength": MAX_NAME_CHARS }),
            Self::OneOf(words) => json!({ "type": "string", "enum": words }),
            Self::Integer(min, max) => json!({ "type": "integer", "minimum": min, "maximum": max }),
            Self::Seconds(max) => json!({ "type": "number", "minimum": 0, "maximum": max }),
            Self::Object => json!({ "type": "object" }),
            Self::Labels => json!({ "type": "object", "additionalProperties": { "type": "string" } }),
            Self::Document => json!({ "anyOf": [{ "type": "object" }, { "type": "string" }] }),
            Self::Any => json!({}),
        }
    }

    /// Returns what `value` must be, if it is something else.
    fn mismatch(self, value: &Json) -> Option<String> {
        let within = |min: u32, max: u32| value.as_f64().filter(|n| (min.into()..=max.into()).contains(n));
        // A URL loses the segments `.` and `..` even if they are encoded, and would then name another route.
        let is_name = |text: &str| !matches!(text, "" | "." | "..") && text.chars().count() <= MAX_NAME_CHARS;
        let (is_valid, expected) = match self {
            Self::Name => (
                value.as_str().is_some_and(is_name),
                format!("a text of 1 to {MAX_NAME_CHARS} characters other than `.` and `..`"),
            ),
            Self::OneOf(words) => {
                (words.iter().any(|word| value == word), format!("one of {}", words.join(", ")))
            }
            Self::Integer(min, max) => (
                within(min, max).is_some_and(|n| n.fract() == 0.0),
                format!("an integer from {min} to {max}"),
            ),
            Self::Seconds(max) => (within(0, max).is_some(), format!("a number from 0 to {max}")),
            Self::Object => (value.is_object(), "an object".to_owned()),
            Self::Labels => (
                value.as_object().is_some_and(|labels| labels.values().all(Json::is_string)),
                "an object of texts".to_owned(),
            ),
            Self::Document => (value.is_object() || value.is_string(), "an object or a text".to_owned()),
            Self::Any => return None,
        };
        (!is_valid).then_some(expected)
    }
}

/// Returns the JSON Schema of an object with `parameters`.
pub(super) fn input_schema(parameters: &[ToolParameter]) -> Map<String, Json> {
    let properties = parameters.iter().map(|parameter| {
        let mut schema = parameter.takes.schema();
        schema["description"] = parameter.description.into();
        (parameter.name.to_owned(), schema)
    });
    let required = parameters.iter().filter(|parameter| parameter.is_required);
    Map::from_iter([
        ("type".to_owned(), "object".into()),
        ("properties".to_owned(), Json::Object(properties.collect())),
        ("required".to_owned(), required.map(|parameter| parameter.name).collect()),
        ("additionalProperties".to_owned(), false.into()),
    ])
}

/// Checks `arguments`. Models often send null for an argument that they omit, so null counts as absent, except for a
/// parameter that takes any value.
pub(super) fn check(parameters: &[ToolParameter], arguments: &mut ToolArguments) -> Result<(), Box<Issue>> {
    let invalid = |message: String| {
        let names: Vec<_> = parameters.iter().map(|parameter| parameter.name).collect();
        let names = if names.is_empty() { "no arguments".to_owned() } else { names.join(", ") };
        Box::new(Issue::error("mcp.argument", message).hint(format!("the tool takes {names}")))
    };
    if let Some(name) = arguments.keys().find(|name| parameters.iter().all(|known| known.name != *name)) {
        return Err(invalid(format!("there is no argument `{name:.64}`")));
    }
    for &ToolParameter { name, takes, is_required, .. } in parameters {
        match arguments.get(name).filter(|value| !value.is_null() || matches!(takes, ArgumentType::Any)) {
            None if is_required => return Err(invalid(format!("the argument `{name}` is missing"))),
            None => drop(arguments.remove(name)),
            Some(value) => {
                if let Some(expected) = takes.mismatch(value) {
                    return Err(invalid(format!(
                        "`{name}` must be {expected}, not {:.64}",
                        value.to_string()
                    )));
                }
            }
        }
    }
    Ok(())
}
