//! The local proxy for a node body that runs on a worker.

use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use kailash_core::{
    Error, Result, Workflow,
    locks::MutexExt,
    node::{BoxFuture, Context, Effect, Inputs, Outcome, RunAsync},
    validate::Issues,
    workflow::DocumentFolder,
};

use super::{
    calls::{CallRequest, TaskDispatcher},
    chain::{ChainedNode, NodeChains},
    format::current_format,
    warmup::warm_workers,
    wire::{NodeDefinition, TaskMessage},
    worker_registry::{PlacedRoute, WorkerRegistry},
};
use crate::{
    journal::Payload,
    plan::{RemoteExecution, RemoteNode, WarmupReport},
    trace::Tracer,
};

/// The streams of a queue, by priority.
type QueueStreams = Arc<[Arc<str>; 3]>;

fn streams(dispatcher: &TaskDispatcher, queue: &str) -> QueueStreams {
    Arc::new(dispatcher.table.broker.streams(queue).map(Arc::from))
}

/// Sends the node bodies of a runtime to the workers of a queue.
pub(super) struct RemoteExecutor {
    dispatcher: TaskDispatcher,
    registry: WorkerRegistry,
    tracer: Option<Arc<dyn Tracer>>,
    /// The name and the streams of the queue for nodes that do not name one.
    default_queue_name: String,
    queue: QueueStreams,
    /// The node chains of the most recently planned workflow.
    chains: Mutex<Option<(u64, Arc<OnceLock<NodeChains>>)>>,
}

impl RemoteExecutor {
    pub(super) fn new(
        dispatcher: TaskDispatcher,
        registry: WorkerRegistry,
        default_queue_name: &str,
        tracer: Option<Arc<dyn Tracer>>,
    ) -> Self {
        let queue = streams(&dispatcher, default_queue_name);
        Self {
            dispatcher,
            registry,
            tracer,
            default_queue_name: default_queue_name.to_owned(),
            queue,
            chains: Mutex::default(),
        }
    }

    fn route(&self, node: &RemoteNode) -> TaskRoute {
        if !node.place.is_empty() {
            let route = Arc::new(PlacedRoute::new(node, &self.default_queue_name));
            return TaskRoute::Placed { registry: self.registry.clone(), route };
        }
        match &node.queue {
            Some(name) => TaskRoute::Fixed(streams(&self.dispatcher, name)),
            None => TaskRoute::Fixed(Arc::clone(&self.queue)),
        }
    }

    /// Returns the node chains of a workflow, which are computed on first use.
    fn chains(&self, workflow: &Workflow) -> Arc<OnceLock<NodeChains>> {
        let mut last = self.chains.locked();
        match &*last {
            Some((number, chains)) if *number == workflow.number() => Arc::clone(chains),
            _ => Arc::clone(&last.insert((workflow.number(), Arc::default())).1),
        }
    }
}

impl RemoteExecution for RemoteExecutor {
    fn remote_body(&self, requirements: &RemoteNode) -> Arc<dyn RunAsync> {
        let workflow = &requirements.workflow;
        let node = requirements.position;
        let planned = &workflow.nodes()[node];
        let config = &planned.config;
        Arc::new(RemoteBody(Arc::new(Inner {
            dispatcher: self.dispatcher.clone(),
            tracer: self.tracer.clone(),
            route: self.route(requirements),
            workflow: workflow.clone(),
            node,
            folder: requirements.folder.clone(),
            at_most_once: config.effect == Effect::Effectful && !config.honours_key,
            chains: self.chains(workflow),
            template: OnceLock::new(),
        })))
    }

    fn check(&self, nodes: &[RemoteNode]) -> Result<(), Issues> {
        self.registry.check(nodes, &self.default_queue_name)
    }

    fn warm<'a>(&'a self, nodes: &'a [RemoteNode], cx: Context) -> BoxFuture<'a, Vec<WarmupReport>> {
        Box::pin(warm_workers(&self.dispatcher, nodes, &self.default_queue_name, cx))
    }
}

