//! The document model: an unvalidated, lossless representation of a workflow as it was written.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::{InputDraft, Link, OutputDraft, PlaceSection, VarDraft};
use crate::{
    Error, Map, Result, Text, Value,
    exec::{FailurePolicy, NodeOptions},
    nearest, path_text,
};

/// The field of a node that names the nodes to wait for, and the input at which their connections end.
pub(crate) const AFTER: &str = "after";

/// The document format that a workflow was read from, and is written back to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// The native dialect of Kailash, which has a `format` version.
    #[default]
    Own,
    /// The export format of the Kailash SDK for Python: `nodes` by id, with `node_type`.
    Export,
    /// The builder format: nodes as `{id, type, config}`, in a list or in a map by id.
    Builder,
}

/// An unvalidated workflow, as it was written.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Document {
    /// The dialect that the document was read from.
    pub dialect: Dialect,
    /// Whether the document writes `nodes` as a list instead of a map by id.
    pub nodes_as_list: bool,
    /// Whether the document is in the short form, format 2.0. Its configs then compute values between `{{` and `}}`, and
    /// its links are durable by default.
    pub short_form: bool,
    /// The values that a deployment gives, in the short form.
    pub vars: Vec<VarDraft>,
    /// The link of each connection that states none, in a flow of the short form.
    pub links: Option<Link>,
    /// The folder at which relative paths start, in the short form. It is itself relative to that of the runtime.
    pub folder: Option<Text>,
    /// The name of the workflow.
    pub name: Text,
    /// Default run parameters: `{node: {name: value}}` or `{name: value}`.
    pub parameters: Map,
    /// The inputs that callers may set, if the document declares them. With an empty list, callers may set nothing.
    pub inputs: Option<Vec<InputDraft>>,
    /// The values that a run returns to callers, if the document declares them. Otherwise, callers get the outputs of
    /// every node.
    pub outputs: Option<Vec<OutputDraft>>,
    /// The rules by which a cluster places the nodes of a flow. In a cluster, runs obey the hard rules.
    pub place: Option<PlaceSection>,
    /// How a failed node affects the rest of a run.
    pub on_failure: Option<FailurePolicy>,
    /// The timeout of a run, in milliseconds.
    pub timeout_ms: Option<u64>,
    /// The nodes, in order.
    pub nodes: Vec<NodeDraft>,
    /// The connections, in order.
    pub connections: Vec<ConnectionDraft>,
    /// All other fields: description, version, author, metadata, and fields that are specific to the dialect.
    pub extra: Map,
}

/// The documents that nodes such as `Workflow` have read from files, by the path of each file.
pub type DocumentFiles = BTreeMap<Text, Document>;

/// An unvalidated node, as it was written.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeDraft {
    /// The id, unique in the workflow.
    pub id: Text,
    /// The name of the node type.
    pub type_name: Text,
    /// The parameters of the node.
    pub config: Map,
    /// The execution options.
    pub options: NodeOptions,
    /// The field of the item that receives the node's answer, in the short form. The node then emits that item.
    pub into: Option<Text>,
    /// All other fields, such as the position on a canvas.
    pub extra: Map,
}

/// An unvalidated connection, as it was written.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConnectionDraft {
    /// The id of the source node.
    pub from: Text,
    /// The source output, optionally followed by a dot path: `result.rows.0`.
    pub output: Text,
    /// The id of the target node.
    pub to: Text,
    /// The target input.
    pub input: Text,
    /// The cycle settings, if the connection is a back edge.
    pub cycle: Option<CycleDraft>,
    /// The link settings, if the connection carries a stream instead of a single value.
    pub stream: Option<Link>,
    /// Where the document names the connection.
    pub field: ConnectionField,
    /// All other fields.
    pub extra: Map,
}

/// The field of a document that names a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectionField {
    /// `connections` of the document.
    #[default]
    Connections,
    /// `from` of the target. It carries the items of its source, and may leave out both ports.
    From,
    /// `after` of the target. It only sets the order.
    After,
}

impl ConnectionDraft {
    /// Returns whether the target node names the connection, as only the short form allows.
    #[must_use]
    pub fn is_in_node(&self) -> bool {
        self.field != ConnectionField::Connections
    }
}

/// The service through which a runtime tells the nodes of a workflow its [`Document::folder`].
#[derive(Clone, Debug)]
pub struct DocumentFolder(pub PathBuf);

/// The settings of a cycle, as written on its back edge.
#[derive(Clone, Debug, PartialEq)]
pub struct CycleDraft {
    /// The maximum number of iterations.
    pub max_iterations: u32,
    /// An expression that ends the cycle when it is true.
    pub convergence: Option<Text>,
    /// An expression that ends the cycle when it is false.
    pub condition: Option<Text>,
    /// The id of the cycle. Connections with the same id close the same cycle.
    pub id: Option<Text>,
    /// The id of the enclosing cycle.
    pub parent: Option<Text>,
}

