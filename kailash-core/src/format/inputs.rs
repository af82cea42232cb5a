//! Reads and writes the inputs that a document declares for callers. Only the native format has them, since version
//! 1.1.

use schemars::JsonSchema;

use super::{
    extra,
    issue_collector::{DocumentLocation, IssueCollector},
};
use crate::{
    FormatVersion, Map, Result, Text, Value, nearest,
    validate::Issue,
    workflow::{InputDraft, InputType},
};

/// The first version of the native format that has `inputs` and `outputs`.
pub(super) const MIN_INPUTS_FORMAT: FormatVersion = FormatVersion::new(1, 1);

/// The name of the document field.
pub(super) const INPUTS: &str = "inputs";

const FIELDS: [&str; 6] = ["type", "required", "default", "description", "enum", "to"];

/// An input that callers may set.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
pub(super) struct InputForm {
    /// The accepted type; any value by default.
    #[schemars(rename = "type")]
    kind: Option<InputType>,
    /// Whether every run must provide a value.
    required: Option<bool>,
    /// The value for runs that provide none.
    default: Option<serde_json::Value>,
    /// A human-readable description.
    description: Option<String>,
    /// The allowed values.
    #[schemars(rename = "enum")]
    one_of: Option<Vec<serde_json::Value>>,
    /// The node input that receives the value, as `node.input`, or a list of them.
    to: TargetListForm,
}

/// One node input, or a list of them.
#[derive(JsonSchema)]
#[schemars(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Targets")]
enum TargetListForm {
    One(TargetForm),
    Several(Vec<TargetForm>),
}

/// An input of a node.
#[derive(JsonSchema)]
#[schemars(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Target")]
enum TargetForm {
    /// `node.input`.
    Text(String),
    /// For ids with dots.
    Parts { node: String, input: String },
}

/// Reads all inputs.
pub(super) fn read(value: &Value, issues: &mut IssueCollector) -> Option<Vec<InputDraft>> {
    let Some(inputs) = value.as_map() else {
        issues.wrong_shape(DocumentLocation::Top, INPUTS, "a map of inputs by name (`{}` for none)", value);
        return None;
    };
    Some(inputs.iter().map(|(name, input)| read_input(name, input, issues)).collect())
}

/// Decodes an `inputs` field. Returns `None` if it is invalid.
pub(super) fn decode(value: &Value) -> Option<Vec<InputDraft>> {
    let mut issues = IssueCollector::default();
    read(value, &mut issues).filter(|_| issues.is_empty())
}

fn read_input(name: &Text, value: &Value, issues: &mut IssueCollector) -> InputDraft {
    let mut draft = InputDraft { name: name.clone(), ..InputDraft::default() };
    let mut report = |field: &str, issue: Issue| {
        let path = if field.is_empty() { name.to_string() } else { format!("{name}.{field}") };
        issues.push(DocumentLocation::Top, INPUTS, issue.at(path));
    };
    let Some(fields) = value.as_map() else {
        report("", wrong_shape(name, "a map such as `{ type: string, to: node.input }`", value));
        return draft;
    };
    for (field, value) in fields {
        match (field.as_str(), value) {
            ("type" | "required" | "default" | "description" | "enum", Value::Null) => {}
            ("type", value) => match value.as_str().and_then(parse_type) {
                Some(kind) => draft.kind = kind,
                None => report("type", unknown_type("input.type", value)),
            },
            ("required", Value::Bool(required)) => draft.required = *required,
            ("required", other) => report("required", wrong_shape("required", "true or false", other)),
            ("default", value) => draft.default = Some(value.clone()),
            ("description", Value::Str(text)) => draft.description = Some(text.clone()),
            ("description", other) => report("description", wrong_shape("description", "text", other)),
            ("enum", value) => match value.as_list() {
                Some([]) => {
                    report("enum", Issue::error("document.shape", "`enum` is empty, so no value is allowed"));
                }
                Some(values) => draft.one_of = values.to_vec(),
                None => report("enum", wrong_shape("enum", "a list of values", value)),
            },
            ("to", value) => match parse_targets(value) {
                Some(to) => draft.to = to,
                None => {
                    let message = "`to` must be `node.input` or a list of such targets";
                    let issue = Issue::error("input.target.form", message);
                    report("to", issue.hint("write `{ node: ID, input: NAME }` for an id with dots"));
                }
            },
            (unknown, _) => report(unknown, unknown_field(unknown, &FIELDS)),
        }
    }
    if !fields.contains_key("to") {
        let issue = Issue::error("document.field.missing", format!("`to` of input `{name}` is missing"));
        report("", issue.hint("name the input that receives the value: `to: node.input`"));
    }
    draft
}

