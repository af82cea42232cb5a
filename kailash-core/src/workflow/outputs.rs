//! Declared outputs: the named values that a workflow returns to its callers.

use super::{InputType, Workflow};
use crate::{Kind, Map, Path, Text, Value};

/// An unvalidated declaration of an output.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct OutputDraft {
    /// The name that callers see.
    pub name: Text,
    /// The source of the value: `node.output`, optionally followed by a dot path. The id may contain dots.
    pub from: Text,
    /// The type of the value. With [`InputType::Any`], the type of the source applies.
    pub kind: InputType,
    /// A human-readable description.
    pub description: Option<Text>,
}

impl OutputDraft {
    /// Creates an output called `name` with the value at `from`, such as `sum.result` or `read.data.0.id`.
    #[must_use]
    pub fn new(name: impl Into<Text>, from: impl Into<Text>) -> Self {
        Self { name: name.into(), from: from.into(), ..Self::default() }
    }

    /// Sets the type.
    #[must_use]
    pub fn with_type(mut self, kind: InputType) -> Self {
        self.kind = kind;
        self
    }

    /// Sets the description.
    #[must_use]
    pub fn with_description(mut self, description: impl Into<Text>) -> Self {
        self.description = Some(description.into());
        self
    }
}

/// A declared output of a validated workflow.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeclaredOutput {
    /// The declaration.
    pub draft: OutputDraft,
    /// The index of the source node.
    pub node: usize,
    /// The index of the source output.
    pub output: usize,
    /// The path of the value inside the output.
    pub path: Option<Path>,
    /// The kind of the value: the declared type, or else that of the source.
    pub kind: Kind,
}

impl Workflow {
    /// Returns the declared output called `name`.
    #[must_use]
    pub fn output(&self, name: &str) -> Option<&DeclaredOutput> {
        self.outputs()?.iter().find(|output| output.draft.name == name)
    }

    /// Selects the declared outputs from `results` by node and output name, such as those of a flow. An output without
    /// a value is null. Returns `None` if the document declares no outputs.
    #[must_use]
    pub fn select_outputs(&self, results: &Map) -> Option<Map> {
        let select = |declared: &DeclaredOutput| {
            let node = &self.nodes()[declared.node];
            let value = results.get(&node.id)?.get(&node.config.ports.outputs[declared.output].name)?;
            declared.path.as_ref().map_or_else(|| Some(value.clone()), |path| path.resolve(value).ok())
        };
        let outputs = self.outputs()?.iter();
        Some(
            outputs
                .map(|output| (output.draft.name.clone(), select(output).unwrap_or(Value::Null)))
                .collect(),
        )
    }
}
