//! A test harness that runs a single node without a workflow.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use indexmap::IndexMap;

use crate::{
    Error, Map, Registry, Result, RunId, Services, Step, Text, UnitId, Value,
    event::EventKind,
    exec::{Clock, SystemClock},
    expr::EvaluationTime,
    locks::MutexExt,
    node::{
        Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Outcome, Outputs, Ports, Progress,
        RunScope, Source, Streaming, UnitKey, Whole, Woken,
    },
};

/// A configured and built node that a test can run without a workflow.
pub struct NodeTest {
    body: Body,
    ports: Ports,
    names: Vec<Text>,
    config_inputs: Vec<Option<Value>>,
    context: Context,
    scope: Arc<StandaloneRunScope>,
}

/// The items and outputs of a streaming body.
#[derive(Debug, Default)]
pub struct StreamOutput {
    /// The items by output port.
    pub items: Vec<Vec<Value>>,
    /// The whole-value outputs by name.
    pub outputs: Map,
}

impl NodeTest {
    /// Configures and builds a node from `config`, as a document would.
    ///
    /// # Errors
    /// An invalid config.
    pub fn new<T: NodeType>(config: Value, services: &Services) -> Result<Self> {
        let mut registry = Registry::new();
        registry.register::<T>()?;
        Self::from_registry(&registry, T::spec().name, config, services, &[])
    }

    /// Like [`NodeTest::new`], for a type of `registry`. `open` names connected inputs that the type does not declare.
    ///
    /// # Errors
    /// An unknown type or an invalid config.
    pub fn from_registry(
        registry: &Registry,
        type_name: &str,
        config: Value,
        services: &Services,
        open: &[&str],
    ) -> Result<Self> {
        let config =
            config.into_map().map_err(|_| Error::invalid("config.invalid", "config must be a map"))?;
        let node =
            registry.get(type_name)?.configure(&config, registry, &crate::validate::Nesting::default());
        let node = node.map_err(|issues| Error::from(crate::validate::Issues(issues)))?;
        let names = node.ports.inputs.iter().map(|input| input.name.clone());
        let names: Vec<Text> = names.chain(open.iter().map(|name| Text::from(*name))).collect();
        let body = node.build(&BuildContext { services, node: &Text::from("node"), inputs: &names })?;
        let scope = Arc::new(StandaloneRunScope::default());
        let context = Context::new(scope.clone(), UnitKey::default(), 1, None);
        Ok(Self { body, ports: node.ports, names, config_inputs: node.inputs, context, scope })
    }

    /// Returns the count and the first example for each code that the node has passed to [`Context::warn`].
    #[must_use]
    pub fn warnings(&self) -> Vec<(u64, Error)> {
        self.scope.warnings.locked().values().cloned().collect()
    }

    /// Runs the whole-value form with the input `values` and returns the outputs by name. Branches that were not taken
    /// are absent.
    ///
    /// # Errors
    /// The errors of the body, or a missing required input.
    pub async fn run(&self, values: Value) -> Result<Map> {
        match self.outcome(values, None).await? {
            Outcome::Done(outputs) => Ok(self.outputs_by_name(outputs)),
            Outcome::Suspend(wake) => Err(Error::internal(format!("suspended: {wake:?}"))),
        }
    }

    /// Runs the warmup of the body.
    ///
    /// # Errors
    /// The errors of the warmup, or kind `Internal` if the body has none.
    pub async fn warm_up(&self) -> Result<()> {
        match &self.body.ready {
            Some(warmup) => warmup.run(self.context.clone()).await,
            None => Err(Error::internal("this node has no warmup")),
        }
    }

    /// Runs the whole-value form with the input `values`. Pass `woken` to simulate resuming from a suspension.
    ///
    /// # Errors
    /// The errors of the body, or a missing required input.
    pub async fn outcome(&self, values: Value, woken: Option<Woken>) -> Result<Outcome> {
        let mut inputs = self.inputs(values)?;
        if let Some(woken) = woken {
            inputs.set_woken(woken);
        }
        let cx = self.context.clone();
        match &self.body.whole {
            Some(Whole::Inline(body) | Whole::Compute(body)) => {
                let _now = EvaluationTime::set(cx.logical_time());
                body.run(inputs, &cx)
            }
            Some(Whole::Future(body)) => body.run(inputs, cx).await,
            _ => Err(Error::internal("this node has no whole-value form to run")),
        }
    }

