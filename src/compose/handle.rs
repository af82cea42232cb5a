//! [`NodeHandle`]: a reference to a node of a graph, or to one of its outputs.

use std::fmt;

use kailash_core::{
    NodeFunction, Result, Text, Value, Workflow,
    exec::{NodeOptions, RetryPolicy},
    validate::{Issue, Issues},
    workflow::{ConnectionDraft, ConnectionField, CycleDraft, Link, Params},
};
use serde::de::DeserializeOwned;

use super::{Graph, runtime};

/// A node of a [`Graph`], or one of its outputs. It takes the place of `"node.output"` in connections and results.
///
/// A port needs no name if it is the only candidate: the node's
/// [default output](kailash_core::node::Ports::default_output), or the one input that still needs a value.
///
/// ```
/// use kailash::{Graph, value};
///
/// let graph = Graph::new("alarm");
/// let hot = graph.function("Sensor", || 93).then("Switch", value!({"operator": ">", "value": 80}));
/// let limit = graph.function("Limit", || 80);
/// let alarm = hot.port("true_output").then("Template", value!({"template": "{{ item }} > {{ limit }}"}));
/// assert_eq!(alarm.input("limit", &limit).execute::<String>()?, "93 > 80");
/// # Ok::<(), kailash::Error>(())
/// ```
#[derive(Clone)]
pub struct NodeHandle {
    graph: Graph,
    node: usize,
    /// The output, optionally with a dot path.
    port: Option<Text>,
    /// The kind of link, if connections from this handle are streams.
    link: Option<Link>,
}

impl NodeHandle {
    pub(super) fn new(graph: Graph, node: usize) -> Self {
        Self { graph, node, port: None, link: None }
    }

    /// Adds a node, as [`Graph::add`] does, that receives this output.
    pub fn then(&self, type_name: impl Into<Text>, config: impl Into<Value>) -> Self {
        self.graph.add(type_name, config).input(Text::default(), self)
    }

    /// Adds a function, as [`Graph::function`] does, that receives this output.
    pub fn then_fn<M>(&self, name: &'static str, function: impl NodeFunction<M>) -> Self {
        self.graph.function(name, function).input(Text::default(), self)
    }

    /// Connects `source` to the input `name` of this node.
    pub fn input(self, name: impl Into<Text>, source: &Self) -> Self {
        self.connect(name.into(), source, None);
        self
    }

    /// Closes a cycle: this node runs again with the output of `source` at the input `name`.
    pub fn repeat_with(self, name: impl Into<Text>, source: &Self, cycle: CycleDraft) -> Self {
        self.connect(name.into(), source, Some(cycle));
        self
    }

    /// Starts this node only after the node of `other` has ended. Implies [`Graph::short_form`].
    pub fn after(self, other: &Self) -> Self {
        self.graph.short_form();
        let field = ConnectionField::After;
        self.add_connection(
            other,
            ConnectionDraft { input: "after".into(), field, ..ConnectionDraft::default() },
        );
        self
    }

    /// Makes this node emit its item with the answer in `field`, as `into` does. Implies [`Graph::short_form`].
    pub fn answer_into(self, field: impl Into<Text>) -> Self {
        let field = field.into();
        self.graph.short_form().lock().node_mut(self.node).into = Some(field);
        self
    }

    fn connect(&self, input: Text, source: &Self, cycle: Option<CycleDraft>) {
        let output = source.port.clone().unwrap_or_default();
        let stream = source.link;
        self.add_connection(
            source,
            ConnectionDraft { output, input, cycle, stream, ..ConnectionDraft::default() },
        );
    }

    fn add_connection(&self, source: &Self, connection: ConnectionDraft) {
        if !self.graph.is_same(&source.graph) {
            let message = format!("`{source}` belongs to another graph and cannot be connected to `{self}`");
            let issue = Issue::error("connection.node.unknown", message).hint("add both nodes to one graph");
            return self.graph.lock().issues.push(issue);
        }
        self.graph.lock().connect(source.node, self.node, connection);
    }

