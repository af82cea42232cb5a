//! References to the ports of inner nodes: `node.port`, or a map of both names.

use kailash_core::{Text, node::Role, workflow::Document};
use schemars::JsonSchema;
use serde::Deserialize;

/// An input of an inner node.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected `node.parameter` or a map of `node` and `parameter`")]
#[schemars(transform = Role::Data)]
pub(super) enum InputEnd {
    /// `node.parameter`.
    Short(String),
    /// A map of the node id and the input name.
    Long(LongInput),
}

/// An input of an inner node, with the node id and input name as separate fields.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LongInput {
    /// The id of the inner node.
    #[schemars(transform = Role::Data)]
    node: String,
    /// The name of its input.
    #[serde(alias = "input")]
    #[schemars(transform = Role::Data)]
    parameter: String,
}

/// One input of an inner node, or several that receive the same value.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "expected `node.parameter`, a map of `node` and `parameter`, or a list of them"
)]
pub(super) enum InputEnds {
    // This variant is first because a two-element list could also deserialize as the two fields of a map.
    /// A list of inputs.
    Several(Vec<InputEnd>),
    /// A single input.
    One(InputEnd),
}

/// An output of an inner node, with an optional dot path.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected `node.output` or a map of `node` and `output`")]
#[schemars(transform = Role::Data)]
pub(super) enum OutputEnd {
    /// `node.output` or `node.output.path`.
    Short(String),
    /// A map of the node id and the output name.
    Long(LongOutput),
}

/// An output of an inner node, with the node id and output name as separate fields.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LongOutput {
    /// The id of the inner node.
    #[schemars(transform = Role::Data)]
    node: String,
    /// The name of its output, with an optional dot path.
    #[schemars(transform = Role::Data)]
    output: String,
}

/// A node and the name of one of its ports.
pub(super) type PortRef = (Text, Text);

impl InputEnds {
    /// Resolves the inputs against the nodes of `document`.
    pub(super) fn ends(&self, document: &Document) -> Vec<PortRef> {
        let end = |end: &InputEnd| match end {
            InputEnd::Short(text) => split(text, document),
            InputEnd::Long(long) => (Text::from(&long.node), Text::from(&long.parameter)),
        };
        match self {
            Self::One(single) => vec![end(single)],
            Self::Several(several) => several.iter().map(end).collect(),
        }
    }
}

impl OutputEnd {
    /// Resolves the output against the nodes of `document`.
    pub(super) fn end(&self, document: &Document) -> PortRef {
        match self {
            Self::Short(text) => split(text, document),
            Self::Long(long) => (Text::from(&long.node), Text::from(&long.output)),
        }
    }
}

/// Splits `node.port`. An id may contain dots, so the first split that yields an existing node id wins.
fn split(text: &str, document: &Document) -> PortRef {
    let is_node = |id: &str| document.nodes.iter().any(|node| node.id == id);
    let splits = text.match_indices('.').map(|(index, _)| (&text[..index], &text[index + 1..]));
    let best = splits.clone().find(|(id, _)| is_node(id)).or_else(|| splits.clone().next());
    let (node, port) = best.unwrap_or((text, ""));
    (node.into(), port.into())
}

#[cfg(test)]
mod tests {
    use kailash_core::{from_value, value, workflow::NodeDraft};

    use super::*;

    fn document() -> Document {
        let node = |id: &str| NodeDraft { id: id.into(), ..NodeDraft::default() };
        Document { nodes: vec![node("a"), node("b.c")], ..Document::default() }
    }

    #[test]
    fn port_reference_is_a_string_or_a_map() {
        let ends =
            [value!("a.x"), value!({"node": "a", "parameter": "x"}), value!({"node": "a", "input": "x"})];
        for end in ends {
            let ends: InputEnds = from_value(&end).unwrap();
            assert_eq!(ends.ends(&document()), [("a".into(), "x".into())]);
        }
        let ends: InputEnds = from_value(&value!(["a.x", "b.c.y"])).unwrap();
        assert_eq!(ends.ends(&document())[1], ("b.c".into(), "y".into()));
    }

    #[test]
    fn an_output_may_have_a_path() {
        let end: OutputEnd = from_value(&value!("a.result.rows.0")).unwrap();
        assert_eq!(end.end(&document()), ("a".into(), "result.rows.0".into()));
    }

    #[test]
    fn invalid_form_is_rejected_with_the_expected_form() {
        let error = from_value::<OutputEnd>(&value!(3)).unwrap_err();
        assert!(error.message().contains("node.output"), "{error}");
    }
}
