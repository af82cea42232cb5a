//! The field names and rules of the three dialects.

use crate::workflow::Dialect;

/// The field names and rules of one dialect.
#[derive(Debug)]
pub(super) struct DialectSpec {
    /// The dialect.
    pub(super) dialect: Dialect,
    /// Whether unknown fields are rejected, in which case they belong under `extra`.
    pub(super) strict: bool,
    /// Whether `name`, `config` and `connections` are written even if they have their default value.
    pub(super) writes_defaults: bool,
    /// The field of a node's id.
    pub(super) id_field: &'static str,
    /// Whether a node in a map by id repeats its id.
    pub(super) id_in_map: bool,
    /// The field of a node's type.
    pub(super) type_field: &'static str,
    /// The fields of a connection's endpoints: node, output, node, input.
    pub(super) endpoint_fields: [&'static str; 4],
    /// All recognized fields of a document.
    pub(super) document_fields: &'static [&'static str],
    /// All recognized fields of a node.
    pub(super) node_fields: &'static [&'static str],
    /// All recognized fields of a connection.
    pub(super) connection_fields: &'static [&'static str],
}

impl DialectSpec {
    /// Returns the spec of `dialect`.
    pub(super) fn for_dialect(dialect: Dialect) -> &'static Self {
        match dialect {
            Dialect::Own => &NATIVE,
            Dialect::Export => &EXPORT,
            Dialect::Builder => &BUILDER,
        }
    }

    /// Whether `config` may be called `parameters`, and endpoints may be written as `from` and `to`.
    pub(super) fn is_builder(&self) -> bool {
        self.dialect == Dialect::Builder
    }

    /// Whether a node's config has entries that are not for its type: its id as `name`, and names that start with `_`.
    pub(super) fn is_export(&self) -> bool {
        self.dialect == Dialect::Export
    }
}

/// The cycle fields that are written directly on a connection, except `cycle` itself.
pub(super) const CYCLE_FIELDS: [&str; 5] =
    ["max_iterations", "convergence_check", "condition", "cycle_id", "parent_cycle"];

/// The fields of a document in both dialects of the SDK. The last four are listed so that they are never written
/// from `extra`: a reader would take them for fields of the native dialect.
const SDK_DOCUMENT_FIELDS: &[&str] = &[
    "name",
    "parameters",
    "on_failure",
    "timeout_ms",
    "nodes",
    "connections",
    "format",
    "inputs",
    "outputs",
    "place",
];

static NATIVE: DialectSpec = DialectSpec {
    dialect: Dialect::Own,
    strict: true,
    writes_defaults: false,
    id_field: "id",
    id_in_map: false,
    type_field: "type",
    endpoint_fields: ["from", "", "to", ""],
    document_fields: &[
        "format",
        "name",
        "former_name",
        "description",
        "version",
        "author",
        "metadata",
        "parameters",
        "inputs",
        "outputs",
        "place",
        "vars",
        "links",
        "folder",
        "on_failure",
        "timeout_ms",
        "nodes",
        "connections",
        "extra",
    ],
    node_fields: &[
        "id",
        "type",
        "config",
        "retry",
        "breaker",
        "timeout_ms",
        "queue",
        "capability",
        "priority",
        "flow",
        "position",
        "from",
        "after",
        "stream",
        "into",
        "vars",
        "extra",
    ],
    connection_fields: &["from", "to", "cycle", "stream", "extra"],
};

static EXPORT: DialectSpec = DialectSpec {
    dialect: Dialect::Export,
    strict: false,
    writes_defaults: true,
    id_field: "node_id",
    id_in_map: true,
    type_field: "node_type",
    endpoint_fields: ["source_node", "source_output", "target_node", "target_input"],
    document_fields: SDK_DOCUMENT_FIELDS,
    node_fields: &[
        "node_id",
        "node_type",
        "config",
        "retry",
        "breaker",
        "timeout_ms",
        "queue",
        "capability",
        "priority",
        "flow",
    ],
    connection_fields: &[
        "source_node",
        "source_output",
        "target_node",
        "target_input",
        "cycle",
        "max_iterations",
        "convergence_check",
        "condition",
        "cycle_id",
        "parent_cycle",
        "stream",
    ],
};

static BUILDER: DialectSpec = DialectSpec {
    dialect: Dialect::Builder,
    strict: false,
    writes_defaults: true,
    id_field: "id",
    id_in_map: false,
    type_field: "type",
    endpoint_fields: ["from_node", "from_output", "to_node", "to_input"],
    document_fields: SDK_DOCUMENT_FIELDS,
    node_fields: &[
        "id",
        "type",
        "config",
        "parameters",
        "retry",
        "breaker",
        "timeout_ms",
        "queue",
        "capability",
        "priority",
        "flow",
    ],
    connection_fields: &[
        "from_node",
        "from_output",
        "to_node",
        "to_input",
        "from",
        "to",
        "cycle",
        "max_iterations",
        "convergence_check",
        "condition",
        "cycle_id",
        "parent_cycle",
        "stream",
    ],
};
