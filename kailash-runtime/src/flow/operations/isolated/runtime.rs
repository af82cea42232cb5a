//! [`IsolatedRuntime`] and its handles: start, monitor and stop a flow whose nodes run in separate processes.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex},
};

use kailash_core::{
    Error, Map, Registry, Result, Text, Value, Workflow,
    format::write,
    locks::MutexExt,
    validate::Issues,
    workflow::{Dialect, Params},
};
use tokio::{sync::watch, task::JoinSet};

use super::{
    ipc::{NodeReport, ParentCommand},
    local_nodes::LocalNodes,
    supervisor::supervise,
};
use crate::{
    flow::{
        links::remote::SocketFolder,
        nodes::{
            health::NodeHealth,
            purpose::DrainPlan,
            stats::{ItemAges, NodeStats},
        },
        operations::{
            change::{DrainGoal, supervise_drain},
            runtime::FlowRuntime,
        },
        part::{flow_change::FlowChange, handle::FlowFolder},
        storage::{cancelled, disk_writes::DiskWrites},
    },
    plan::colocation_groups,
    task,
};

/// Runs flows with each node in its own process. The nodes of a cycle share a process, and nodes that use in-process
/// state run in this one.
pub struct IsolatedRuntime {
    runtime: FlowRuntime,
    command: Arc<dyn Fn() -> Command + Send + Sync>,
}

impl IsolatedRuntime {
    /// Creates a runtime that spawns processes with `command`. Each process must call
    /// [`FlowPart::work`](super::FlowPart::work).
    ///
    /// `runtime` provides the ledger folder. It needs the services of all nodes, because it validates the workflow.
    #[must_use]
    pub fn new(runtime: FlowRuntime, command: impl Fn() -> Command + Send + Sync + 'static) -> Self {
        Self { runtime, command: Arc::new(command) }
    }

    /// As [`FlowRuntime::drain_for`], with each node in its own process. `sockets` is as for [`start`](Self::start).
    ///
    /// # Errors
    /// As [`FlowRuntime::drain_for`].
    pub async fn drain_for(
        &self,
        workflow: &Workflow,
        params: &Params,
        registry: &Registry,
        sockets: impl Into<PathBuf>,
    ) -> Result<(), Issues> {
        self.drain(DrainGoal::Change(workflow.clone(), params.clone()), registry, sockets.into()).await
    }

    /// As [`FlowRuntime::drain_all`], with each node in its own process. `sockets` is as for [`start`](Self::start).
    ///
    /// # Errors
    /// As [`FlowRuntime::drain_all`].
    pub async fn drain_all(&self, registry: &Registry, sockets: impl Into<PathBuf>) -> Result<(), Issues> {
        self.drain(DrainGoal::AllLinks, registry, sockets.into()).await
    }

    async fn drain(&self, goal: DrainGoal, registry: &Registry, sockets: PathBuf) -> Result<(), Issues> {
        let Some(drain) = self.runtime.prepare_drain(goal, registry).await? else {
            return Ok(());
        };
        let runtime = Self { runtime: drain.runtime, command: Arc::clone(&self.command) };
        match task::blocking(move || Ok(runtime.start(&drain.workflow, &drain.params, sockets)?)).await {
            Ok(flow) => {
                let control = flow.control();
                supervise_drain(flow.wait(), || control.stats(), || control.stop(), || control.cancel())
                    .await;
            }
            Err(error) => {
                tracing::warn!(%error, "the previous version of the flow cannot start to drain its links");
            }
        }
        Ok(())
    }

