//! The node type `Subflow`. It has no body, because its nodes take its place before a workflow is built.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    Error, Map, Registry, Result, Text, Value,
    node::{Body, BuildContext, NodeType, Role, Setup, Spec},
    workflow::NodeDraft,
};

const NAME: &str = "Subflow";
const SUMMARY: &str = "Puts the nodes of another document in its place, once or for each row of a table.";

/// Uses another document as a part of this one. Its `inputs` and `outputs` are the ports of this node.
///
/// Its nodes get ids such as `meters:hall:read`, of this node's id, the key of the row, and their own id. Each has its own
/// state, counters, dead letters and placement.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Subflow {
    /// The file of the document, relative to the file that names it. A command reads it; a host never does.
    #[serde(default)]
    #[schemars(transform = Role::DocumentFile)]
    pub(super) file: Option<String>,
    /// The document itself, instead of `file`. It needs no `format`.
    #[serde(default)]
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    #[schemars(transform = Role::Verbatim)]
    pub(super) document: Option<Map>,
    /// Values for the vars of that document. They may read the vars of this one, as in `"{{ vars.broker }}"`.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    #[schemars(transform = Role::Data)]
    pub(super) vars: Map,
    /// One instance for each row: a list of maps, a list of keys, or the file of a table. Each column sets the var of its
    /// name.
    #[serde(default)]
    pub(super) each: Option<Rows>,
    /// With `each`, the column that names an instance.
    #[serde(default = "default_key")]
    #[schemars(transform = Role::Data)]
    pub(super) key: Text,
}

/// The rows of a table, or its file.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a list of rows, or the file of a table")]
#[schemars(transform = Role::DocumentFile)]
pub(super) enum Rows {
    File(String),
    List(#[schemars(with = "Vec<serde_json::Value>")] Vec<Value>),
}

fn default_key() -> Text {
    "name".into()
}

impl Subflow {
    /// Returns whether `node` is a sub-flow. A program may have a type of its own with this name.
    pub(super) fn is_type_of(node: &NodeDraft, registry: &Registry) -> bool {
        node.type_name.starts_with(NAME)
            && registry.get(&node.type_name).is_ok_and(|registered| registered.spec().summary == SUMMARY)
    }
}

impl NodeType for Subflow {
    fn spec() -> Spec {
        Spec::new(NAME, "logic", SUMMARY).config_ports()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        Err(not_in_a_document())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Err(not_in_a_document())
    }
}

fn not_in_a_document() -> Error {
    Error::invalid("subflow.invalid", "a sub-flow can only stand among the `nodes` of a document")
        .with_hint("use the node type `Workflow` here")
}
