//! The validated workflow graph: names resolved to indices, configs parsed and connections checked.

use std::{
    borrow::Cow,
    collections::HashMap,
    fmt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use super::{ConnectionField, DeclaredInput, DeclaredOutput, Dialect, Document, DocumentFiles, Link, Vars};
use crate::{
    Map, NodeConfig, Path, RegisteredType, Text, exec::NodeOptions, expr::Expr, format::write,
    validate::Issue,
};

/// A validated workflow that is ready to run. Clones share the same data.
///
/// ```
/// # use kailash_core::{Registry, WorkflowBuilder, format::{Syntax, read}};
/// # let mut registry = Registry::new();
/// # registry.function("Double", |item: i64| item * 2)?;
/// let text = r#"{"format": "1.0", "name": "double", "nodes": {"double": {"type": "Double"}}}"#;
/// let workflow = WorkflowBuilder::from(read(text, Syntax::Json)?).build(&registry)?;
/// assert_eq!(workflow.input_schema()["properties"]["double"]["required"][0], "item");
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone)]
pub struct Workflow(Arc<WorkflowInner>);

struct WorkflowInner {
    number: u64,
    document: Arc<Document>,
    nodes: Vec<Node>,
    edges: Vec<Edge>,
    cycles: Vec<Cycle>,
    inputs: Option<Vec<DeclaredInput>>,
    outputs: Option<Vec<DeclaredOutput>>,
    warnings: Vec<Issue>,
    vars: OnceLock<Vars>,
    files: OnceLock<DocumentFiles>,
    fingerprint: OnceLock<u128>,
    positions: OnceLock<HashMap<Text, usize>>,
    /// For each node, the indices of the edges that end there, and of those that start there.
    incoming: OnceLock<Vec<Vec<usize>>>,
    outgoing: OnceLock<Vec<Vec<usize>>>,
}

/// A node of a validated workflow.
pub struct Node {
    /// The id of the node.
    pub id: Text,
    /// The node type.
    pub registered: Arc<RegisteredType>,
    /// The validated config and the ports.
    pub config: NodeConfig,
    /// The execution options.
    pub options: NodeOptions,
    /// The names of all inputs: declared inputs first, then connected open ones.
    pub inputs: Vec<Text>,
}

/// A connection of a validated workflow.
#[derive(Clone, Debug)]
pub struct Edge {
    /// The index of the source node.
    pub from: usize,
    /// The index of the source output.
    pub output: usize,
    /// The path of a value inside the output.
    pub path: Option<Path>,
    /// The index of the target node.
    pub to: usize,
    /// The index of the input in the target node's `inputs`.
    pub input: usize,
    /// The index of the cycle, if the edge is a back edge.
    pub cycle: Option<usize>,
    /// The link settings, if the edge carries a stream.
    pub stream: Option<Link>,
    /// Whether a run joins its value with those of the other edges into its input. Otherwise the last value wins.
    pub joins: bool,
}

/// A cycle of a validated workflow.
#[derive(Debug)]
pub struct Cycle {
    /// The id of the cycle.
    pub id: Text,
    /// The maximum number of iterations.
    pub max_iterations: u32,
    /// Whether reaching `max_iterations` fails the cycle, because its document has not asked for that limit.
    pub fails_at_limit: bool,
    /// An expression that ends the cycle when it is true.
    pub convergence: Option<Arc<Expr>>,
    /// An expression that ends the cycle when it is false.
    pub condition: Option<Arc<Expr>>,
    /// The id of the enclosing cycle.
    pub parent: Option<Text>,
}

impl Workflow {
    pub(crate) fn new(
        document: Arc<Document>,
        (nodes, edges, cycles): (Vec<Node>, Vec<Edge>, Vec<Cycle>),
        inputs: Option<Vec<DeclaredInput>>,
        outputs: Option<Vec<DeclaredOutput>>,
        warnings: Vec<Issue>,
    ) -> Self {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        Self(Arc::new(WorkflowInner {
            number,
            document,
            nodes,
            edges,
            cycles,
            inputs,
            outputs,
            warnings,
            vars: OnceLock::new(),
            files: OnceLock::new(),
            fingerprint: OnceLock::new(),
            positions: OnceLock::new(),
            incoming: OnceLock::new(),
            outgoing: OnceLock::new(),
        }))
    }

    /// Returns the name of the workflow.
    #[must_use]
    pub fn name(&self) -> &Text {
        &self.0.document.name
    }

