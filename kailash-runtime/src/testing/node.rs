//! A test node whose ports come from its config and whose body comes from the check that uses it.

use std::collections::{BTreeMap, HashMap};

use kailash_core::{
    Kind, Map, Result, Text, Value,
    exec::{FlowOptions, NodeOptions, RetryPolicy},
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Outcome, Output, Outputs, Ports, Setup,
        SourceFactory, Spec, StageFactory, StreamAdapter,
    },
};
use schemars::JsonSchema;
use serde::{Deserialize, de::IgnoredAny};

use super::harness::TestBodies;

/// The node type of every node in the suite.
#[derive(Deserialize, JsonSchema)]
#[serde(default)]
#[derive(Default)]
pub(super) struct ScriptedNode {
    /// Required inputs.
    needs: Vec<String>,
    /// Optional inputs.
    takes: Vec<String>,
    /// Outputs.
    gives: Vec<String>,
    /// Whether any other input may be connected or passed as a parameter.
    open: bool,
    /// Whether the node has a visible side effect, so that it must not run before it is scheduled.
    acts: bool,
    appends: bool,
    /// Whether the node declares that it is a source without a limit.
    follow: bool,
    /// Kinds of inputs; the other inputs accept any kind.
    #[schemars(with = "BTreeMap<String, String>")]
    kinds: BTreeMap<String, Kind>,
    /// Defaults of inputs.
    #[schemars(with = "BTreeMap<String, String>")]
    defaults: BTreeMap<String, Value>,
    #[serde(flatten)]
    #[schemars(skip)]
    #[expect(dead_code, reason = "accepts the values of inputs, which only the config reader uses")]
    rest: BTreeMap<String, IgnoredAny>,
}

impl NodeType for ScriptedNode {
    fn spec() -> Spec {
        Spec::new("Do", "testing", "runs the body that the check provides").requires::<TestBodies>("bodies")
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let input = |name: &String, required: bool| {
            let kind = self.kinds.get(name).copied().unwrap_or_default();
            let default = self.defaults.get(name).cloned();
            Input { required, default, ..Input::optional(name, kind, "").streaming() }
        };
        let inputs = self
            .needs
            .iter()
            .map(|name| input(name, true))
            .chain(self.takes.iter().map(|name| input(name, false)));
        let outputs = self.gives.iter().map(|name| Output::new(name, Kind::Any, "").streaming());
        if self.acts {
            setup.effect = Effect::Idempotent;
        }
        if self.appends {
            setup.effect = Effect::Effectful;
        }
        setup.ports = Ports { inputs: inputs.collect(), outputs: outputs.collect(), open_inputs: self.open };
        Ok(())
    }

    fn is_endless(&self) -> bool {
        self.follow
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        cx.services.require::<TestBodies>("bodies")?.get(cx.node)
    }
}

/// A node as a check describes it. By default it has no inputs and the output `out`.
pub struct TestNode {
    pub(super) body: Body,
    /// The bodies of the inner nodes, if this node contains a workflow.
    pub(super) inner_bodies: HashMap<Text, Body>,
    pub(super) config: Map,
    pub(super) options: NodeOptions,
}

/// Where a synchronous body runs.
#[derive(Clone, Copy, Debug)]
pub enum Flavour {
    /// On the dispatcher.
    Inline,
    /// As compute.
    Compute,
    /// As a future that is ready at once.
    Future,
    /// As a future that is pending at first.
    Later,
}

/// Every flavour.
pub const FLAVOURS: [Flavour; 4] = [Flavour::Inline, Flavour::Compute, Flavour::Future, Flavour::Later];

impl TestNode {
    /// Creates a node with `body`.
    pub fn from_body(body: Body) -> Self {
        let mut config = Map::new();
        config.insert("gives", Value::list(vec!["out".into()]));
        Self { body, inner_bodies: HashMap::new(), config, options: NodeOptions::default() }
    }

    /// Creates a node that executes `run` inline.
    pub fn inline(run: impl Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync + 'static) -> Self {
        Self::from_body(Body::inline(run))
    }

    /// Creates a node that executes `run` as a compute body.
    pub fn compute(run: impl Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync + 'static) -> Self {
        Self::from_body(Body::compute(run))
    }