    /// Runs the streaming form: a source until it ends, or a stage with `batches` on input port 0.
    ///
    /// # Errors
    /// The errors of the body.
    pub async fn stream(&self, values: Value, batches: Vec<Vec<Value>>) -> Result<StreamOutput> {
        let inputs = self.inputs(values)?;
        let cx = &self.context;
        let mut sink = CollectingSink(vec![Vec::new(); self.ports.outputs.len()]);
        let outputs = match &self.body.streaming {
            Some(Streaming::Source(factory)) => {
                let mut source = factory.open(inputs, cx)?;
                while source.pull(cx, &mut sink).await? == Progress::More {}
                source.finish(cx).await?
            }
            Some(Streaming::Stage(factory)) => {
                let mut stage = factory.open(inputs, cx)?;
                for batch in batches {
                    stage.process(0, Item::all(batch), cx, &mut sink).await?;
                }
                stage.finish(cx, &mut sink).await?
            }
            None => return Err(Error::internal("this node has no streaming form")),
        };
        Ok(StreamOutput { items: sink.0, outputs: self.outputs_by_name(outputs) })
    }

    /// Returns the body, for a test that drives it as a flow does.
    #[doc(hidden)]
    #[must_use]
    pub fn body(&self) -> &Body {
        &self.body
    }

    /// Opens the node as a source, in the context `cx`.
    ///
    /// # Errors
    /// The errors of opening it, or kind `Internal` if it is no source.
    #[doc(hidden)]
    pub fn source(&self, cx: &Context) -> Result<Box<dyn Source>> {
        match &self.body.streaming {
            Some(Streaming::Source(factory)) => factory.open(self.inputs(Map::new().into())?, cx),
            _ => Err(Error::internal("this node is no source")),
        }
    }

    /// Returns the inputs of a call with `values`.
    ///
    /// # Errors
    /// A value of the wrong kind.
    #[doc(hidden)]
    pub fn inputs(&self, values: Value) -> Result<Inputs> {
        let mut values =
            values.into_map().map_err(|_| Error::invalid("input.invalid", "inputs must be a map"))?;
        let mut inputs = Inputs::new();
        for (index, name) in self.names.iter().enumerate() {
            let declared = self.ports.inputs.get(index);
            let value = values
                .remove(name)
                .or_else(|| self.config_inputs.get(index).cloned().flatten())
                .or_else(|| declared.and_then(|input| input.default.clone()));
            if let (Some(value), Some(input)) = (&value, declared)
                && !input.kind.accepts(value)
            {
                return Err(Error::invalid("input.kind", format!("`{name}` expects {}", input.kind)));
            }
            inputs.push(value);
        }
        Ok(inputs)
    }

    fn outputs_by_name(&self, outputs: Outputs) -> Map {
        let names = self.ports.outputs.iter().map(|output| output.name.clone());
        names.zip(outputs).filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

struct CollectingSink(Vec<Vec<Value>>);

#[async_trait]
impl Emit for CollectingSink {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.0[port].extend(Item::values(items));
        Ok(())
    }
}

#[derive(Default)]
struct StandaloneRunScope {
    clock: SystemClock,
    warnings: Mutex<IndexMap<String, (u64, Error)>>,
}

impl RunScope for StandaloneRunScope {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        UnitId { run: RunId::from_u128(0), path: vec![Step { node: "node".into(), iteration: 0, item: 0 }] }
    }

    fn is_cancelled(&self) -> bool {
        false
    }

    fn clock(&self) -> &dyn Clock {
        &self.clock
    }

    fn emit(&self, _: UnitKey, _: u32, _: EventKind) {}

    fn warn(&self, _: UnitKey, code: &str, count: u64, example: Box<dyn FnOnce() -> Error + '_>) {
        self.warnings.locked().entry(code.to_owned()).or_insert_with(|| (0, example())).0 += count;
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        std::thread::spawn(job);
    }
}
