//! Starting, watching and ending a flow whose nodes have processes of their own.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kailash_core::{
    Error, Map, Result, Text, Value, Workflow,
    format::write,
    validate::Issues,
    workflow::{Dialect, Params},
};
use tokio::{sync::watch, task::JoinSet};

use super::{attend::attend, here::Here, words::Order};
use crate::{
    flow::{FlowFolder, FlowRuntime, NodeFigures, SocketFolder, member::cancelled},
    plan::colocation_groups,
};

/// Runs workflows without end, each node in a process of its own. Those that are on a cycle together share one, and those that act on what
/// only this process has work here.
pub struct IsolatedRuntime {
    runtime: FlowRuntime,
    command: Arc<dyn Fn() -> Command + Send + Sync>,
}

impl IsolatedRuntime {
    /// One that begins processes as `command` says; each has to call [`FlowPart::work`](super::FlowPart::work). `runtime` says where
    /// durable links lie, and needs the services of all nodes, because the workflow is checked with them.
    #[must_use]
    pub fn new(runtime: FlowRuntime, command: impl Fn() -> Command + Send + Sync + 'static) -> Self {
        Self { runtime, command: Arc::new(command) }
    }

    /// Starts `workflow` on the tokio executor around. The processes reach each other in `sockets`, a folder that nobody else may
    /// enter, whose path has 80 bytes at most.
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
        let held = self.runtime.open(workflow, params)?;
        // From here, wherever the processes begin.
        let absolute = |folder: &Path| std::path::absolute(folder).map_err(|error| Error::io(folder, error));
        let folder = self.runtime.folder().map(absolute).transpose()?;
        let nodes = workflow.nodes();
        let mut leads = colocation_groups(workflow);
        let stays = |lead: usize| {
            let mut group = nodes.iter().zip(&leads).filter(|(_, other)| **other == lead);
            group.any(|(node, _)| node.registered.spec().stays)
        };
        let staying: Vec<usize> = (0..nodes.len()).filter(|at| stays(leads[*at])).collect();
        staying.iter().for_each(|at| leads[*at] = staying[0]);
        let standing = nodes.iter().zip(&leads).map(|(node, lead)| Standing {
            lead: nodes[*lead].id.clone(),
            figures: NodeFigures::new(node.id.clone()),
            ended: None,
        });
        let shared = Arc::new(Shared {
            command: Arc::clone(&self.command),
            sockets: SocketFolder::new(sockets),
            document: write(workflow.document(), Dialect::Own)?,
            params: params.clone(),
            folder,
            nodes: Mutex::new(standing.collect()),
            phase: watch::Sender::new(Phase::Running),
        });
        let mut tasks = JoinSet::new();
        if !staying.is_empty() {
            let ids = staying.iter().map(|at| nodes[*at].id.clone()).collect();
            tasks.spawn(
                Here::start(&shared, &self.runtime, (workflow, params), ids)?.attend(Arc::clone(&shared)),
            );
        }
        let leads = nodes.iter().enumerate().filter(|(at, _)| leads[*at] == *at && !staying.contains(at));
        for (_, node) in leads {
            let (shared, id) = (Arc::clone(&shared), node.id.clone());
            tasks.spawn(async move {
                attend(shared, id.clone()).await.map_err(|error| match error.place() {
                    Some(_) => error,
                    None => error.at(format!("node `{id}`")),
                })
            });
        }
        Ok(IsolatedFlow { control: IsolatedControl(shared), tasks, held, keeps: self.runtime.keeps() })
    }
}

/// How far a flow is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Running,
    Stopping,
    /// No process is needed any more.
    Over,
}

/// What is known of a node.
struct Standing {
    /// The node after which its process is called.
    lead: Text,
    figures: NodeFigures,
    /// What it gave, and whether it has ended for good.
    ended: Option<(Map, bool)>,
}

/// What those who attend to processes share.
pub(super) struct Shared {
    pub(super) command: Arc<dyn Fn() -> Command + Send + Sync>,
    pub(super) sockets: SocketFolder,
    document: Value,
    params: Params,
    folder: Option<PathBuf>,
    nodes: Mutex<Vec<Standing>>,
    phase: watch::Sender<Phase>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Vec<Standing>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first order of every process.
    pub(super) fn begin(&self) -> Order {
        let (document, folder) = (self.document.clone(), self.folder.clone());
        Order::Begin { document, params: (&self.params).into(), folder }
    }

    pub(super) fn stands(&self, figures: NodeFigures) {
        if let Some(node) = self.lock().iter_mut().find(|node| node.figures.node == figures.node) {
            node.figures = figures;
        }
    }

    /// Takes in that the nodes of a process have ended; with the last ones the flow is over.
    pub(super) fn ended(&self, lead: &str, mut results: Map, for_good: bool) {
        let mut nodes = self.lock();
        for node in nodes.iter_mut().filter(|node| *node.lead == *lead) {
            node.ended = Some((std::mem::take(&mut results), for_good));
        }
        if nodes.iter().all(|node| node.ended.is_some()) {
            self.turn_to(Phase::Over);
        }
    }

    fn turn_to(&self, phase: Phase) {
        self.phase.send_modify(|now| *now = phase.max(*now));
    }

    /// Waits until the flow is as far as `phase`.
    pub(super) async fn reached(&self, phase: Phase) {
        // The sender is a part of this.
        drop(self.phase.subscribe().wait_for(|now| *now >= phase).await);
    }

    pub(super) fn is_over(&self) -> bool {
        *self.phase.borrow() == Phase::Over
    }
}

/// A flow under way in several processes. Dropping it ends them.
pub struct IsolatedFlow {
    control: IsolatedControl,
    tasks: JoinSet<Result<()>>,
    held: FlowFolder,
    /// Whether what durable links hold stays when the flow has ended.
    keeps: bool,
}

impl IsolatedFlow {
    /// What watches and ends the flow, to be kept while it is awaited.
    #[must_use]
    pub fn control(&self) -> IsolatedControl {
        self.control.clone()
    }

    /// Waits until the flow has ended, as [`Flow::wait`](crate::Flow::wait) does.
    ///
    /// # Errors
    /// What kept a node from going on; kind `Cancelled` if the flow was cancelled.
    pub async fn wait(mut self) -> Result<Map> {
        while let Some(joined) = self.tasks.join_next().await {
            joined.map_err(|error| Error::internal(format!("a task of a flow: {error}")))??;
        }
        let mut results = Map::new();
        for node in &mut *self.control.0.lock() {
            let (given, _) = node.ended.as_mut().ok_or_else(cancelled)?;
            results.extend(std::mem::take(given));
        }
        if self.control.has_ended() && !self.keeps {
            self.held.forget()?;
        }
        Ok(results)
    }
}

/// Reaches a flow under way in several processes from elsewhere.
#[derive(Clone)]
pub struct IsolatedControl(Arc<Shared>);

impl IsolatedControl {
    /// Asks the sources to end. What is on its way arrives, then the flow ends.
    pub fn stop(&self) {
        self.0.turn_to(Phase::Stopping);
    }

    /// Ends all processes.
    pub fn cancel(&self) {
        self.0.turn_to(Phase::Over);
    }

    /// Whether every node came to its end by itself, so that nothing is left to do for another start.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.0.lock().iter().all(|node| node.ended.as_ref().is_some_and(|(_, for_good)| *for_good))
    }

    /// How every node stood a moment ago, in the order of the workflow.
    #[must_use]
    pub fn figures(&self) -> Vec<NodeFigures> {
        self.0.lock().iter().map(|node| node.figures.clone()).collect()
    }
}
