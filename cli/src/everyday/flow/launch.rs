//! Starts a flow, either in this process or with one process per node.

use std::{
    process::{Command, Stdio},
    sync::Arc,
};

use kailash_core::{Error, Map, Result, Text, Workflow, node::BoxFuture, validate::Issues, workflow::Params};
use kailash_nodes::{TemporaryFolder, policy::NodePolicy};
use kailash_runtime::{FlowChange, FlowPart, FlowRuntime, IsolatedRuntime, NodeHealth, NodeStats};

use crate::local::load::{confined_nodes, registry};

/// Waits for the end of a flow, and returns its results.
pub(super) type FlowEnd = BoxFuture<'static, Result<Map>>;

/// The handles of a running flow.
pub(super) struct RunningFlow {
    /// Returns the statistics of the nodes.
    pub(super) stats: Box<dyn Fn() -> Vec<NodeStats>>,
    /// Returns the health of the nodes, in the same order.
    pub(super) health: Box<dyn Fn() -> Vec<NodeHealth>>,
    /// Stops the sources.
    pub(super) stop: Arc<dyn Fn() + Send + Sync>,
    /// Abandons all work in progress.
    pub(super) cancel: Box<dyn Fn()>,
    /// Returns whether every node finished on its own, so that nothing is left for another start.
    pub(super) has_ended: Box<dyn Fn() -> bool>,
    /// The nodes whose items a cancellation loses.
    pub(super) memory_linked: Vec<Text>,
    /// What this start has changed in the flow that its folder held.
    pub(super) change: FlowChange,
}

/// Collects the handles of `$flow`. The two kinds of flows have the same methods, but no common trait.
macro_rules! handles {
    ($flow:ident, $memory_linked:expr) => {{
        let [stats, health, stop, cancel, ended] = [(); 5].map(|()| $flow.control());
        RunningFlow {
            stats: Box::new(move || stats.stats()),
            health: Box::new(move || health.health()),
            stop: Arc::new(move || stop.stop()),
            cancel: Box::new(move || cancel.cancel()),
            has_ended: Box::new(move || ended.has_ended()),
            memory_linked: $memory_linked,
            change: $flow.control().change().clone(),
        }
    }};
}

impl RunningFlow {
    /// Starts a flow in this process.
    pub(super) async fn in_process(
        runtime: &FlowRuntime,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<(Self, FlowEnd), Issues> {
        runtime.drain_for(workflow, params, &registry()).await?;

        let flow = runtime.start(workflow, params)?;
        let handles = handles!(flow, runtime.nodes_with_memory_links(workflow, params)?);
        let end: FlowEnd = Box::pin(flow.wait());
        Ok((handles, end))
    }

    /// Starts a flow with one process per node. The processes inherit the verbosity of this one.
    pub(super) async fn isolated(
        runtime: FlowRuntime,
        workflow: &Workflow,
        params: &Params,
        verbose: u8,
    ) -> Result<(Self, FlowEnd), Issues> {
        let sockets = TemporaryFolder::new_in(&std::env::temp_dir())?;
        let program = std::env::current_exe().map_err(|error| Error::internal(error.to_string()))?;
        let command = move || {
            let mut command = Command::new(&program);
            // Redirect to stderr: what nodes print must not mix with the output of this command.
            command.args(["flow", "part"]).stdout(Stdio::from(std::io::stderr()));
            command.args((0..verbose).map(|_| "-v"));
            command
        };
        let memory_linked = runtime.nodes_with_memory_links(workflow, params);
        let isolated = IsolatedRuntime::new(runtime, command);
        isolated.drain_for(workflow, params, &registry(), sockets.path()).await?;

        let flow = isolated.start(workflow, params, sockets.path())?;
        let handles = handles!(flow, memory_linked?);
        let end: FlowEnd = Box::pin(async move {
            let result = flow.wait().await;
            drop(sockets);
            result
        });
        Ok((handles, end))
    }
}

/// Runs `kailash flow part`: the process of one node.
pub(super) fn run_part() -> anyhow::Result<std::process::ExitCode> {
    let Some(part) = FlowPart::of_this_process() else {
        anyhow::bail!(
            "this command is internal: `kailash flow run --isolate process` starts it for each node"
        );
    };
    // With a single thread, an incoming item wakes the node without a context switch.
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (registry, services) = confined_nodes(NodePolicy::inherited()?)?;
    let result = executor.block_on(part.work(&registry, services));
    // Abandoned tasks must not keep the process alive.
    executor.shutdown_background();
    result?;
    Ok(std::process::ExitCode::SUCCESS)
}
