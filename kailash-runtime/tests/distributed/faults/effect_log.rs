//! The node types of the fault tests, and the effect log: one file to which every process appends its actions.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    time::Duration,
};

use kailash_core::{
    Kind, Registry, Result, Services, Value, Workflow, WorkflowBuilder,
    exec::{Clock as _, SystemClock},
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Outputs, Spec},
    value,
};
use schemars::JsonSchema;
use serde::Deserialize;

/// A file that records what each process does.
#[derive(Clone)]
pub(crate) struct EffectLog {
    file: PathBuf,
    /// The factor by which nodes are slowed down in this process.
    slowness: u32,
}

/// One line of the effect log.
#[derive(Clone, Debug)]
pub(crate) struct EffectRecord {
    /// `begin`, `act` or `end`.
    pub(crate) phase: String,
    /// The node type.
    pub(crate) node: String,
    /// The unit, by its idempotency key.
    pub(crate) unit: String,
    /// The process that wrote the record.
    pub(crate) pid: u32,
    /// The time since the Unix epoch.
    pub(crate) at: Duration,
}

impl EffectLog {
    pub(crate) fn new(file: &Path, slowness: u32) -> Self {
        Self { file: file.to_owned(), slowness }
    }

    /// Appends a record in one write, so that a killed process leaves only complete lines.
    fn append(&self, phase: &str, node: &str, cx: &Context) {
        let pid = std::process::id();
        let at = now().as_millis();
        let unit = cx.idempotency_key();
        let line = format!("{phase} {node} {unit} {pid} {at}\n");
        let file = File::options().append(true).create(true).open(&self.file);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the effect log is writable");
    }

    /// Sets whether a process aborts when it builds a `Brittle` node.
    pub(crate) fn set_crash_on_build(&self, enabled: bool) {
        let marker = self.file.with_extension("broken");
        if enabled { fs::write(marker, "") } else { fs::remove_file(marker) }
            .expect("the marker file is writable");
    }

    /// Returns all records, in order.
    pub(crate) fn records(&self) -> Vec<EffectRecord> {
        let lines = fs::read_to_string(&self.file).unwrap_or_default();
        let parse = |line: &str| {
            let [phase, node, unit, pid, at] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
            let phase = phase.to_owned();
            let node = node.to_owned();
            let unit = unit.to_owned();
            let at = Duration::from_millis(at.parse().ok()?);
            Some(EffectRecord { phase, node, unit, pid: pid.parse().ok()?, at })
        };
        // Another process may still be writing the last line.
        let complete = lines.rsplit_once('\n').map_or("", |(complete, _)| complete);
        complete.lines().map(|line| parse(line).expect("a complete line")).collect()
    }

    /// Returns how often each unit of a node type had its effect.
    pub(crate) fn effect_counts(&self, node: &str) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for record in self.records().into_iter().filter(|record| record.phase == "act" && record.node == node)
        {
            *counts.entry(record.unit).or_default() += 1;
        }
        counts
    }

    /// Returns the units of a node type that a process has started and not finished.
    pub(crate) fn in_flight_of_type(&self, pid: u32, node: &str) -> BTreeSet<String> {
        self.in_flight_where(|record| record.pid == pid && record.node == node)
    }

    /// Returns the units that a process has started and not finished.
    pub(crate) fn in_flight(&self, pid: u32) -> BTreeSet<String> {
        self.in_flight_where(|record| record.pid == pid)
    }

    /// Reads the log once: on a busy machine, a unit can begin and end between two reads.
    fn in_flight_where(&self, selects: impl Fn(&EffectRecord) -> bool) -> BTreeSet<String> {
        let mut units = BTreeSet::new();
        for record in self.records().into_iter().filter(selects) {
            match &*record.phase {
                "begin" => drop(units.insert(record.unit)),
                "end" => drop(units.remove(&record.unit)),
                _ => {}
            }
        }
        units
    }
}

/// Returns the time since the Unix epoch, which is the same for all processes of a host.
pub(crate) fn now() -> Duration {
    let now = SystemClock::default().now().unix_millis();
    Duration::from_millis(now.try_into().expect("a clock that is set"))
}

macro_rules! node {
    ($type:ident, $effect:expr, $keyed:literal, $ballast:literal) => {
        /// Sleeps, records its effect halfway if it has one, and outputs its input plus one.
        #[derive(Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields)]
        struct $type {
            /// The duration, in ms.
            ms: u64,
        }

        impl NodeType for $type {
            fn spec() -> Spec {
                let spec = Spec::new(stringify!($type), "test", "")
                    .inputs([Input::optional("x", Kind::Any, "")])
                    .outputs([Output::new("out", Kind::Any, "")])
                    .effect($effect);
                Spec { honours_key: $keyed, ..spec }
            }

            fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
                let world = cx.services.require::<EffectLog>("world")?.clone();
                let half = Duration::from_millis(self.ms) / 2 * world.slowness;
                Ok(Body::future(move |inputs: Inputs, cx: Context| {
                    let world = world.clone();
                    async move {
                        world.append("begin", stringify!($type), &cx);
                        tokio::time::sleep(half).await;
                        if $effect == Effect::Effectful {
                            world.append("act", stringify!($type), &cx);
                        }
                        tokio::time::sleep(half).await;
                        world.append("end", stringify!($type), &cx);
                        let n = plus_one(inputs.get(0));
                        let ballast = Value::bytes(vec![0; $ballast]);
                        Ok(Outputs::one(value!({ "n": n, "ballast": ballast })).into())
                    }
                }))
            }
        }
    };
}

