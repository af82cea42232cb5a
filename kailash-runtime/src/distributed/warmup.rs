//! Warms up node bodies on every worker that may get their tasks.
//!
//! Any one worker takes a task from a queue, so a warmup task goes to a stream that only its worker reads. The inputs of
//! such a task are the definitions of the nodes, and its reply has no outputs.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, Retry, Value, node::Context};
use tokio::time::timeout;

use super::{
    calls::{CallRequest, TaskDispatcher},
    fleet::{WorkerInfo, list_workers},
    format::current_format,
    wire::{NodeDefinition, TaskMessage},
    worker_registry::incompatibility,
};
use crate::{
    journal::Payload,
    plan::{RemoteNode, WarmupReport},
    run::WARMUP_TIMEOUT,
};

/// How long a worker may take to reply. It is longer than the worker's own limit, whose error names the resource.
const REPLY_TIMEOUT: Duration = WARMUP_TIMEOUT.saturating_add(Duration::from_secs(5));

/// Warms up `nodes` on their workers. Reports each worker, and each node that has none.
pub(super) async fn warm_workers(
    dispatcher: &TaskDispatcher,
    nodes: &[RemoteNode],
    default_queue: &str,
    cx: Context,
) -> Vec<WarmupReport> {
    // The driver's own list may lack a worker that has just started, and that is the coldest one.
    let workers = match list_workers(&dispatcher.table.broker).await {
        Ok(workers) => workers,
        Err(error) => return vec![WarmupReport { what: "the workers".into(), outcome: Err(error) }],
    };
    let can_run = |worker: &WorkerInfo, node: &RemoteNode| {
        incompatibility(worker, node, node.queue.as_deref().unwrap_or(default_queue)).is_none()
    };

    let mut pending = Vec::new();
    for worker in &workers {
        let own: Vec<&RemoteNode> = nodes.iter().filter(|node| can_run(worker, node)).collect();
        if own.is_empty() {
            continue;
        }
        let cx = cx.clone();
        pending.push(async move {
            let outcome = warm_worker(dispatcher, worker, &own, cx).await;
            WarmupReport { what: format!("the worker {}", worker.name).into(), outcome }
        });
    }
    let mut reports = join_all(pending).await;

    for node in nodes {
        if !workers.iter().any(|worker| can_run(worker, node)) {
            let message = format!("no worker that can run `{}` is running", node.type_name);
            let error = Error::new(ErrorKind::Unavailable, "warming.no_worker", message);
            reports
                .push(WarmupReport { what: format!("the node `{}`", node.node).into(), outcome: Err(error) });
        }
    }
    reports
}

/// Sends one task for all `nodes`, so that the worker prepares a resource once even if several of them use it.
async fn warm_worker(
    dispatcher: &TaskDispatcher,
    worker: &WorkerInfo,
    nodes: &[&RemoteNode],
    cx: Context,
) -> Result<()> {
    if !worker.warms {
        let message = format!("it runs release {}, which cannot warm", worker.kailash);
        return Err(Error::new(ErrorKind::Conflict, "warming.unsupported", message).with_retry(Retry::Never));
    }
    let Some(first) = nodes.first() else { return Ok(()) };

    let mut inputs = Vec::with_capacity(nodes.len());
    for node in nodes {
        let definition =
            NodeDefinition::from_node(&node.workflow, node.position).in_folder(node.folder.as_ref());
        inputs.push(Some(Payload::Inline(Value::bytes(definition.encode()?))));
    }
    let task = TaskMessage {
        reply_to: Default::default(),
        call: 0,
        run: cx.unit().run,
        unit: Vec::new(),
        attempt: 1,
        left_ms: None,
        timeout_ms: None,
        at_most_once: false,
        definition: Bytes::new(),
        chain: Arc::default(),
        inputs,
        extra: Vec::new(),
        trace: None,
        logical_time: None,
        unread: Vec::new(),
        format: current_format(),
    };

    let queue = dispatcher.table.broker.warmups_key(&worker.name).into();
    let workflow = first.workflow.clone();
    let request = CallRequest { queue, route: None, task, chain: Arc::default(), workflow, cx };
    let Ok(outcome) = timeout(REPLY_TIMEOUT, dispatcher.call(request)).await else {
        let message = format!("it did not reply within {REPLY_TIMEOUT:?}");
        return Err(Error::new(ErrorKind::Timeout, "warming.timeout", message));
    };
    outcome.map(drop)
}
