//! [`System`]: a builder for flows of plain functions and registered node types.
//!
//! ```text
//! let camera = system.source("camera", frames);
//! let faces = system.stage("faces", detect);
//! system.link(&camera).to(&faces).qos(Qos::Realtime).to(&gateway);
//! ```
//! The functions and their structs need not depend on this crate. The result is an ordinary [`Workflow`] in which each
//! function is a node type.

mod function;
mod linker;
mod return_types;

use std::collections::HashSet;

use kailash_core::{
    Kind, Registry, Services, Text, Value, Workflow, WorkflowBuilder,
    exec::FlowOptions,
    node::{Body, Effect, Input, Output, Spec},
    validate::{Issue, Issues},
    workflow::{Document, Params},
};
use serde::{Serialize, de::DeserializeOwned};

pub use linker::Linker;
pub use return_types::{IntoItems, IntoSinkResult};

use crate::{Flow, FlowRuntime};

/// The names of the input and the output of a function node.
const INPUT_PORT: &str = "items";
const OUTPUT_PORT: &str = "out";

/// Assembles a flow.
///
/// ```
/// # use kailash_core::{Registry, Services, workflow::Params};
/// # use kailash_runtime::{FlowRuntime, System};
/// # #[tokio::main]
/// # async fn main() -> kailash_core::Result<()> {
/// let mut system = System::new("squares", Registry::new());
/// let numbers = system.source("numbers", || 1..=3);
/// let print = system.sink("print", |n: u32| println!("{}", n * n));
/// system.link(&numbers).to(&print);
/// system.start(Services::default())?.wait().await?;
/// # Ok(())
/// # }
/// ```
pub struct System {
    builder: WorkflowBuilder,
    registry: Registry,
    ids: HashSet<Text>,
    issues: Vec<Issue>,
}

/// A reference to a node of a [`System`], for linking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRef {
    id: Text,
    type_name: Text,
    /// The port to link, if it is not the first streaming port.
    port: Option<Text>,
}

impl NodeRef {
    /// Returns the id of the node in the workflow.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns a reference to the input or output `name` of the same node.
    #[must_use]
    pub fn port(&self, name: impl Into<Text>) -> Self {
        Self { port: Some(name.into()), ..self.clone() }
    }
}

impl System {
    /// Creates an empty system that can use the node types of `registry`.
    #[must_use]
    pub fn new(name: impl Into<Text>, registry: Registry) -> Self {
        Self { builder: WorkflowBuilder::new(name), registry, ids: HashSet::new(), issues: Vec::new() }
    }

    /// Adds a node of the type `type_name`. `config` is a map, or null for none.
    pub fn node(&mut self, type_name: impl Into<Text>, config: impl Into<Value>) -> NodeRef {
        let type_name = type_name.into();
        let numbered = (2..).map(|number| Text::from(format!("{type_name}-{number}")));
        let is_unused = |id: &Text| !self.ids.contains(id);
        let id = std::iter::once(type_name.clone()).chain(numbered).find(is_unused).unwrap_or_default();
        self.ids.insert(id.clone());
        self.builder.add_node(type_name.clone(), id.clone(), config);
        NodeRef { id, type_name, port: None }
    }

    /// Adds a source that emits the items of the iterator that `open` returns. The iterator may block. Up to 256 items
    /// are read ahead, and they are lost when the flow ends.
    pub fn source<I>(&mut self, name: &'static str, open: impl Fn() -> I + Send + Sync + 'static) -> NodeRef
    where
        I: IntoIterator<Item: Serialize> + 'static,
    {
        self.add_function(name, false, true, function::source(open))
    }

    /// Adds a source that calls `next` on `state` and emits the results until it returns `None`. A flow with durable
    /// links saves the state and resumes from it after a crash. `next` may block, but stopping the flow waits for it.
    pub fn source_from<S, T>(
        &mut self,
        name: &'static str,
        state: S,
        next: impl Fn(&mut S) -> Option<T> + Send + Sync + 'static,
    ) -> NodeRef
    where
        S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
        T: Serialize + 'static,
    {
        self.add_function(name, false, true, function::source_from(state, next))
    }

    /// Adds a stage. For each item, `function` returns zero, one or many items (`Option`, `Vec`), or an error that
    /// drops the item.
    pub fn stage<T, G>(
        &mut self,
        name: &'static str,
        function: impl Fn(T) -> G + Send + Sync + 'static,
    ) -> NodeRef
    where
        T: DeserializeOwned + 'static,
        G: IntoItems<Item: Serialize + 'static>,
    {
        self.add_function(name, true, true, function::stage(function))
    }

