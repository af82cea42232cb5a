//! Tests a workflow as a flow: scripted items enter at its sources, and the items of every output are recorded.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Result, Text, Value, Workflow,
    exec::Clock,
    locks::MutexExt,
    node::{Body, Context, Emit, Inputs, Item, Outcome, Outputs, Progress, Source},
    validate::Issues,
    workflow::ConnectionField,
};
use kailash_runtime::{FlowControl, FlowRuntime};
use tokio::sync::Semaphore;

use super::{
    WorkflowTest,
    clock::{TestClock, YEAR},
    environment::{MAX_YEARS, TestEnvironment, run_on_test_clock},
    fake_body::{FakedNode, fake_body},
    item_budget::ItemBudget,
    item_times::start_after_items,
    node_index::{NodeIndex, choices},
    probe::NodeProbe,
    real_body::observed_body,
    test_run::{NodeHistory, calls_of},
};

/// How long a node may keep failing after the sources have ended. A flow retries a transient error forever.
const RETRY_LIMIT: Duration = Duration::from_secs(86_400);

/// Items, each with its time since the start.
pub type TimedItems = Vec<(Duration, Value)>;

/// The items that the sources of a flow emit in a test.
#[derive(Clone)]
pub struct FlowScript {
    /// By the index of the node: its output, and the items.
    sources: BTreeMap<usize, (usize, TimedItems)>,
    /// When the sources end.
    end: Duration,
    /// How much memory the recorded items may take.
    pub max_bytes: Option<u64>,
}

impl FlowScript {
    /// Creates a script whose sources end at `until`, or after the last item if that is later.
    pub fn new(until: Duration) -> Self {
        Self { sources: BTreeMap::new(), end: until, max_bytes: None }
    }

    /// Replaces the source `node` of `workflow` with `items`.
    pub fn add(&mut self, workflow: &Workflow, node: &str, mut items: TimedItems) -> Result<()> {
        let nodes = workflow.nodes();
        let output_of = |index: usize| {
            let outputs = workflow.edges().iter().filter(|edge| edge.from == index).map(|edge| edge.output);
            let ports = &nodes[index].config.ports.outputs;
            outputs
                .min_by_key(|output| (!ports[*output].streams, *output))
                .filter(|_| !has_input(workflow, index))
        };
        let source = workflow.position(node).and_then(|index| Some((index, output_of(index)?)));
        let Some((index, output)) = source else {
            let sources = (0..nodes.len()).filter(|index| output_of(*index).is_some());
            let hint = choices(node, "its sources", sources.map(|index| nodes[index].id.as_str()));
            return Err(
                Error::missing("test.node", format!("the flow has no source `{node}`")).with_hint(hint)
            );
        };
        items.sort_by_key(|(at, _)| *at);
        self.end = items.iter().map(|(at, _)| *at).fold(self.end, Duration::max);
        self.sources.insert(index, (output, items));
        Ok(())
    }
}

fn has_input(workflow: &Workflow, index: usize) -> bool {
    workflow.edges_with_fields().any(|(edge, field)| edge.to == index && field != ConnectionField::After)
}

/// What happened in the test of a flow.
pub struct FlowTestRun {
    /// The error that ended the flow, and the last one of each node that lost an item or still retried one.
    pub errors: Vec<Error>,
    /// By `node.output`.
    emitted: BTreeMap<String, TimedItems>,
    pub(crate) index: NodeIndex,
    pub(crate) histories: Vec<NodeHistory>,
}

impl FlowTestRun {
    /// Returns the items that left `place`, which is `node.output`.
    pub fn items(&self, place: &str) -> Result<&TimedItems> {
        self.emitted.get(place).ok_or_else(|| {
            Error::missing("test.node", format!("the flow has no output `{place}`")).with_hint(choices(
                place,
                "its outputs",
                self.emitted.keys().map(String::as_str),
            ))
        })
    }

    /// Returns the inputs of each call of the nodes that `selector` names.
    pub fn calls(&self, selector: &str) -> Result<Vec<Map>> {
        calls_of(&self.index, &self.histories, selector)
    }
}

