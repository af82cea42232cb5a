//! Reads and writes the `vars` of a document in format 2.0.

use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    extra,
    issue_collector::{DocumentLocation, IssueCollector},
    typed,
};
use crate::{
    Map, Result, Text, Value,
    workflow::{InputType, NodeDraft, VarDraft},
};

/// The name of the document field.
pub(super) const VARS: &str = "vars";

/// A value that the deployment gives.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct VarForm {
    /// The accepted type; that of the default if omitted.
    #[serde(rename = "type")]
    kind: Option<InputType>,
    /// The value for deployments that give none.
    #[schemars(with = "Option<serde_json::Value>")]
    default: Option<Value>,
    /// The value that the deployment has fixed, as `--var` does. It overrides all other sources.
    #[schemars(with = "Option<serde_json::Value>")]
    value: Option<Value>,
    /// A human-readable description.
    description: Option<Text>,
    /// The allowed values.
    #[serde(rename = "enum", default)]
    #[schemars(with = "Vec<serde_json::Value>")]
    one_of: Vec<Value>,
    /// Whether it is a secret, whose value is `env:NAME` or `file:PATH`. By default, text is one if the name suggests it.
    secret: Option<bool>,
}

/// Returns the type of a var that declares none. A deployment may replace the default 5 with 2.5.
fn type_of(default: Option<&Value>) -> InputType {
    match default {
        Some(Value::Bool(_)) => InputType::Boolean,
        Some(Value::Int(_) | Value::UInt(_) | Value::Float(_)) => InputType::Number,
        Some(Value::List(_)) => InputType::Array,
        Some(Value::Map(_)) => InputType::Object,
        _ => InputType::String,
    }
}

/// Reads all vars. One that is not a map is its default.
pub(super) fn read(value: Value, issues: &mut IssueCollector) -> Vec<VarDraft> {
    let declarations = typed::map(value, DocumentLocation::Top, VARS, issues);
    let drafts = declarations.into_iter().filter_map(|(name, declaration)| {
        if declaration.as_map().is_none() {
            let default = (!declaration.is_null()).then_some(declaration);
            return Some(VarDraft { kind: type_of(default.as_ref()), name, default, ..VarDraft::default() });
        }
        let VarForm { kind, default, value, description, one_of, secret } =
            typed::deserialize(&declaration, DocumentLocation::Top, &format!("{VARS}.{name}"), issues)?;
        let kind = kind.unwrap_or_else(|| type_of(default.as_ref()));
        Some(VarDraft { name, kind, default, value, description, one_of, secret })
    });
    drafts.collect()
}

/// Writes all vars, each in its shortest form.
pub(super) fn write(vars: &[VarDraft]) -> Result<Value> {
    let declarations = vars.iter().map(|var| {
        let fields = [
            (
                "type",
                (var.kind != type_of(var.default.as_ref()) || var.default.is_none())
                    .then(|| var.kind.as_str().into()),
            ),
            ("default", var.default.clone()),
            ("value", var.value.clone()),
            ("description", var.description.clone().map(Value::from)),
            ("enum", (!var.one_of.is_empty()).then(|| Value::list(var.one_of.clone()))),
            ("secret", var.secret.map(Value::from)),
        ];
        let fields: Map =
            fields.into_iter().filter_map(|(name, value)| Some((name.into(), value?))).collect();
        let only_default =
            var.default.clone().filter(|default| fields.len() == 1 && default.as_map().is_none());
        (var.name.clone(), only_default.unwrap_or_else(|| fields.into()))
    });
    extra::untagged_map(declarations.collect())
}

/// Decodes the field `vars` of a node. Returns `None` if it is invalid.
pub(super) fn decode_scopes(value: &Value) -> Option<Vec<Vec<VarDraft>>> {
    let mut issues = IssueCollector::default();
    let scopes = value.as_list()?.iter().map(|scope| read(scope.clone(), &mut issues)).collect();
    issues.is_empty().then_some(scopes)
}

impl NodeDraft {
    /// Returns the vars of the sub-flows that the node has come from, the outermost first.
    pub(crate) fn var_scopes(&self) -> Vec<Vec<VarDraft>> {
        self.extra.get(VARS).and_then(decode_scopes).unwrap_or_default()
    }

    /// Adds the `vars` of a sub-flow around those that the node has.
    pub(crate) fn add_outer_vars(&mut self, vars: &[VarDraft]) -> Result<()> {
        let inner = self.extra.get(VARS).and_then(Value::as_list).unwrap_or_default();
        let scopes: Value = std::iter::once(write(vars)?).chain(inner.iter().cloned()).collect();
        self.extra.insert(VARS, scopes);
        Ok(())
    }
}
