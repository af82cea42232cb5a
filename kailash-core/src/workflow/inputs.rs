//! Declared inputs: the named values that callers of a workflow may set.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Params, Workflow};
use crate::{
    Error, ErrorKind, Kind, Map, Result, Text, Value, nearest,
    validate::{Issue, Issues},
};

/// The type of a declared input or output, named as in JSON Schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum InputType {
    /// Any value. This is the default if a declaration has no `type`.
    #[default]
    Any,
    /// Text.
    String,
    /// A whole number.
    Integer,
    /// A number.
    Number,
    /// true or false.
    Boolean,
    /// A list.
    Array,
    /// A map.
    Object,
}

impl InputType {
    /// All types.
    pub const ALL: [Self; 7] =
        [Self::Any, Self::String, Self::Integer, Self::Number, Self::Boolean, Self::Array, Self::Object];

    /// Returns the name that documents use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::String => "string",
            Self::Integer => "integer",
            Self::Number => "number",
            Self::Boolean => "boolean",
            Self::Array => "array",
            Self::Object => "object",
        }
    }

    /// Returns the corresponding kind of value.
    #[must_use]
    pub const fn kind(self) -> Kind {
        match self {
            Self::Any => Kind::Any,
            Self::String => Kind::Text,
            Self::Integer => Kind::Int,
            Self::Number => Kind::Number,
            Self::Boolean => Kind::Bool,
            Self::Array => Kind::List,
            Self::Object => Kind::Map,
        }
    }

    /// Returns the type name of `value` for messages.
    fn type_name(value: &Value) -> &'static str {
        let kind = value.kind();
        let named = Self::ALL.into_iter().skip(1).find(|input_type| input_type.kind() == kind);
        named.map_or_else(|| kind.as_str(), Self::as_str)
    }
}

/// An unvalidated declaration of an input.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct InputDraft {
    /// The name that callers use.
    pub name: Text,
    /// The accepted type.
    pub kind: InputType,
    /// Whether every run needs a value.
    pub required: bool,
    /// The value for runs that do not set one.
    pub default: Option<Value>,
    /// A human-readable description.
    pub description: Option<Text>,
    /// The allowed values. If empty, any value of the type is allowed.
    pub one_of: Vec<Value>,
    /// The targets that receive the value, as (node, input).
    pub to: Vec<(Text, Text)>,
}

impl InputDraft {
    /// Creates an optional input called `name` that passes its value to `input` of `node`.
    #[must_use]
    pub fn new(
        name: impl Into<Text>,
        kind: InputType,
        node: impl Into<Text>,
        input: impl Into<Text>,
    ) -> Self {
        Self { name: name.into(), kind, to: vec![(node.into(), input.into())], ..Self::default() }
    }

    /// Makes the input required.
    #[must_use]
    pub fn required(mut self) -> Self {
        self.required = true;
        self
    }

    /// Sets the default value.
    #[must_use]
    pub fn with_default(mut self, value: impl Into<Value>) -> Self {
        self.default = Some(value.into());
        self
    }

    /// Checks `value` against the type and the allowed values.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `param.kind` and `param.enum`.
    pub fn check(&self, value: &Value) -> Result<()> {
        if !self.kind.kind().accepts(value) {
            let expected = self.kind.as_str();
            let actual = InputType::type_name(value);
            let message =
                format!("`{}` has the type {expected}, but the value is of type {actual}", self.name);
            let hint = format!("pass a value of type {expected}");
            return Err(Error::invalid("param.kind", message).with_hint(hint));
        }
        if self.one_of.is_empty() || self.one_of.iter().any(|allowed| is_same(allowed, value)) {
            return Ok(());
        }
        let allowed: Vec<String> =
            self.one_of.iter().map(|value| value.to_json().unwrap_or_default()).collect();
        let message = format!("`{}` does not accept {}", self.name, value.to_json().unwrap_or_default());
        Err(Error::invalid("param.enum", message).with_hint(format!("use one of {}", allowed.join(", "))))
    }

    /// Returns the JSON Schema of the input's values.
    #[must_use]
    pub fn schema(&self) -> serde_json::Value {
        let mut schema = self.kind.kind().schema();
        let json = |value: &Value| serde_json::to_value(value).unwrap_or_default();
        if let Some(description) = &self.description {
            schema["description"] = description.as_str().into();
        }
        if let Some(default) = &self.default {
            schema["default"] = json(default);
        }
        if !self.one_of.is_empty() {
            schema["enum"] = self.one_of.iter().map(json).collect();
        }
        schema
    }
}