impl WorkflowTest {
    /// Runs the workflow as a flow without durable links. Returns the issues of a refused flow separately.
    pub fn run_flow(&self, script: &FlowScript) -> Result<Result<FlowTestRun, Issues>> {
        let mut environment = self.environment()?;
        check_nested_fakes(&environment)?;
        let sources: Vec<&TimedItems> = script.sources.values().map(|(_, items)| items).collect();
        if self.start.is_none()
            && let Some(later) = start_after_items(&environment.workflow, &sources, environment.start)
        {
            environment.start = later;
        }

        let script = script.clone();
        let control = Arc::new(OnceLock::<FlowControl>::new());
        let published = Arc::clone(&control);
        let start = environment.start;
        let work = move |clock| async move { execute(environment, script, clock, &published).await };
        run_on_test_clock(start, self.time_limit, work, || {
            control.get().into_iter().for_each(FlowControl::cancel);
        })
    }
}

/// Refuses the fakes that a flow would ignore, because the real nodes would run instead.
fn check_nested_fakes(environment: &TestEnvironment) -> Result<()> {
    let mut is_replaced = false;
    for (node, behavior) in environment.index.nodes().iter().zip(&environment.behaviors) {
        if node.path.len() == 1 {
            is_replaced = behavior.fake.is_some();
        } else if !is_replaced && (behavior.fake.is_some() || behavior.first_failures.is_some()) {
            let message = format!("the test of a flow cannot fake the nested node `{}`", node.name);
            return Err(
                Error::invalid("test.fake", message).with_hint(format!("fake `{}` instead", node.path[0]))
            );
        }
    }
    Ok(())
}

async fn execute(
    environment: TestEnvironment,
    script: FlowScript,
    clock: Arc<TestClock>,
    control: &OnceLock<FlowControl>,
) -> Result<Result<FlowTestRun, Issues>> {
    let TestEnvironment { workflow, params, services, index, behaviors, .. } = environment;
    let probes = NodeProbe::all(&index, behaviors, &clock);
    let player = ScriptPlayer { script: Arc::new(script), clock, ended: Arc::new(Semaphore::new(0)) };
    let bodies = {
        let workflow = workflow.clone();
        let player = player.clone();
        let outermost: Vec<_> = probes.iter().filter(|probe| probe.node.path.len() == 1).cloned().collect();
        move |path: &[Text], build: &dyn Fn() -> Result<Body>| {
            let Some(node) = outermost.iter().position(|probe| probe.node.path == path) else {
                return build();
            };
            let probe = &outermost[node];
            match &probe.behavior.fake {
                _ if player.script.sources.contains_key(&node) => Ok(player.source(node)),
                Some(fake) if !has_input(&workflow, node) => Ok(fake_body(probe, fake)),
                Some(fake) => {
                    let faked = FakedNode { probe: Arc::clone(probe), fake: fake.clone() };
                    Ok(fake_for_each_item(faked, workflow.clone(), node))
                }
                None => probe.clock.in_real_time(build).map(|body| observed_body(probe, body)),
            }
        }
    };
    let seen = Arc::new(Mutex::new(HashMap::<(Text, usize), TimedItems>::new()));
    let budget = Arc::new(ItemBudget::new(player.script.max_bytes));
    let observer = {
        let seen = Arc::clone(&seen);
        let budget = Arc::clone(&budget);
        let clock = Arc::clone(&player.clock);
        move |node: &Text, output: usize, items: &[Item]| {
            budget.spend(items);
            let timed = items.iter().map(|item| (clock.elapsed(), item.value.clone()));
            seen.locked().entry((node.clone(), output)).or_default().extend(timed);
        }
    };
    let clock = Arc::clone(&player.clock) as Arc<dyn Clock>;
    let runtime = FlowRuntime::for_tests(services, clock, Arc::new(bodies), Arc::new(observer));
    let flow = match runtime.start(&workflow, &params) {
        Ok(flow) => flow,
        Err(issues) => return Ok(Err(issues)),
    };
    let control = control.get_or_init(|| flow.control());
    let fatal = tokio::select! {
        biased;
        result = flow.wait() => result.err(),
        exceeded = budget.exceeded() => Some(exceeded),
        stuck = player.supervise(control) => Some(stuck),
    };
    if let Some(mistake) = probes.iter().find_map(|probe| probe.mistake.get()) {
        return Err(mistake.clone());
    }
    let lost = control.stats().into_iter().zip(control.health()).filter_map(|(node, health)| {
        let error = node.error.filter(|_| node.failed > health.handled)?;
        Some(error.at(format!("node `{}`", node.node)))
    });
    let mut errors: Vec<Error> = fatal.into_iter().collect();
    for error in lost {
        if errors.iter().all(|earlier| earlier.place() != error.place()) {
            errors.push(error);
        }
    }
    let mut emitted = BTreeMap::new();
    for node in workflow.nodes() {
        for (output, port) in node.config.ports.outputs.iter().enumerate() {
            let items = seen.locked().remove(&(node.id.clone(), output)).unwrap_or_default();
            emitted.insert(format!("{}.{}", node.id, port.name), items);
        }
    }
    Ok(Ok(FlowTestRun { errors, emitted, index, histories: NodeHistory::all(&probes) }))
}