    /// Starts `workflow` on the current tokio executor. The processes connect through the folder `sockets`. No other
    /// user may have access to it, and its path must not exceed 80 bytes.
    ///
    /// # Errors
    /// As [`FlowRuntime::start`].
    ///
    /// # Panics
    /// Outside of a tokio executor.
    pub fn start(
        &self,
        workflow: &Workflow,
        params: &Params,
        sockets: impl Into<PathBuf>,
    ) -> Result<IsolatedFlow, Issues> {
        let ledgers = self.runtime.open(workflow, params)?;
        // Resolve the path here, because the children may have another working directory.
        let absolute = |folder: &Path| std::path::absolute(folder).map_err(|error| Error::io(folder, error));
        let folder = self.runtime.folder().map(absolute).transpose()?;
        let nodes = workflow.nodes();
        let mut leads = colocation_groups(workflow);
        let is_host_local = |lead: usize| {
            let mut group = nodes.iter().zip(&leads).filter(|(_, other)| **other == lead);
            group.any(|(node, _)| node.registered.spec().stays)
        };
        let local_nodes: Vec<usize> = (0..nodes.len()).filter(|index| is_host_local(leads[*index])).collect();
        local_nodes.iter().for_each(|index| leads[*index] = local_nodes[0]);
        let states = nodes.iter().zip(&leads).map(|(node, lead)| IsolatedNodeState {
            lead: nodes[*lead].id.clone(),
            stats: NodeStats::new(node.id.clone()),
            ages: ItemAges::default(),
            health: NodeHealth { is_starting: true, holds_state: true, ..NodeHealth::default() },
            writes: DiskWrites::default(),
            outcome: None,
        });
        let shared = Arc::new(SupervisorState {
            command: Arc::clone(&self.command),
            sockets: SocketFolder::new(sockets),
            document: write(&workflow.document_with_vars(), Dialect::Own)?,
            params: params.clone(),
            folder,
            drain: self.runtime.drain_plan().cloned(),
            change: ledgers.change().clone(),
            nodes: Mutex::new(states.collect()),
            phase: watch::Sender::new(IsolatedPhase::Running),
        });
        let mut tasks = JoinSet::new();
        if !local_nodes.is_empty() {
            let ids = local_nodes.iter().map(|index| nodes[*index].id.clone()).collect();
            tasks.spawn(
                LocalNodes::start(&shared, &self.runtime, (workflow, params), ids)?.run(Arc::clone(&shared)),
            );
        }
        let leads = nodes
            .iter()
            .enumerate()
            .filter(|(index, _)| leads[*index] == *index && !local_nodes.contains(index));
        for (_, node) in leads {
            let shared = Arc::clone(&shared);
            let id = node.id.clone();
            tasks.spawn(async move {
                supervise(shared, id.clone()).await.map_err(|error| match error.place() {
                    Some(_) => error,
                    None => error.at(format!("node `{id}`")),
                })
            });
        }
        Ok(IsolatedFlow {
            control: IsolatedControl(shared),
            tasks,
            ledgers,
            retains_ledgers: self.runtime.retains_ledgers(),
        })
    }
}

/// The lifecycle phase of an isolated flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum IsolatedPhase {
    Running,
    Stopping,
    /// No process is needed any more.
    Ended,
}

/// The last reported state of a node.
struct IsolatedNodeState {
    /// The node whose id identifies its process.
    lead: Text,
    stats: NodeStats,
    ages: ItemAges,
    health: NodeHealth,
    writes: DiskWrites,
    /// Its final outputs, and whether it finished rather than paused.
    outcome: Option<(Map, bool)>,
}

/// The state that the supervisors of all processes share.
pub(super) struct SupervisorState {
    pub(super) command: Arc<dyn Fn() -> Command + Send + Sync>,
    pub(super) sockets: SocketFolder,
    document: Value,
    params: Params,
    folder: Option<PathBuf>,
    drain: Option<DrainPlan>,
    change: FlowChange,
    nodes: Mutex<Vec<IsolatedNodeState>>,
    phase: watch::Sender<IsolatedPhase>,
}

impl SupervisorState {
    /// Returns the first command for every process.
    pub(super) fn start_command(&self) -> ParentCommand {
        let document = self.document.clone();
        let folder = self.folder.clone();
        ParentCommand::Start { document, params: (&self.params).into(), folder, drain: self.drain.clone() }
    }

    pub(super) fn update_stats(&self, report: NodeReport) {
        let stats = report.stats();
        if let Some(node) = self.nodes.locked().iter_mut().find(|node| node.stats.node == stats.node) {
            node.stats = stats;
            node.ages = report.ages;
            node.health = report.health;
            node.writes = report.writes;
        }
    }

