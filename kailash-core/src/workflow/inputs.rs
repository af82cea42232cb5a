//! Declared inputs: the values that callers of a workflow may set, under names of their own.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Params, Workflow};
use crate::{
    Error, ErrorKind, Kind, Map, Result, Text, Value, nearest,
    validate::{Issue, Issues},
};

/// The type of a declared input, by its name in JSON Schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum InputType {
    /// Any value; what a declaration without `type` means.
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
    /// Every type.
    pub const ALL: [Self; 7] =
        [Self::Any, Self::String, Self::Integer, Self::Number, Self::Boolean, Self::Array, Self::Object];

    /// The name in documents.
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

    /// The kind of its values.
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

    /// What a value is called in messages about types.
    fn of(value: &Value) -> &'static str {
        let kind = value.kind();
        let named = Self::ALL.into_iter().skip(1).find(|known| known.kind() == kind);
        named.map_or_else(|| kind.as_str(), Self::as_str)
    }
}

/// An input as its author declared it.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct InputDraft {
    /// The name that callers use.
    pub name: Text,
    /// What it takes.
    pub kind: InputType,
    /// Whether every run needs a value.
    pub required: bool,
    /// The value of runs that give none.
    pub default: Option<Value>,
    /// What it means, for people.
    pub description: Option<Text>,
    /// The only values that it takes; empty for no limit.
    pub one_of: Vec<Value>,
    /// The inputs of nodes that get the value, as (node, input).
    pub to: Vec<(Text, Text)>,
}

impl InputDraft {
    /// An optional input called `name` that gives its value to `input` of `node`.
    #[must_use]
    pub fn new(
        name: impl Into<Text>,
        kind: InputType,
        node: impl Into<Text>,
        input: impl Into<Text>,
    ) -> Self {
        Self { name: name.into(), kind, to: vec![(node.into(), input.into())], ..Self::default() }
    }

    /// The same input, which every run needs.
    #[must_use]
    pub fn required(mut self) -> Self {
        self.required = true;
        self
    }

    /// The same input with a default.
    #[must_use]
    pub fn with_default(mut self, value: impl Into<Value>) -> Self {
        self.default = Some(value.into());
        self
    }

    /// Checks a value against type and permitted values.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `param.kind` and `param.enum`.
    pub fn check(&self, value: &Value) -> Result<()> {
        if !self.kind.kind().accepts(value) {
            let (wanted, given) = (self.kind.as_str(), InputType::of(value));
            let message = format!("`{}` has the type {wanted}, and the value is of type {given}", self.name);
            let hint = format!("give a value of type {wanted}");
            return Err(Error::invalid("param.kind", message).with_hint(hint));
        }
        if self.one_of.is_empty() || self.one_of.iter().any(|known| is_same(known, value)) {
            return Ok(());
        }
        let known: Vec<String> =
            self.one_of.iter().map(|value| value.to_json().unwrap_or_default()).collect();
        let message = format!("`{}` does not take {}", self.name, value.to_json().unwrap_or_default());
        Err(Error::invalid("param.enum", message).with_hint(format!("use one of {}", known.join(", "))))
    }

    /// The JSON Schema of its values.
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

/// Whether two values are the same for a caller: JSON knows no difference between `2` and `2.0`.
fn is_same(known: &Value, value: &Value) -> bool {
    let numbers = (known.as_f64(), value.as_f64());
    known == value || matches!(numbers, (Some(known), Some(value)) if known == value)
}

/// A declared input of a validated workflow.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeclaredInput {
    /// What the author declared.
    pub draft: InputDraft,
    /// The inputs that get the value, as positions of node and input.
    pub ends: Vec<(usize, usize)>,
    /// Whether a run is refused without it: by its declaration, or because a node needs it.
    pub required: bool,
}

impl DeclaredInput {
    /// The problem of a run that has no value for it.
    #[must_use]
    pub fn missing(&self) -> Issue {
        let name = &self.draft.name;
        let issue = Issue::error("input.missing", format!("required input `{name}` has no value"));
        let kind = match self.draft.kind {
            InputType::Any => String::new(),
            kind => format!(" of type {}", kind.as_str()),
        };
        issue.hint(format!("give the run parameter `{name}` a value{kind}")).at(format!("inputs.{name}"))
    }
}

impl Workflow {
    /// The input that callers know as `name`.
    #[must_use]
    pub fn input(&self, name: &str) -> Option<&DeclaredInput> {
        self.inputs()?.iter().find(|input| input.draft.name == name)
    }

    /// The run parameters that a map stands for: a value under the name of a declared input is that input's, a map under the
    /// id of a node has values for its inputs, anything else goes to every node that has the input.
    #[must_use]
    pub fn params(&self, map: Map) -> Params {
        let params =
            Params::from_map(map, |name| self.input(name).is_none() && self.position(name).is_some());
        // A host checks the caller's rights on the result, so the names must be final here.
        if self.document().is_translated() { self.translate_params(&params).into_owned() } else { params }
    }

    /// The run parameters that a map of declared inputs stands for: what a caller sends who may set nothing else.
    ///
    /// # Errors
    /// For each name that is not declared: code `param.closed`, kind `Denied`, if a node has such an input, else code
    /// `param.unknown`.
    pub fn declared_params(&self, map: Map) -> Result<Params, Issues> {
        let (mut params, mut issues) = (Params::new(), Vec::new());
        for (name, value) in map {
            if self.input(&name).is_some() {
                params.set_everywhere(name, value);
            } else {
                self.undeclared(&name, &value, &mut issues);
            }
        }
        if issues.is_empty() { Ok(params) } else { Err(Issues(issues)) }
    }

    fn undeclared(&self, name: &Text, value: &Value, issues: &mut Vec<Issue>) {
        let of_node = self.position(name).zip(value.as_map().filter(|inputs| !inputs.is_empty()));
        if let Some((node, inputs)) = of_node {
            issues.extend(inputs.keys().map(|input| {
                let at = self.nodes()[node].inputs.iter().position(|known| known == input);
                let end = at.map(|at| (node, at));
                let meant = self.declared().find(|known| end.is_some_and(|end| known.ends.contains(&end)));
                self.closed(&format!("{name}.{input}"), meant)
            }));
        } else if self.nodes().iter().any(|node| node.inputs.contains(name)) {
            issues.push(self.closed(name, None));
        } else {
            let issue = Issue::error("param.unknown", format!("the workflow has no input `{name}`"));
            let issue = match nearest(name, self.declared().map(|input| input.draft.name.as_str())) {
                Some(near) => issue.hint(format!("did you mean `{near}`?")),
                None => issue.hint(self.known_inputs()),
            };
            issues.push(issue.at(format!("inputs.{name}")));
        }
    }

    fn closed(&self, name: &str, meant: Option<&DeclaredInput>) -> Issue {
        let message = format!("callers cannot set `{name}`: it is not among the `inputs` of the document");
        let issue = Issue { kind: ErrorKind::Denied, ..Issue::error("param.closed", message) };
        let hint = match meant {
            Some(meant) => format!("send it as `{}`", meant.draft.name),
            None => self.known_inputs(),
        };
        issue.hint(hint).at(format!("inputs.{name}"))
    }

    fn declared(&self) -> impl Iterator<Item = &DeclaredInput> {
        self.inputs().into_iter().flatten()
    }

    fn known_inputs(&self) -> String {
        let names: Vec<&str> = self.declared().map(|input| input.draft.name.as_str()).collect();
        match names.as_slice() {
            [] => "send no inputs: the document declares none".to_owned(),
            _ => format!("the document declares: {}", names.join(", ")),
        }
    }
}