/// Returns a body that records the computed inputs of the node at `index`, and answers each item with its fake.
fn fake_for_each_item(faked: FakedNode, workflow: Workflow, index: usize) -> Body {
    Body::future(move |inputs: Inputs, cx: Context| {
        let node = &workflow.nodes()[index];
        let kept_input = node.item_input().filter(|_| workflow.document().nodes[index].into.is_some());
        let kept = kept_input.and_then(|port| inputs.get(port)?.as_map().cloned());
        let call = Arc::new(OnceLock::new());
        let record = {
            let call = Arc::clone(&call);
            let probe = Arc::clone(&faked.probe);
            move |inputs: Inputs, cx: Context| {
                call.get_or_init(|| probe.begin(&inputs, &cx));
                std::future::ready(Ok::<_, Error>(Outcome::Done(Outputs::default())))
            }
        };
        // The fake answers outside the wrapper, which expects the outputs that `into` has replaced.
        let recorded = node.with_computed_inputs(Arc::new(record)).run(inputs, cx);
        let faked = faked.clone();
        async move {
            recorded.await?;
            let call = call.get().copied().ok_or_else(|| Error::internal("the call was not recorded"))?;
            let mut outputs = faked.answer(call).await?;
            if let Some(mut item) = kept {
                item.extend(outputs.take(0).and_then(|fields| fields.into_map().ok()).unwrap_or_default());
                outputs.set(0, Value::from(item));
            }
            Ok(Outcome::Done(outputs))
        }
    })
}

/// Plays a script on the test clock.
#[derive(Clone)]
struct ScriptPlayer {
    script: Arc<FlowScript>,
    clock: Arc<TestClock>,
    /// Has a permit for each scripted source that has ended.
    ended: Arc<Semaphore>,
}

impl ScriptPlayer {
    fn source(&self, node: usize) -> Body {
        let player = self.clone();
        Body::source(move |_: Inputs, _: &Context| {
            Ok(Box::new(ScriptedSource { player: player.clone(), node }) as Box<dyn Source>)
        })
    }

    /// Stops the real sources at the end of the script. Returns only if the flow does not end then, with the reason.
    async fn supervise(&self, control: &FlowControl) -> Error {
        let stop = async {
            // What is due exactly at the end still happens.
            self.clock.sleep_until(self.script.end.saturating_add(Duration::from_millis(1))).await;
            let count = u32::try_from(self.script.sources.len()).unwrap_or(u32::MAX);
            drop(self.ended.acquire_many(count).await);
            control.stop();
            std::future::pending::<Error>().await
        };
        tokio::select! {
            error = stop => error,
            error = self.wait_until_stuck(control) => error,
        }
    }

    async fn wait_until_stuck(&self, control: &FlowControl) -> Error {
        let mut wait = RETRY_LIMIT;
        while wait < YEAR * MAX_YEARS {
            self.clock.sleep_until(self.script.end.saturating_add(wait)).await;
            for (node, health) in control.stats().into_iter().zip(control.health()) {
                if let Some(error) = node.error.filter(|_| health.is_failing && !node.ended) {
                    return error.at(format!("node `{}`", node.node));
                }
            }
            wait *= 2;
        }
        Error::invalid("test.stuck", "the flow does not end after its sources")
            .with_hint("shorten its waits, or fake the nodes that wait")
    }
}

struct ScriptedSource {
    player: ScriptPlayer,
    node: usize,
}

#[async_trait]
impl Source for ScriptedSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let ScriptPlayer { script, clock, ended } = &self.player;
        let (output, items) = &script.sources[&self.node];
        for (at, value) in items {
            clock.sleep_until(*at).await;
            out.emit(*output, vec![Item::from(value.clone())]).await?;
        }
        clock.sleep_until(script.end).await;
        ended.add_permits(1);
        Ok(Progress::End)
    }
}