    /// Creates a node that executes `run` as a future.
    pub fn future<F, Fut>(run: F) -> Self
    where
        F: Fn(Inputs, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Outcome>> + Send + 'static,
    {
        Self::from_body(Body::future(run))
    }

    /// Creates a node that executes `run` in the way that `flavour` selects.
    pub fn with(
        flavour: Flavour,
        run: impl Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync + Clone + 'static,
    ) -> Self {
        match flavour {
            Flavour::Inline => Self::inline(run),
            Flavour::Compute => Self::compute(run),
            Flavour::Future => Self::future(move |inputs, cx| {
                let run = run.clone();
                async move { run(inputs, &cx) }
            }),
            Flavour::Later => Self::future(move |inputs, cx| {
                let run = run.clone();
                async move {
                    tokio::task::yield_now().await;
                    run(inputs, &cx)
                }
            }),
        }
    }

    /// Creates a node that outputs `value`.
    pub fn constant(value: impl Into<Value>) -> Self {
        let value = value.into();
        Self::inline(move |_, _| one(value.clone()))
    }

    /// Creates a node that outputs its input `x`.
    pub fn pass() -> Self {
        Self::inline(|mut inputs, _| one(inputs.value(0)?)).required(&["x"])
    }

    /// Creates a node that outputs the sum of its inputs `a` and `b`. An absent input counts as 0.
    pub fn add() -> Self {
        Self::inline(|inputs, _| one(inputs.int(0)?.unwrap_or(0) + inputs.int(1)?.unwrap_or(0)))
            .optional(&["a", "b"])
    }

    /// Creates a node that fails with `code`.
    pub fn fail(code: &'static str) -> Self {
        Self::inline(move |_, _| Err(kailash_core::Error::node(code, "it fails on purpose"))).optional(&["x"])
    }

    /// Creates a stream source.
    pub fn source(factory: impl SourceFactory + 'static) -> Self {
        Self::from_body(Body::source(factory))
    }

    /// Creates a stream stage.
    pub fn stage(factory: impl StageFactory + 'static) -> Self {
        Self::from_body(Body::stage(factory)).optional(&["items"])
    }

    /// Allows the body to serve as a stream stage.
    pub fn lifted(mut self, lift: StreamAdapter) -> Self {
        self.body = self.body.with_stream_adapter(lift);
        self
    }

    /// Allows the body to suspend.
    pub fn suspending(mut self) -> Self {
        self.body = self.body.suspending();
        self
    }

    /// Declares the required inputs. Those of [`TestNode::optional`] come after them.
    pub fn required(self, names: &[&str]) -> Self {
        self.set("needs", names.iter().map(|name| Value::from(*name)).collect::<Value>())
    }

    /// Declares the optional inputs.
    pub fn optional(self, names: &[&str]) -> Self {
        self.set("takes", names.iter().map(|name| Value::from(*name)).collect::<Value>())
    }

    /// Declares the outputs.
    pub fn outputs(self, names: &[&str]) -> Self {
        self.set("gives", names.iter().map(|name| Value::from(*name)).collect::<Value>())
    }

    /// Allows any other input to be connected or passed as a parameter.
    pub fn open(self) -> Self {
        self.set("open", true)
    }

    /// Declares that the node has a visible side effect, such as incrementing a counter.
    pub fn with_side_effect(self) -> Self {
        self.set("acts", true)
    }

    /// Declares a side effect that must not be repeated.
    pub fn effectful(self) -> Self {
        self.set("appends", true)
    }

    /// Sets a config value.
    pub fn set(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.config.insert(name, value);
        self
    }

    /// Sets the retry policy.
    pub fn retry(mut self, retry: RetryPolicy) -> Self {
        self.options.retry = Some(retry);
        self
    }

    /// Limits the time of an attempt.
    pub fn timeout_ms(mut self, ms: u64) -> Self {
        self.options.timeout_ms = Some(ms);
        self
    }

    /// Sets the flow options.
    pub fn flow(mut self, options: FlowOptions) -> Self {
        self.options.flow = Some(options);
        self
    }

    /// Sets the node options.
    pub fn options(mut self, options: NodeOptions) -> Self {
        self.options = options;
        self
    }
}

/// Returns an outcome with one output.
///
/// # Errors
/// Never; for use at the end of bodies.
pub fn one(value: impl Into<Value>) -> Result<Outcome> {
    Ok(Outputs::one(value).into())
}

/// Returns an outcome with a value at one output port only. The branches of the other ports are not taken.
///
/// # Errors
/// Never; for use at the end of bodies.
pub fn only(port: usize, value: impl Into<Value>) -> Result<Outcome> {
    let mut outputs = Outputs::none(port + 1);
    outputs.set(port, value);
    Ok(outputs.into())
}
