//! Reads and writes the outputs that a document declares for callers. Only the native format has them, since version
//! 1.1.

use schemars::JsonSchema;

use super::{
    extra,
    inputs::{parse_type, unknown_field, unknown_type, wrong_shape},
    issue_collector::{DocumentLocation, IssueCollector},
};
use crate::{
    Map, Result, Text, Value,
    validate::Issue,
    workflow::{InputType, OutputDraft},
};

/// The name of the document field.
pub(super) const OUTPUTS: &str = "outputs";

const FIELDS: [&str; 3] = ["from", "type", "description"];

/// A value that a run returns to callers.
#[derive(JsonSchema)]
#[schemars(untagged, deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
pub(super) enum OutputForm {
    /// `node.output`, optionally with a dot path into its value.
    Source(String),
    /// A source with a type or a description.
    Fields {
        /// `node.output`, optionally with a dot path into its value.
        from: String,
        /// The type of the value; that of the node's output by default.
        #[schemars(rename = "type")]
        kind: Option<InputType>,
        /// A human-readable description.
        description: Option<String>,
    },
}

/// Reads all outputs.
pub(super) fn read(value: &Value, issues: &mut IssueCollector) -> Option<Vec<OutputDraft>> {
    let Some(outputs) = value.as_map() else {
        issues.wrong_shape(DocumentLocation::Top, OUTPUTS, "a map of outputs by name (`{}` for none)", value);
        return None;
    };
    Some(outputs.iter().map(|(name, output)| read_output(name, output, issues)).collect())
}

/// Decodes an `outputs` field. Returns `None` if it is invalid.
pub(super) fn decode(value: &Value) -> Option<Vec<OutputDraft>> {
    let mut issues = IssueCollector::default();
    read(value, &mut issues).filter(|_| issues.is_empty())
}

fn read_output(name: &Text, value: &Value, issues: &mut IssueCollector) -> OutputDraft {
    if let Value::Str(from) = value {
        return OutputDraft::new(name.clone(), from.clone());
    }
    let mut draft = OutputDraft { name: name.clone(), ..OutputDraft::default() };
    let mut report = |field: &str, issue: Issue| {
        let path = if field.is_empty() { name.to_string() } else { format!("{name}.{field}") };
        issues.push(DocumentLocation::Top, OUTPUTS, issue.at(path));
    };
    let Some(fields) = value.as_map() else {
        report("", wrong_shape(name, "`node.output` or a map such as `{ from: node.output }`", value));
        return draft;
    };
    for (field, value) in fields {
        match (field.as_str(), value) {
            ("type" | "description", Value::Null) => {}
            ("from", Value::Str(from)) => draft.from = from.clone(),
            ("from", other) => {
                let hint = "write `node.output`, also for an id with dots";
                report("from", wrong_shape("from", "text", other).hint(hint));
            }
            ("type", value) => match value.as_str().and_then(parse_type) {
                Some(kind) => draft.kind = kind,
                None => report("type", unknown_type("output.type", value)),
            },
            ("description", Value::Str(text)) => draft.description = Some(text.clone()),
            ("description", other) => report("description", wrong_shape("description", "text", other)),
            (unknown, _) => report(unknown, unknown_field(unknown, &FIELDS)),
        }
    }
    if !fields.contains_key("from") {
        let issue = Issue::error("document.field.missing", format!("`from` of output `{name}` is missing"));
        report("", issue.hint("name the output that provides the value: `from: node.output`"));
    }
    draft
}

/// Writes all outputs.
pub(super) fn write(outputs: &[OutputDraft]) -> Result<Value> {
    extra::untagged_map(outputs.iter().map(|output| (output.name.clone(), write_output(output))).collect())
}

fn write_output(output: &OutputDraft) -> Value {
    if output.kind == InputType::Any && output.description.is_none() {
        return output.from.clone().into();
    }
    let mut fields = Map::new();
    fields.insert("from", output.from.clone());
    if output.kind != InputType::Any {
        fields.insert("type", output.kind.as_str());
    }
    if let Some(description) = &output.description {
        fields.insert("description", description.clone());
    }
    fields.into()
}