    /// Adds a stateful stage. `function` gets a separate state for each key, initially a clone of `state`. A flow with
    /// durable links saves the states, so that each item affects them exactly once. Changes that `function` made before
    /// it failed are not rolled back.
    pub fn stage_by<T, K, S, G>(
        &mut self,
        name: &'static str,
        key: impl Fn(&T) -> K + Send + Sync + 'static,
        state: S,
        function: impl Fn(&mut S, T) -> G + Send + Sync + 'static,
    ) -> NodeRef
    where
        T: DeserializeOwned + 'static,
        K: Into<Text>,
        S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
        G: IntoItems<Item: Serialize + 'static>,
    {
        self.add_function(name, true, true, function::stage_by(key, state, function))
    }

    /// Adds a sink. If `consume` fails, the item is dropped.
    pub fn sink<T, R>(
        &mut self,
        name: &'static str,
        consume: impl Fn(T) -> R + Send + Sync + 'static,
    ) -> NodeRef
    where
        T: DeserializeOwned + 'static,
        R: IntoSinkResult,
    {
        self.add_function(
            name,
            true,
            false,
            function::stage(move |item| consume(item).taken().map(|()| None::<()>)),
        )
    }

    fn add_function(&mut self, name: &'static str, has_input: bool, has_output: bool, body: Body) -> NodeRef {
        let spec = Spec::new(name, "function", "A function of this program.")
            .inputs(has_input.then(|| {
                Input::required(INPUT_PORT, Kind::Any, "The items that the function receives.").streaming()
            }))
            .outputs(has_output.then(|| {
                Output::new(OUTPUT_PORT, Kind::Any, "The items that the function returns.").streaming()
            }));
        // A sink has side effects.
        let spec = if has_output { spec } else { spec.effect(Effect::Effectful) };
        if let Err(error) = self.registry.register_body(spec, move |_| Ok(body.clone())) {
            self.issues.push(Issue::from_error(&error));
        }
        self.node(name, Value::Null)
    }

    /// Runs `count` replicas of `node` in parallel, at most 64. Each item goes to one replica. With `partition_by`, a
    /// dot path, items with the same value at that path go to the same replica. A stage with state for each key needs
    /// this.
    pub fn replicas(&mut self, node: &NodeRef, count: u32, partition_by: Option<&str>) {
        let partition_by = partition_by.map(str::to_owned);
        self.options(node, FlowOptions { replicas: Some(count), partition_by, ..FlowOptions::default() });
    }

    /// Sets the flow options of `node`, replacing any earlier ones.
    pub fn options(&mut self, node: &NodeRef, options: FlowOptions) {
        if let Some(node_options) = self.builder.options_of(&node.id) {
            node_options.flow = Some(options);
        }
    }

    /// Adds a stream called `name` to a node that accepts several, such as `Gateway`. Returns its port for linking.
    pub fn channel(&mut self, node: &NodeRef, name: &str) -> NodeRef {
        if let Some(config) = self.builder.config_of(&node.id) {
            let mut streams = config.get("streams").and_then(Value::as_list).unwrap_or_default().to_vec();
            if !streams.iter().any(|stream| stream.as_str() == Some(name)) {
                streams.push(name.into());
            }
            config.insert("streams", streams);
        }
        node.port(name)
    }

    /// Adds the nodes and links of `other`, which can then be linked to those of this system. For example, a system
    /// that displays a camera can share it with one that detects faces. Node ids must be unique across both systems.
    pub fn share(&mut self, other: &Self) {
        self.registry.extend(&other.registry);
        self.builder.extend(&other.builder);
        self.ids.extend(other.ids.iter().cloned());
        self.issues.extend(other.issues.iter().cloned());
    }

    /// Starts a chain of links at `node`.
    #[must_use = "nothing is linked before `to`"]
    pub fn link(&mut self, node: &NodeRef) -> Linker<'_> {
        Linker::new(self, node.clone())
    }

    /// Returns the available node types: those of the initial registry, and the functions.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns the document so far, even if it is not a valid workflow yet.
    #[must_use]
    pub fn document(&self) -> &Document {
        self.builder.document()
    }

    /// Builds the workflow.
    ///
    /// # Errors
    /// Every problem found.
    pub fn workflow(&self) -> Result<Workflow, Issues> {
        let built = self.builder.build(&self.registry);
        if self.issues.is_empty() {
            return built;
        }
        let others = built.err().into_iter().flat_map(|issues| issues.0);
        Err(Issues(self.issues.iter().cloned().chain(others).collect()))
    }

    /// Starts the flow with the services of a host. Use a [`FlowRuntime`] for more options.
    ///
    /// # Errors
    /// As [`System::workflow`] and [`FlowRuntime::start`].
    pub fn start(&self, services: Services) -> Result<Flow, Issues> {
        FlowRuntime::new(services).start(&self.workflow()?, &Params::new())
    }
}