/// Returns the issue for a field of a declaration that has the wrong shape.
pub(super) fn wrong_shape(field: &str, expected: &str, actual: &Value) -> Issue {
    Issue::error("document.shape", format!("`{field}` must be {expected}, not {}", actual.kind()))
}

/// Returns the issue for a field of a declaration that is not among `valid`.
pub(super) fn unknown_field(field: &str, valid: &[&str]) -> Issue {
    let issue = Issue::error("document.field.unknown", format!("unknown field `{field}`"));
    match nearest(field, valid.iter().copied()) {
        Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
        None => issue.hint(format!("valid fields are: {}", valid.join(", "))),
    }
}

pub(super) fn parse_type(name: &str) -> Option<InputType> {
    InputType::ALL.into_iter().find(|kind| kind.as_str() == name)
}

pub(super) fn unknown_type(code: &str, value: &Value) -> Issue {
    let names = InputType::ALL.map(InputType::as_str);
    let name_text = value.as_str().map_or_else(|| value.kind().to_string(), |name| format!("`{name}`"));
    let issue = Issue::error(code, format!("there is no type {name_text}"));
    let suggestion = value.as_str().and_then(|name| match name {
        "text" | "str" => Some("string"),
        "int" => Some("integer"),
        "float" => Some("number"),
        "bool" => Some("boolean"),
        "list" => Some("array"),
        "map" | "dict" => Some("object"),
        _ => nearest(name, names),
    });
    match suggestion {
        Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
        None => issue.hint(format!("the types are: {}", names.join(", "))),
    }
}

fn parse_targets(value: &Value) -> Option<Vec<(Text, Text)>> {
    match value.as_list() {
        Some(items) => items.iter().map(parse_target).collect(),
        None => parse_target(value).map(|parsed| vec![parsed]),
    }
}

fn parse_target(value: &Value) -> Option<(Text, Text)> {
    let (node, input) = match value {
        Value::Str(text) => text.split_once('.').map(|(node, input)| (node.into(), input.into()))?,
        Value::Map(parts) if parts.len() == 2 => match (parts.get("node")?, parts.get("input")?) {
            (Value::Str(node), Value::Str(input)) => (node.clone(), input.clone()),
            _ => return None,
        },
        _ => return None,
    };
    (!node.is_empty() && !input.is_empty()).then_some((node, input))
}

/// Writes all inputs.
pub(super) fn write(inputs: &[InputDraft]) -> Result<Value> {
    let written = inputs.iter().map(|input| Ok((input.name.clone(), write_input(input)?)));
    extra::untagged_map(written.collect::<Result<Map>>()?)
}

fn write_input(input: &InputDraft) -> Result<Value> {
    let mut fields = Map::new();
    if input.kind != InputType::Any {
        fields.insert("type", input.kind.as_str());
    }
    if input.required {
        fields.insert("required", true);
    }
    if let Some(default) = &input.default {
        fields.insert("default", default.clone());
    }
    if let Some(description) = &input.description {
        fields.insert("description", description.clone());
    }
    if !input.one_of.is_empty() {
        fields.insert("enum", Value::list(input.one_of.clone()));
    }
    let to = input.to.iter().map(|(node, input)| {
        if node.contains('.') {
            let parts = [("node", node), ("input", input)];
            parts
                .into_iter()
                .map(|(key, text)| (Text::from(key), text.clone().into()))
                .collect::<Map>()
                .into()
        } else {
            Value::from(format!("{node}.{input}"))
        }
    });
    let mut to: Vec<Value> = to.collect();
    let to = if to.len() == 1 { to.remove(0) } else { Value::list(to) };
    fields.insert("to", to);
    extra::untagged_map(fields)
}