    /// Returns a handle to the port `name` of this node. A dot path may follow the name of an output.
    #[must_use]
    pub fn port(&self, name: impl Into<Text>) -> Self {
        Self { port: Some(name.into()), ..self.clone() }
    }

    /// Returns a handle whose connections are streams, which carry items in batches.
    #[must_use]
    pub fn stream(&self) -> Self {
        self.link(Link::default())
    }

    /// Like [`NodeHandle::stream`], with a quality of service such as [`Qos::Realtime`](crate::workflow::Qos).
    #[must_use]
    pub fn link(&self, link: impl Into<Link>) -> Self {
        Self { link: Some(link.into()), ..self.clone() }
    }

    /// Sets the id of the node, which errors, journals, run parameters and fakes use.
    pub fn id(self, id: impl Into<Text>) -> Self {
        let id = id.into();
        self.graph.lock().rename(self.node, &id);
        self
    }

    /// Sets the parameter or input `name` in the config of the node.
    pub fn set(self, name: impl Into<Text>, value: impl Into<Value>) -> Self {
        let name = name.into();
        let value = value.into();
        self.graph.lock().node_mut(self.node).config.insert(name, value);
        self
    }

    /// Sets the execution options of the node, replacing earlier ones.
    pub fn options(self, options: NodeOptions) -> Self {
        self.graph.lock().node_mut(self.node).options = options;
        self
    }

    /// Tries the node up to `max_attempts` times, with the default backoff.
    pub fn attempts(self, max_attempts: u32) -> Self {
        let retry = RetryPolicy { max_attempts, ..RetryPolicy::default() };
        self.graph.lock().node_mut(self.node).options.retry = Some(retry);
        self
    }

    /// Declares the input `name` of the workflow, whose value goes to `input` of this node.
    pub fn declare_input(self, name: impl Into<Text>, input: impl Into<Text>) -> Self {
        let name = name.into();
        let input = input.into();
        self.graph.lock().declare_input(name, self.node, input);
        self
    }

    /// Declares this output as the output `name` of the workflow.
    pub fn declare_output(self, name: impl Into<Text>) -> Self {
        let name = name.into();
        self.graph.lock().declare_output(name, self.node, self.port.as_ref());
        self
    }

    /// Validates the whole graph.
    ///
    /// # Errors
    /// The errors of [`Graph::build`].
    pub fn build(&self) -> Result<Workflow, Issues> {
        self.graph.build()
    }

    /// Builds the graph, runs it once on a new [`runtime`] and returns this output. A service builds its workflow and
    /// its runtime once instead.
    ///
    /// # Errors
    /// The graph is invalid, the run does not complete, or [`Results::read`](crate::Results::read) fails.
    pub async fn execute_async<T: DeserializeOwned>(&self) -> Result<T> {
        let workflow = self.build()?;
        runtime()?.execute_async(&workflow, Params::new()).await?.0.read(self)
    }

    /// Like [`NodeHandle::execute_async`], from synchronous code.
    ///
    /// # Errors
    /// The errors of [`NodeHandle::execute_async`].
    pub fn execute<T: DeserializeOwned>(&self) -> Result<T> {
        runtime()?.execute(&self.build()?, Params::new())?.0.read(self)
    }
}

/// Prints the place: `node` or `node.port`.
impl fmt::Display for NodeHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.graph.lock().id(self.node);
        match &self.port {
            Some(port) => write!(f, "{id}.{port}"),
            None => f.write_str(&id),
        }
    }
}

impl fmt::Debug for NodeHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeHandle({self})")
    }
}

impl From<&NodeHandle> for Text {
    fn from(handle: &NodeHandle) -> Self {
        handle.to_string().into()
    }
}

impl From<NodeHandle> for Text {
    fn from(handle: NodeHandle) -> Self {
        Self::from(&handle)
    }
}
