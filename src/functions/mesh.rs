//! Asynchronous calls on the least busy peer. Each call is a run of a workflow with one node.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, Registry, Result, RunId, Services, Text, Value, Workflow,
    exec::{Clock, Monotonic, SystemClock},
    locks::MutexExt,
    workflow::Params,
};
use kailash_runtime::{LocalRuntime, Runtime, StartOptions, task};
use tokio::sync::{Semaphore, watch};

use super::{CallMetrics, DeployedFunction, EdgeFunction, FunctionRuntime, errors, member::no_node};
use crate::Graph;

const MAX_CALLS_PER_PEER: usize = 100;
const MAX_FUNCTIONS_PER_PEER: usize = 100;
const MAX_RESULTS: usize = 10_000;
const RESULT_LIFETIME: Duration = Duration::from_secs(3600);
/// The id of the workflow's node.
const CALL: &str = "call";

type PendingResult = watch::Receiver<Option<Result<Value>>>;

/// A call that [`EdgeMesh::dispatch`] has started.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DispatchedTask {
    /// The id of its run.
    pub id: RunId,
    /// The peer that runs it.
    pub node: Text,
}

struct MeshPeer {
    runtime: FunctionRuntime,
    calls: Arc<Semaphore>,
}

impl MeshPeer {
    /// Deploys `function` unless the peer has it, so that repeated calls share limits and statistics.
    fn load(&self, function: &EdgeFunction) -> Result<Arc<DeployedFunction>> {
        let id = &function.spec.id;
        if let Some(deployed) = self.runtime.get(id) {
            let own = deployed.function();
            if Arc::ptr_eq(&own.body, &function.body) && own.spec == function.spec {
                return Ok(deployed);
            }
        } else if let Some(evicted) = self.runtime.list().get(MAX_FUNCTIONS_PER_PEER - 1) {
            // Calls in progress keep their function.
            self.runtime.undeploy(&evicted.spec.id);
        }
        self.runtime.deploy(function.clone())?;
        self.runtime.get(id).ok_or_else(|| errors::not_found(id))
    }
}

#[derive(Default)]
struct MeshTasks {
    results: HashMap<RunId, PendingResult>,
    /// The tasks that have ended, oldest first.
    finished: VecDeque<(Monotonic, RunId)>,
}

impl MeshTasks {
    fn expire(&mut self, now: Monotonic) {
        while let Some((time, id)) = self.finished.front().copied()
            && (self.finished.len() > MAX_RESULTS || now.saturating_since(time) >= RESULT_LIFETIME)
        {
            self.finished.pop_front();
            self.results.remove(&id);
        }
    }
}

/// The calls whose runs have not reached their node yet. A run's parameter is a value, so it carries only the ticket.
#[derive(Default)]
struct StartingCalls {
    next_ticket: i64,
    calls: HashMap<i64, (Arc<DeployedFunction>, Value)>,
}

/// Runs calls in the background, up to 100 on each peer, and keeps the last 10,000 results for an hour.
pub struct EdgeMesh {
    clock: Arc<dyn Clock>,
    metrics: CallMetrics,
    runtime: LocalRuntime,
    workflow: Workflow,
    peers: Mutex<Vec<MeshPeer>>,
    starting: Arc<Mutex<StartingCalls>>,
    tasks: Arc<Mutex<MeshTasks>>,
}

impl fmt::Debug for EdgeMesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EdgeMesh").field("peers", &self.peers.locked().len()).finish_non_exhaustive()
    }
}

impl Default for EdgeMesh {
    fn default() -> Self {
        Self::with_clock(Arc::new(SystemClock::default()))
    }
}

impl EdgeMesh {
    /// Creates a mesh without peers, with the system clock.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a mesh without peers that measures calls and the age of results with `clock`.
    #[must_use]
    pub fn with_clock(clock: Arc<dyn Clock>) -> Self {
        let starting = Arc::<Mutex<StartingCalls>>::default();
        let calls = Arc::clone(&starting);
        let call = move |ticket: i64| async move { run_call(&calls, ticket).await };
        let graph = Graph::with_registry("dispatch", Registry::new());
        let node = graph.function("FunctionCall", call).id(CALL).declare_input("ticket", "item");
        let workflow = node.build().unwrap_or_else(|_| unreachable!("the workflow is constant and valid"));
        let runtime = LocalRuntime::new(Services::default());
        let (metrics, peers, tasks) = Default::default();
        Self { clock, metrics, runtime, workflow, peers, starting, tasks }
    }