/// Where the tasks of a node go.
enum TaskRoute {
    /// To any worker of one queue.
    Fixed(QueueStreams),
    /// To workers that satisfy the node's `place` when the task is sent.
    Placed { registry: WorkerRegistry, route: Arc<PlacedRoute> },
}

struct RemoteBody(Arc<Inner>);

struct Inner {
    dispatcher: TaskDispatcher,
    tracer: Option<Arc<dyn Tracer>>,
    route: TaskRoute,
    workflow: Workflow,
    node: usize,
    folder: Option<DocumentFolder>,
    at_most_once: bool,
    chains: Arc<OnceLock<NodeChains>>,
    /// The part of the task that is the same for every call. Built on the first call.
    template: OnceLock<Result<TaskTemplate, Error>>,
}

/// The encoded definition of a node, and the nodes that are chained to it.
#[derive(Clone)]
struct TaskTemplate {
    definition: Bytes,
    chain: Arc<[ChainedNode]>,
}

impl Inner {
    /// Returns the streams for the next task, and the route of a placed node.
    async fn queue(&self) -> (QueueStreams, Option<Arc<PlacedRoute>>) {
        match &self.route {
            TaskRoute::Fixed(streams) => (Arc::clone(streams), None),
            TaskRoute::Placed { registry, route } => {
                let name = registry.placed_queue(route).await;
                (streams(&self.dispatcher, &name), Some(Arc::clone(route)))
            }
        }
    }

    /// Returns the part that all tasks of this node share. No nodes are chained to a node with side effects.
    fn template(&self) -> Result<TaskTemplate> {
        let build = || {
            let definition = NodeDefinition::from_node(&self.workflow, self.node)
                .in_folder(self.folder.as_ref())
                .encode()?;
            let is_pure = self.workflow.nodes()[self.node].config.effect == Effect::Pure;
            let chains = self.chains.get_or_init(|| NodeChains::new(&self.workflow));
            let chain = if is_pure { chains.chain_after(&self.workflow, self.node)? } else { Vec::new() };
            Ok(TaskTemplate { definition, chain: chain.into() })
        };
        self.template.get_or_init(build).clone()
    }
}

impl RunAsync for RemoteBody {
    fn run(&self, mut inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        let unit = cx.unit();
        if let Some(outcome) = self.0.dispatcher.take_precomputed(&unit, &inputs) {
            return Box::pin(std::future::ready(outcome));
        }
        let this = Arc::clone(&self.0);
        Box::pin(async move {
            let TaskTemplate { definition, chain } = this.template()?;
            let (streams, route) = this.queue().await;
            let node = &this.workflow.nodes()[this.node];
            let options = &node.options;
            let unread = node.registered.spec().reports.iter().filter(|report| cx.is_unread(report));
            let span = this.tracer.as_ref().and_then(|tracer| tracer.span_of(&cx));
            let millis = |left: std::time::Duration| u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            let task = TaskMessage {
                reply_to: Default::default(),
                call: 0,
                run: unit.run,
                unit: unit.path,
                attempt: cx.attempt(),
                left_ms: cx.deadline().map(millis),
                timeout_ms: options.timeout_ms,
                at_most_once: this.at_most_once,
                definition,
                chain: Arc::clone(&chain),
                extra: inputs.extra().map(|(name, value)| (name.clone(), value.clone())).collect(),
                inputs: (0..inputs.len()).map(|index| inputs.take(index).map(Payload::Inline)).collect(),
                trace: span.map(|span| span.to_string()),
                logical_time: Some(cx.logical_time()),
                unread: unread.map(|report| (*report).into()).collect(),
                format: current_format(),
            };
            let priority = options.priority.unwrap_or_else(|| cx.priority());
            let workflow = this.workflow.clone();
            let queue = Arc::clone(&streams[priority as usize]);
            this.dispatcher.call(CallRequest { queue, route, task, chain, workflow, cx }).await
        })
    }
}