node!(Count, Effect::Pure, false, 0);
node!(Large, Effect::Pure, false, 300_000);
node!(Huge, Effect::Pure, false, 3_000_000);
node!(Keyed, Effect::Effectful, true, 0);
node!(Send, Effect::Effectful, false, 0);

/// The node type `Edition`, whose version changes between releases.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct VersionedNode<const VERSION: u32> {
    /// The duration, in ms.
    ms: u64,
}

impl<const VERSION: u32> NodeType for VersionedNode<VERSION> {
    fn spec() -> Spec {
        let spec = Spec::new("Edition", "test", "").inputs([Input::optional("x", Kind::Any, "")]);
        spec.outputs([Output::new("out", Kind::Any, "")]).version(VERSION)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let effects = cx.services.require::<EffectLog>("world")?.clone();
        let time = Duration::from_millis(self.ms);
        Ok(Body::future(move |inputs: Inputs, cx: Context| {
            let effects = effects.clone();
            async move {
                effects.append("begin", "Edition", &cx);
                tokio::time::sleep(time).await;
                effects.append("end", "Edition", &cx);
                Ok(Outputs::one(value!({ "n": (plus_one(inputs.get(0))) })).into())
            }
        }))
    }
}

/// Returns the number in the input plus one, or 1 if there is none.
fn plus_one(input: Option<&Value>) -> i64 {
    input.and_then(|input| input.get("n")?.as_i64()).unwrap_or(0) + 1
}

/// The node type `Stranger`, which drivers support and workers do not.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct UnsupportedNode {}

impl NodeType for UnsupportedNode {
    fn spec() -> Spec {
        Spec::new("Stranger", "test", "").outputs([Output::new("out", Kind::Any, "")])
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::future(|_: Inputs, _: Context| async { Ok(Outputs::one(1).into()) }))
    }
}

/// The node type `Deadly`, which aborts the process that runs it.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CrashingNode {}

impl NodeType for CrashingNode {
    fn spec() -> Spec {
        Spec::new("Deadly", "test", "").outputs([Output::new("out", Kind::Any, "")])
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let effects = cx.services.require::<EffectLog>("world")?.clone();
        Ok(Body::future(move |_: Inputs, cx: Context| {
            let effects = effects.clone();
            async move {
                effects.append("begin", "Deadly", &cx);
                std::process::abort()
            }
        }))
    }
}

/// The node type `Brittle`, which has an at-most-once effect. It can abort its process before it starts.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CrashOnBuildNode {
    /// Ignored.
    #[serde(rename = "ms")]
    _ms: u64,
}

impl NodeType for CrashOnBuildNode {
    fn spec() -> Spec {
        let spec = Spec::new("Brittle", "test", "").inputs([Input::optional("x", Kind::Any, "")]);
        spec.outputs([Output::new("out", Kind::Any, "")]).effect(Effect::Effectful)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let effects = cx.services.require::<EffectLog>("world")?.clone();
        if effects.file.with_extension("broken").exists() {
            std::process::abort();
        }
        Ok(Body::future(move |_: Inputs, cx: Context| {
            let effects = effects.clone();
            async move {
                effects.append("act", "Brittle", &cx);
                Ok(Outputs::one(1).into())
            }
        }))
    }
}

/// Returns the node types of workers and drivers.
pub(crate) fn registry() -> Registry {
    registry_with_edition(1)
}

/// Returns the node types with `Edition` in the given version.
pub(crate) fn registry_with_edition(edition: u32) -> Registry {
    let mut registry = Registry::new();
    let mut register = || {
        registry.register::<Count>()?;
        registry.register::<Large>()?;
        registry.register::<Huge>()?;
        registry.register::<Keyed>()?;
        registry.register::<Send>()?;
        registry.register::<CrashingNode>()?;
        registry.register::<CrashOnBuildNode>()?;
        match edition {
            1 => registry.register::<VersionedNode<1>>(),
            _ => registry.register::<VersionedNode<2>>(),
        }
    };
    register().expect("names are distinct");
    registry
}

pub(crate) fn services(effects: &EffectLog) -> Services {
    Services::builder().with(effects.clone()).expect("one service").build()
}

/// Builds the chain count -> act -> count, in which each node takes `ms`.
pub(crate) fn chain_workflow(effect_node: &str, ms: i64) -> Workflow {
    chain_workflow_from("Count", effect_node, ms)
}

/// [`chain_workflow`] with another first node.
pub(crate) fn chain_workflow_from(first: &str, effect_node: &str, ms: i64) -> Workflow {
    let mut builder = WorkflowBuilder::new("faults");
    for (node, id) in [(first, "first"), (effect_node, "act"), ("Count", "last")] {
        builder.add_node(node, id, value!({ "ms": ms }));
    }
    builder.connect("first.out", "act.x").connect("act.out", "last.x");
    builder.build(&registry()).expect("the workflow is valid")
}

/// Builds a workflow of one node whose type has no config.
pub(crate) fn single_node_workflow(node: &str) -> Workflow {
    let mut registry = registry();
    registry.register::<UnsupportedNode>().expect("the name is unique");
    let mut builder = WorkflowBuilder::new("faults");
    builder.add_node(node, "alone", Value::Null);
    builder.build(&registry).expect("the workflow is valid")
}

/// The final output of [`chain_workflow`].
pub(crate) const FINAL_OUTPUT: i64 = 3;
