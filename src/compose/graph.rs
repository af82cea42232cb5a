//! [`Graph`]: a workflow under construction.

use std::sync::{Arc, Mutex, MutexGuard};

use kailash_core::{
    NodeFunction, Registry, Text, Value, Workflow,
    exec::FailurePolicy,
    locks::MutexExt,
    validate::{Issue, Issues},
    workflow::{Link, VarDraft},
};

use super::{NodeHandle, catalog, draft::GraphDraft};

/// A workflow under construction. Adding a node returns a [`NodeHandle`], which connects it to others.
///
/// Mistakes are collected, and [`Graph::build`] reports all of them at once. Clones refer to the same graph.
///
/// ```
/// use kailash::{Graph, Params, value};
///
/// let graph = Graph::new("greeting");
/// let name = graph.function("Name", |name: String| name.to_uppercase()).declare_input("name", "item");
/// let greeting = name.then("Template", value!({"template": "hello {{ item }}"}));
/// let workflow = graph.build()?;
///
/// let (results, _) = kailash::runtime()?.execute(&workflow, Params::new().at("name", "kailash"))?;
/// assert_eq!(results.read::<String>(&greeting)?, "hello KAILASH");
/// # Ok::<(), kailash::Error>(())
/// ```
#[derive(Clone)]
pub struct Graph(Arc<Mutex<GraphDraft>>);

impl Graph {
    /// Creates an empty workflow called `name` that can use the built-in node types.
    #[must_use]
    pub fn new(name: impl Into<Text>) -> Self {
        Self::with_registry(name, catalog())
    }

    /// Creates an empty workflow called `name` that can use the node types of `registry`.
    #[must_use]
    pub fn with_registry(name: impl Into<Text>, registry: Registry) -> Self {
        Self(Arc::new(Mutex::new(GraphDraft::new(name.into(), registry))))
    }

    /// Adds a node of the type `type_name`. `config` is a map, or `()` for none.
    ///
    /// Its id is the name of the type, from the second node on with a number (`Sort-2`); see [`NodeHandle::id`].
    pub fn add(&self, type_name: impl Into<Text>, config: impl Into<Value>) -> NodeHandle {
        let type_name = type_name.into();
        let config = config.into();
        NodeHandle::new(self.clone(), self.lock().add(type_name, config))
    }

    /// Registers `function` as the type `name`, as [`Registry::function`] does, and adds a node of it. The node counts
    /// as having side effects; register a pure function in a [`Registry`] instead.
    pub fn function<M>(&self, name: &'static str, function: impl NodeFunction<M>) -> NodeHandle {
        let registered = self.lock().registry.function(name, function).map(drop);
        if let Err(error) = registered {
            self.lock().issues.push(Issue::from_error(&error).hint("give the function another name"));
        }
        self.add(name, Value::Null)
    }

    /// Sets how a failed node affects the rest of a run.
    pub fn on_failure(&self, policy: FailurePolicy) -> &Self {
        self.lock().builder.on_failure(policy);
        self
    }

    /// Uses the short form, in which configs compute values between `{{` and `}}`, nodes take their sources as `from`
    /// does, and the links of a flow are durable by default. The methods that only this form has imply it.
    pub fn short_form(&self) -> &Self {
        self.lock().builder.short_form();
        self
    }

    /// Declares a var, which configs read as `{{ vars.NAME }}`.
    ///
    /// ```
    /// use kailash::{Graph, VarDraft, value, workflow::InputType};
    ///
    /// let graph = Graph::new("alarm");
    /// graph.var(VarDraft::new("limit", InputType::Number).with_default(80));
    /// let excess = graph.function("Sensor", || 93).then("Expression", value!({"expression": "item - vars.limit"}));
    /// assert_eq!(excess.execute::<i64>()?, 13);
    /// # Ok::<(), kailash::Error>(())
    /// ```
    pub fn var(&self, var: VarDraft) -> &Self {
        self.lock().builder.var(var);
        self
    }

    /// Sets the link of each connection that states none, as `links` does.
    pub fn default_link(&self, link: impl Into<Link>) -> &Self {
        let link: Link = link.into();
        self.lock().builder.default_link(link);
        self
    }

    /// Returns the node types of the graph, including its functions. A worker, or a process that resumes a run of the
    /// workflow, needs them too.
    #[must_use]
    pub fn registry(&self) -> Registry {
        self.lock().registry.clone()
    }

    /// Validates the graph.
    ///
    /// # Errors
    /// All problems that were found.
    pub fn build(&self) -> Result<Workflow, Issues> {
        self.lock().build()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, GraphDraft> {
        self.0.locked()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}