    /// Records that the nodes of a process have ended. The flow ends with the last of them.
    pub(super) fn record_ended(&self, lead: &str, mut results: Map, is_finished: bool) {
        let mut nodes = self.nodes.locked();
        for node in nodes.iter_mut().filter(|node| *node.lead == *lead) {
            node.outcome = Some((std::mem::take(&mut results), is_finished));
        }
        if nodes.iter().all(|node| node.outcome.is_some()) {
            self.advance_to(IsolatedPhase::Ended);
        }
    }

    fn advance_to(&self, phase: IsolatedPhase) {
        self.phase.send_modify(|current| *current = phase.max(*current));
    }

    /// Waits until the flow has reached `phase`.
    pub(super) async fn wait_for_phase(&self, phase: IsolatedPhase) {
        // This cannot fail, because `self` owns the sender.
        drop(self.phase.subscribe().wait_for(|current| *current >= phase).await);
    }

    pub(super) fn has_ended(&self) -> bool {
        *self.phase.borrow() == IsolatedPhase::Ended
    }
}

/// A flow that runs in several processes. Dropping it kills them.
pub struct IsolatedFlow {
    control: IsolatedControl,
    tasks: JoinSet<Result<()>>,
    ledgers: FlowFolder,
    /// Whether the ledgers stay on disk after the flow has ended.
    retains_ledgers: bool,
}

impl IsolatedFlow {
    /// Returns a handle that monitors and stops the flow while it is awaited.
    #[must_use]
    pub fn control(&self) -> IsolatedControl {
        self.control.clone()
    }

    /// Waits until the flow has ended, as [`Flow::wait`](crate::Flow::wait) does.
    ///
    /// # Errors
    /// The error that stopped a node; kind `Cancelled` if the flow was cancelled.
    pub async fn wait(mut self) -> Result<Map> {
        while let Some(joined) = self.tasks.join_next().await {
            joined.map_err(|error| Error::internal(format!("a flow task failed: {error}")))??;
        }
        let mut results = Map::new();
        for node in &mut *self.control.0.nodes.locked() {
            let (outputs, _) = node.outcome.as_mut().ok_or_else(cancelled)?;
            results.extend(std::mem::take(outputs));
        }
        if self.control.has_ended() && !self.retains_ledgers {
            self.ledgers.remove()?;
        }
        Ok(results)
    }
}

/// A cloneable handle that monitors and stops a flow in several processes.
#[derive(Clone)]
pub struct IsolatedControl(Arc<SupervisorState>);

impl IsolatedControl {
    /// Stops the sources. The flow ends after the items in flight have arrived.
    pub fn stop(&self) {
        self.0.advance_to(IsolatedPhase::Stopping);
    }

    /// Returns what this start has changed in the flow that its folder held.
    #[must_use]
    pub fn change(&self) -> &FlowChange {
        &self.0.change
    }

    /// Terminates all processes.
    pub fn cancel(&self) {
        self.0.advance_to(IsolatedPhase::Ended);
    }

    /// Whether all nodes have finished, so that no work remains for another start.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.0
            .nodes
            .locked()
            .iter()
            .all(|node| node.outcome.as_ref().is_some_and(|(_, is_finished)| *is_finished))
    }

    /// Returns the last reported statistics of all nodes, in workflow order.
    #[must_use]
    pub fn stats(&self) -> Vec<NodeStats> {
        self.0.nodes.locked().iter().map(|node| node.stats.clone()).collect()
    }

    /// Returns the last reported health of each node, in workflow order.
    #[must_use]
    pub fn health(&self) -> Vec<NodeHealth> {
        self.0.nodes.locked().iter().map(|node| node.health.clone()).collect()
    }

    /// Returns what each node has last reported of its writes to the disk, in workflow order.
    #[must_use]
    pub fn disk_writes(&self) -> Vec<DiskWrites> {
        self.0.nodes.locked().iter().map(|node| node.writes).collect()
    }

    /// Returns the last reported ages of the items that each node has received, in workflow order.
    #[must_use]
    pub fn ages(&self) -> Vec<ItemAges> {
        self.0.nodes.locked().iter().map(|node| node.ages.clone()).collect()
    }
}