    /// Returns a number that identifies the workflow within this process. Clones share it.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.0.number
    }

    /// Returns the first 128 bits of the BLAKE3 hash of the document in the native dialect. Equal documents have equal
    /// fingerprints.
    ///
    /// `place` does not count. It changes no result, and the hosts of a flow must accept each other's links while new
    /// rules roll out.
    #[must_use]
    pub fn fingerprint(&self) -> u128 {
        *self.0.fingerprint.get_or_init(|| {
            let text = write(&without_place(self.document()), Dialect::Own).and_then(|value| value.to_json());
            // A document that cannot be serialized (NaN in a config) gets a unique fingerprint.
            let Ok(text) = text else { return self.number().into() };
            blake3::hash(text.as_bytes())
                .as_bytes()
                .first_chunk()
                .map_or(0, |first| u128::from_le_bytes(*first))
        })
    }

    /// Returns the document that the workflow was built from.
    #[must_use]
    pub fn document(&self) -> &Document {
        &self.0.document
    }

    /// Returns the config of the node at `index` as its type has parsed it: with the values of vars, and without the
    /// inputs that are computed from the item.
    #[must_use]
    pub fn config_of(&self, index: usize) -> &Map {
        self.0.nodes[index]
            .config
            .constants
            .as_deref()
            .unwrap_or_else(|| &self.0.document.nodes[index].config)
    }

    pub(crate) fn with_vars(self, vars: &Vars) -> Self {
        self.0.vars.get_or_init(|| vars.clone());
        self
    }

    pub(super) fn with_files(self, files: DocumentFiles) -> Self {
        self.0.files.get_or_init(|| files);
        self
    }

    /// Returns the documents that the nodes have read from files, at any depth. Only the outermost workflow has them.
    #[must_use]
    pub fn files(&self) -> &DocumentFiles {
        self.0.files.get_or_init(DocumentFiles::new)
    }

    /// Returns a hash of those [documents](Self::files), if there are any, so that an edit of one makes a new version.
    #[doc(hidden)]
    pub fn hash_of_files(&self) -> crate::Result<Option<Text>> {
        if self.files().is_empty() {
            return Ok(None);
        }
        let documents: Vec<_> =
            self.files().values().map(|file| write(file, Dialect::Own)).collect::<crate::Result<_>>()?;
        let text = crate::Value::list(documents).to_json()?;
        Ok(Some(blake3::hash(text.as_bytes()).to_hex().as_str().into()))
    }

    /// Returns the document with each var fixed at its value, for a process that lacks the deployment's sources.
    #[must_use]
    pub fn document_with_vars(&self) -> Document {
        let mut document = self.document().clone();
        for var in &mut document.vars {
            var.value = self.0.vars.get().and_then(|vars| vars.get(&var.name)).cloned();
        }
        document
    }

    /// Returns the first source that has no limit, such as a subscription or a reader that follows its file.
    #[must_use]
    pub fn endless_source(&self) -> Option<&Text> {
        self.nodes().iter().find(|node| node.config.node.is_endless()).map(|node| &node.id)
    }

    /// Returns the first node that suggests a flow, although a run can execute it: a source without a limit, or a node
    /// such as `Python`, which is made for streams and may be one.
    #[doc(hidden)]
    #[must_use]
    pub fn node_for_flows(&self) -> Option<&Text> {
        if let Some(source) = self.endless_source() {
            return Some(source);
        }

        for (index, node) in self.nodes().iter().enumerate() {
            let is_streamed_to = || self.edges_to(index).any(|(edge, _)| edge.stream.is_some());
            if node.registered.spec().streams_lists && !is_streamed_to() {
                return Some(&node.id);
            }
        }
        None
    }

    /// Returns the nodes, in document order.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.0.nodes
    }

    /// Returns the index of the node with this `id`.
    #[must_use]
    pub fn position(&self, id: &str) -> Option<usize> {
        let ids = self.nodes().iter().map(|node| node.id.clone());
        self.0.positions.get_or_init(|| ids.zip(0..).collect()).get(id).copied()
    }

    /// Returns the connections, in document order.
    #[must_use]
    pub fn edges(&self) -> &[Edge] {
        &self.0.edges
    }

    /// Returns the connections that end at the node at `index`, in document order, with the field that names each.
    #[doc(hidden)]
    pub fn edges_to(&self, index: usize) -> impl Iterator<Item = (&Edge, ConnectionField)> {
        let incoming = self.0.incoming.get_or_init(|| self.edges_by_node(|edge| edge.to));
        incoming[index].iter().map(|number| self.edge_with_field(*number))
    }

    /// Like [`Self::edges_to`], for the connections that start at the node.
    #[doc(hidden)]
    pub fn edges_from(&self, index: usize) -> impl Iterator<Item = (&Edge, ConnectionField)> {
        let outgoing = self.0.outgoing.get_or_init(|| self.edges_by_node(|edge| edge.from));
        outgoing[index].iter().map(|number| self.edge_with_field(*number))
    }

    fn edges_by_node(&self, end: fn(&Edge) -> usize) -> Vec<Vec<usize>> {
        let mut by_node = vec![Vec::new(); self.nodes().len()];
        for (number, edge) in self.edges().iter().enumerate() {
            by_node[end(edge)].push(number);
        }
        by_node
    }

    pub(super) fn edge_with_field(&self, number: usize) -> (&Edge, ConnectionField) {
        let connection = self.document().connections.get(number);
        (
            &self.edges()[number],
            connection.map_or(ConnectionField::Connections, |connection| connection.field),
        )
    }

    /// Returns the cycles.
    #[must_use]
    pub fn cycles(&self) -> &[Cycle] {
        &self.0.cycles
    }

    /// Returns the inputs that callers may set, if the document declares them.
    #[must_use]
    pub fn inputs(&self) -> Option<&[DeclaredInput]> {
        self.0.inputs.as_deref()
    }

    /// Returns the values that a run returns to callers, if the document declares them.
    #[must_use]
    pub fn outputs(&self) -> Option<&[DeclaredOutput]> {
        self.0.outputs.as_deref()
    }

    /// Returns the warnings from validation.
    #[must_use]
    pub fn warnings(&self) -> &[Issue] {
        &self.0.warnings
    }
}

fn without_place(document: &Document) -> Cow<'_, Document> {
    if document.place.is_none() {
        return Cow::Borrowed(document);
    }
    let mut unplaced = Document { place: None, ..document.clone() };
    // `extra` holds the original spelling of the section.
    unplaced.extra.remove("place");
    Cow::Owned(unplaced)
}

impl fmt::Debug for Workflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<_> = self.nodes().iter().map(|node| &node.id).collect();
        f.debug_struct("Workflow").field("name", self.name()).field("nodes", &ids).finish_non_exhaustive()
    }
}