/// Returns whether two values are equal in JSON, which does not distinguish `2` from `2.0`.
fn is_same(allowed: &Value, value: &Value) -> bool {
    let numbers = (allowed.as_f64(), value.as_f64());
    allowed == value || matches!(numbers, (Some(allowed), Some(value)) if allowed == value)
}

/// A declared input of a validated workflow.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeclaredInput {
    /// The declaration.
    pub draft: InputDraft,
    /// The targets that receive the value, as (node index, input index).
    pub ends: Vec<(usize, usize)>,
    /// Whether a run is rejected without a value, because of the declaration or because a node requires it.
    pub required: bool,
}

impl DeclaredInput {
    /// Returns the issue for a run that has no value for this input.
    #[must_use]
    pub fn missing(&self) -> Issue {
        let name = &self.draft.name;
        let issue = Issue::error("input.missing", format!("required input `{name}` has no value"));
        let kind = match self.draft.kind {
            InputType::Any => String::new(),
            kind => format!(" of type {}", kind.as_str()),
        };
        issue.hint(format!("set the run parameter `{name}` to a value{kind}")).at(format!("inputs.{name}"))
    }
}

impl Workflow {
    /// Returns the declared input called `name`.
    #[must_use]
    pub fn input(&self, name: &str) -> Option<&DeclaredInput> {
        self.inputs()?.iter().find(|input| input.draft.name == name)
    }

    /// Converts a map to run parameters. A key that names a declared input sets that input. A map under a node id sets
    /// inputs of that node. Any other key sets the input of that name on every node that has it.
    #[must_use]
    pub fn params(&self, map: Map) -> Params {
        let params =
            Params::from_map(map, |name| self.input(name).is_none() && self.position(name).is_some());
        // A host checks the caller's rights on the result, so the names must be final here.
        if self.document().is_translated() { self.translate_params(&params).into_owned() } else { params }
    }

    /// Converts a map of declared inputs to run parameters, for callers who may set nothing else.
    ///
    /// # Errors
    /// One issue for each of the first undeclared names: code `param.closed` (kind `Denied`) if a node has such an input,
    /// otherwise code `param.unknown`.
    pub fn declared_params(&self, map: Map) -> Result<Params, Issues> {
        let mut params = Params::new();
        let mut issues = Vec::new();
        for (name, value) in map {
            if self.input(&name).is_some() {
                params.set_everywhere(name, value);
            } else if issues.len() < Issues::ENOUGH {
                self.report_undeclared(&name, &value, &mut issues);
            }
        }
        if issues.is_empty() { Ok(params) } else { Err(Issues(issues)) }
    }

    fn report_undeclared(&self, name: &Text, value: &Value, issues: &mut Vec<Issue>) {
        let node_inputs = self.position(name).zip(value.as_map().filter(|inputs| !inputs.is_empty()));
        if let Some((node, inputs)) = node_inputs {
            issues.extend(inputs.keys().take(Issues::ENOUGH).map(|input| {
                let index = self.nodes()[node].inputs.iter().position(|candidate| candidate == input);
                let end = index.map(|index| (node, index));
                let replacement = self
                    .declared_inputs()
                    .find(|declared| end.is_some_and(|end| declared.ends.contains(&end)));
                self.closed_issue(&format!("{name}.{input}"), replacement)
            }));
        } else if self.nodes().iter().any(|node| node.inputs.contains(name)) {
            issues.push(self.closed_issue(name, None));
        } else {
            let issue = Issue::error("param.unknown", format!("the workflow has no input `{name}`"));
            let issue = match nearest(name, self.declared_inputs().map(|input| input.draft.name.as_str())) {
                Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
                None => issue.hint(self.declared_inputs_hint()),
            };
            issues.push(issue.at(format!("inputs.{name}")));
        }
    }

    fn closed_issue(&self, name: &str, replacement: Option<&DeclaredInput>) -> Issue {
        let message = format!("callers cannot set `{name}`: it is not among the `inputs` of the document");
        let issue = Issue { kind: ErrorKind::Denied, ..Issue::error("param.closed", message) };
        let hint = match replacement {
            Some(replacement) => format!("send it as `{}`", replacement.draft.name),
            None => self.declared_inputs_hint(),
        };
        issue.hint(hint).at(format!("inputs.{name}"))
    }

    fn declared_inputs(&self) -> impl Iterator<Item = &DeclaredInput> {
        self.inputs().into_iter().flatten()
    }

    fn declared_inputs_hint(&self) -> String {
        let names: Vec<&str> = self.declared_inputs().map(|input| input.draft.name.as_str()).collect();
        match names.as_slice() {
            [] => "send no inputs: the document declares none".to_owned(),
            _ => format!("the document declares: {}", names.join(", ")),
        }
    }
}
