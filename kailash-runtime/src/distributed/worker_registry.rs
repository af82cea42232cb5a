//! The list of live workers, which lets a driver reject a run that no worker can execute.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Retry,
    locks::MutexExt,
    validate::{Issue, Issues},
};
use tokio_util::sync::CancellationToken;

use super::{
    broker::{Broker, StreamFollower},
    fleet::{CHANGES, WorkerInfo, list_workers},
    format::current_format,
    worker::WorkerProfile,
};
use crate::{plan::RemoteNode, task};

/// The delay before retrying an unreachable broker.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The maximum number of workers that an error message lists.
const MAX_LISTED_WORKERS: usize = 5;

/// The workers that a driver currently sees.
#[derive(Clone, Default)]
pub(super) struct WorkerRegistry(Arc<Mutex<Vec<WorkerInfo>>>);

impl WorkerRegistry {
    /// Returns the current workers.
    pub(super) fn workers(&self) -> Vec<WorkerInfo> {
        self.0.locked().clone()
    }

    /// Loads the workers and refreshes them in the background until `stop` is cancelled.
    pub(super) async fn start(broker: Broker, stop: CancellationToken) -> kailash_core::Result<Self> {
        let registry = Self::default();
        *registry.0.locked() = list_workers(&broker).await?;
        if registry.0.locked().is_empty() {
            tracing::warn!("no worker is running yet; runs wait for one");
        }
        task::spawn(stop.run_until_cancelled_owned(registry.clone().watch(broker)));
        Ok(registry)
    }

    async fn watch(self, broker: Broker) {
        let mut changes = StreamFollower::new(&broker, broker.key("known", CHANGES));
        loop {
            // A worker that dies announces nothing, so a read without entries causes a refresh too.
            let refreshed = match changes.next_entries().await {
                Ok(_) => list_workers(&broker).await,
                Err(error) => Err(error),
            };
            match refreshed {
                Ok(workers) => *self.0.locked() = workers,
                Err(error) => {
                    tracing::debug!(%error, "cannot list the workers");
                    // With an empty list, runs wait. A stale list could reject them wrongly.
                    self.0.locked().clear();
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns the queue for the next task of `route`, and waits while no worker satisfies its node.
    pub(super) async fn placed_queue(&self, route: &PlacedRoute) -> String {
        loop {
            if let Some(queue) = route.next_queue(&self.0.locked()) {
                return queue;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Checks that every node has a worker that can run it. If there is no worker at all, the check passes and the
    /// nodes wait.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `worker.none_knows`, for each node type that no worker of its queue supports.
    pub(super) fn check(&self, nodes: &[RemoteNode], default_queue: &str) -> Result<(), Issues> {
        let workers = self.0.locked();
        let mut issues: Vec<Issue> = Vec::new();
        for node in nodes {
            let queue = node.queue.as_deref().unwrap_or(default_queue);
            let reasons: Vec<String> =
                workers.iter().map_while(|worker| incompatibility(worker, node, queue)).collect();
            if reasons.len() < workers.len() || workers.is_empty() {
                continue;
            }
            let more = reasons.len().saturating_sub(MAX_LISTED_WORKERS);
            let more = if more > 0 { format!("; {more} more cannot run it either") } else { String::new() };
            let listed = reasons[..reasons.len().min(MAX_LISTED_WORKERS)].join("; ");
            let message =
                format!("no worker can run `{}` of the queue `{queue}`: {listed}{more}", node.type_name);
            if issues.iter().all(|issue| issue.message != message) {
                let error =
                    Error::new(ErrorKind::Unavailable, "worker.none_knows", message).with_retry(Retry::Never);
                let error = error.with_hint(
                    "start a worker that supports the node type and satisfies its `place`, or use another queue; `kailash workers` lists the workers",
                );
                issues.push(Issue { node: Some(node.node.clone()), ..Issue::from_error(&error) });
            }
        }
        if issues.is_empty() { Ok(()) } else { Err(Issues(issues)) }
    }
}

/// Spreads the tasks of a node over the workers that satisfy its `place`.
pub(super) struct PlacedRoute {
    node: RemoteNode,
    /// The queue that the node names, or the default one.
    queue: String,
    turn: AtomicUsize,
}

impl PlacedRoute {
    pub(super) fn new(node: &RemoteNode, default_queue: &str) -> Self {
        let queue = node.queue.as_deref().unwrap_or(default_queue).to_owned();
        Self { node: node.clone(), queue, turn: AtomicUsize::new(0) }
    }

    /// Returns the queue of the suitable one of `workers` whose turn it is.
    pub(super) fn next_queue(&self, workers: &[WorkerInfo]) -> Option<String> {
        let mut queues = Vec::new();
        for worker in workers {
            if incompatibility(worker, &self.node, &self.queue).is_none()
                && let Some((name, _)) = profile_queue(worker, &self.queue)
            {
                queues.push(name);
            }
        }
        if queues.is_empty() {
            return None;
        }

        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        Some(queues[turn % queues.len()].to_owned())
    }
}

/// Returns the reason why a worker cannot run a node, if there is one.
pub(super) fn incompatibility(worker: &WorkerInfo, node: &RemoteNode, queue: &str) -> Option<String> {
    let name = &worker.name;
    if !worker.serves(queue) {
        return Some(format!("{name} does not serve the queue"));
    }
    if worker.format.check(current_format()).is_err() {
        let theirs = worker.format;
        let ours = current_format();
        return Some(format!("{name} runs another release: it reads tasks of format {theirs}, not {ours}"));
    }
    if !node.place.is_empty() {
        let (_, profile) = profile_queue(worker, queue).unwrap_or_default();
        if let Some(broken) = node.place.iter().find_map(|rules| profile.broken_rule(rules)) {
            return Some(format!("{name} {broken}"));
        }
    }
    match worker.types.get(node.type_name) {
        None => Some(format!("{name} does not support the type")),
        Some(version) if *version != node.version => {
            Some(format!("{name} supports version {version} of the type, not {}", node.version))
        }
        Some(_) => None,
    }
}

/// Returns the name of the queue on which `worker` takes the placed tasks of `queue`, with the profile that it names.
fn profile_queue<'w>(worker: &'w WorkerInfo, queue: &str) -> Option<(&'w str, WorkerProfile)> {
    for served in &worker.queues {
        if let Some((plain, profile)) = WorkerProfile::of_queue(&served.name)
            && plain == queue
        {
            return Some((&served.name, profile));
        }
    }
    None
}