impl Default for CycleDraft {
    fn default() -> Self {
        Self { max_iterations: 100, convergence: None, condition: None, id: None, parent: None }
    }
}

impl CycleDraft {
    /// Creates a cycle of at most `max_iterations` iterations.
    #[must_use]
    pub fn new(max_iterations: u32) -> Self {
        Self { max_iterations, ..Self::default() }
    }

    /// Ends the cycle when `expression` is true for the outputs of the back edge's source node.
    #[must_use]
    pub fn until(mut self, expression: &str) -> Self {
        self.convergence = Some(expression.into());
        self
    }
}

impl Document {
    /// Returns the location of node `index` in the document, such as `nodes.reader` or `nodes[2]`.
    #[must_use]
    pub fn node_place(&self, index: usize) -> String {
        match self.nodes.get(index) {
            Some(node) if !self.nodes_as_list => format!("nodes.{}", node.id),
            _ => format!("nodes[{index}]"),
        }
    }

    /// Returns the location of connection `index` in the document, such as `connections[2]` or `nodes.filter.from`.
    #[must_use]
    pub fn connection_place(&self, index: usize) -> String {
        let in_node = self.connections.get(index).filter(|connection| connection.is_in_node());
        let place = in_node.and_then(|connection| {
            let node = self.nodes.iter().position(|node| node.id == connection.to)?;
            let field = if connection.field == ConnectionField::After { AFTER } else { "from" };
            Some(format!("{}.{field}", self.node_place(node)))
        });
        place.unwrap_or_else(|| format!("connections[{index}]"))
    }

    /// Returns whether the document has anything that needs the short form.
    pub(crate) fn needs_short_form(&self) -> bool {
        !self.vars.is_empty()
            || self.links.is_some()
            || self.folder.is_some()
            || self.nodes.iter().any(|node| node.into.is_some())
            || self.connections.iter().any(ConnectionDraft::is_in_node)
    }

    /// Records that the document was read from `file`. In the short form, its relative paths then start beside it.
    pub fn set_file(&mut self, file: &Path) {
        if self.short_form {
            let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
            let mut folder = file.parent().map(Path::to_owned).unwrap_or_default();
            folder.extend(self.folder_service().map(|own| own.0));
            self.folder = Some(path_text::encode(&folder).as_ref().into());
        }
    }

    /// Returns the service for the nodes of this document, if it has a folder.
    #[must_use]
    pub fn folder_service(&self) -> Option<DocumentFolder> {
        self.folder.as_ref().map(|folder| DocumentFolder(path_text::decode(folder)))
    }

    /// Fixes the value of the var `name`. `value` gets its declaration, to [parse](VarDraft::parse) a text with.
    ///
    /// # Errors
    /// Code `var.unknown`.
    pub fn set_var(&mut self, name: &str, value: impl FnOnce(&VarDraft) -> Value) -> Result<()> {
        let Some(var) = self.vars.iter_mut().find(|var| var.name == name) else {
            let error = Error::invalid("var.unknown", format!("the document has no var `{name}`"));
            return Err(match nearest(name, self.vars.iter().map(|var| var.name.as_str())) {
                Some(suggestion) => error.with_hint(format!("did you mean `{suggestion}`?")),
                None => error.with_hint("declare it under `vars`, in a document with `format: \"2.0\"`"),
            });
        };
        var.value = Some(value(var));
        Ok(())
    }

    /// Fixes each var that `values` has, unless it is fixed already.
    #[doc(hidden)]
    pub fn default_vars_to(&mut self, values: &Map) {
        for var in self.vars.iter_mut().filter(|var| var.value.is_none()) {
            var.value = values.get(&var.name).cloned();
        }
    }

    /// Returns whether the document was translated from one of the Kailash SDK for Python.
    #[must_use]
    pub fn is_translated(&self) -> bool {
        self.extra.contains_key(crate::import::SDK_RECORD)
    }

    /// Returns whether nodes with side effects run one at a time, in the order that the Kailash SDK for Python uses.
    #[must_use]
    pub fn is_sequential(&self) -> bool {
        crate::import::is_sequential(&self.extra)
    }

    /// Returns a descriptive text field of the document, such as `description`, `version` or `author`.
    #[must_use]
    pub fn note(&self, field: &str) -> Option<&str> {
        self.extra.get(field).and_then(Value::as_str)
    }

    /// Returns the name that the flow had in an earlier version, if the document states one.
    #[must_use]
    pub fn former_name(&self) -> Option<&str> {
        self.note("former_name").filter(|former| **former != *self.name)
    }
}