    /// Adds a peer, unless the mesh has one with this id.
    pub fn add_peer(&self, id: &str) {
        let mut peers = self.peers.locked();
        if !peers.iter().any(|peer| peer.runtime.host() == id) {
            let runtime = FunctionRuntime::with(id, Arc::clone(&self.clock), self.metrics.clone());
            peers.push(MeshPeer { runtime, calls: Arc::new(Semaphore::new(MAX_CALLS_PER_PEER)) });
        }
    }

    /// Returns the metrics in which all peers count their calls.
    #[must_use]
    pub fn metrics(&self) -> &CallMetrics {
        &self.metrics
    }

    /// Starts a call on the peer with the fewest calls in progress, and returns without waiting for it.
    ///
    /// # Errors
    /// `function.invalid`, or `fleet.no_node` if every peer is full.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn dispatch(&self, function: &EdgeFunction, input: Value) -> Result<DispatchedTask> {
        self.start(function, input, true).map(|(task, _)| task)
    }

    /// Waits for the result of a task.
    ///
    /// # Errors
    /// The error of the call, or `fleet.task_missing` if the task is unknown or its result has expired.
    pub async fn retrieve_result(&self, task: RunId) -> Result<Value> {
        let result = {
            let mut tasks = self.tasks.locked();
            tasks.expire(self.clock.monotonic());
            tasks.results.get(&task).cloned()
        };
        wait(task, result.ok_or_else(|| unknown_task(task))?).await
    }

    /// Runs calls concurrently, and returns their results in order. While the peers are full, further calls wait.
    ///
    /// # Errors
    /// The error of the first call that fails, or one of [`dispatch`](Self::dispatch). Started calls continue.
    pub async fn gather(&self, calls: impl IntoIterator<Item = (EdgeFunction, Value)>) -> Result<Vec<Value>> {
        let mut outputs = Vec::new();
        let mut running = VecDeque::new();
        for (function, input) in calls {
            loop {
                match self.start(&function, input.clone(), false) {
                    Ok((task, result)) => break running.push_back((task.id, result)),
                    Err(error) if error.code() == "fleet.no_node" => {
                        let (id, oldest) = running.pop_front().ok_or(error)?;
                        outputs.push(wait(id, oldest).await?);
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        for (id, result) in running {
            outputs.push(wait(id, result).await?);
        }
        Ok(outputs)
    }

    /// Discards expired results, and returns the number of those that remain.
    pub fn kept_results(&self) -> usize {
        let mut tasks = self.tasks.locked();
        tasks.expire(self.clock.monotonic());
        tasks.finished.len()
    }

    fn start(
        &self,
        function: &EdgeFunction,
        input: Value,
        keeps_result: bool,
    ) -> Result<(DispatchedTask, PendingResult)> {
        let peers = self.peers.locked();
        let peer =
            peers.iter().rev().max_by_key(|peer| peer.calls.available_permits()).ok_or_else(no_node)?;
        let permit = Arc::clone(&peer.calls).try_acquire_owned().map_err(|_| no_node())?;
        let node = peer.runtime.host().clone();
        let deployed = peer.load(function)?;
        drop(peers);

        let mut starting = self.starting.locked();
        starting.next_ticket += 1;
        let ticket = starting.next_ticket;
        let run = self.runtime.start_with(
            &self.workflow,
            Params::new().at("ticket", ticket),
            StartOptions::default(),
        )?;
        starting.calls.insert(ticket, (deployed, input));
        drop(starting);

        let id = run.id();
        let (sender, result) = watch::channel(None);
        if keeps_result {
            self.tasks.locked().results.insert(id, result.clone());
        }
        let tasks = Arc::clone(&self.tasks);
        let clock = Arc::clone(&self.clock);
        task::spawn(async move {
            let outcome = run.await.map_err(Error::from);
            drop(permit);
            if keeps_result {
                let mut tasks = tasks.locked();
                let now = clock.monotonic();
                tasks.finished.push_back((now, id));
                tasks.expire(now);
            }
            let output = outcome.map(|(results, _)| results.get(CALL, "result").cloned().unwrap_or_default());
            sender.send_replace(Some(output));
        });
        Ok((DispatchedTask { id, node }, result))
    }
}

async fn run_call(starting: &Mutex<StartingCalls>, ticket: i64) -> Result<Value> {
    let call = starting.locked().calls.remove(&ticket);
    let (function, input) = call.ok_or_else(|| Error::internal("a dispatched call was started twice"))?;
    Ok(function.invoke(input).await?.output)
}

async fn wait(task: RunId, mut result: PendingResult) -> Result<Value> {
    let ended = result.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    ended.unwrap_or_else(|| Err(unknown_task(task)))
}

fn unknown_task(task: RunId) -> Error {
    Error::missing("fleet.task_missing", format!("the mesh has no task `{task}`"))
        .with_hint("retrieve a result within an hour, and before 10,000 later calls have ended")
}
