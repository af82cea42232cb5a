//! Starts a flow, either in this process or with one process per node.

use std::{
    process::{Command, Stdio},
    sync::Arc,
};

use kailash_core::{Error, Map, Result, Workflow, node::BoxFuture, validate::Issues, workflow::Params};
use kailash_nodes::{TemporaryFolder, policy::NodePolicy};
use kailash_runtime::{FlowPart, FlowRuntime, IsolatedRuntime, NodeStats};

use crate::cli::load::confined_nodes;

/// The handles of a running flow.
pub(super) struct RunningFlow {
    pub(super) finished: BoxFuture<'static, Result<Map>>,
    /// Returns the statistics of the nodes.
    pub(super) stats: Arc<dyn Fn() -> Vec<NodeStats> + Send + Sync>,
    /// Stops the sources.
    pub(super) stop: Arc<dyn Fn() + Send + Sync>,
    /// Returns whether every node finished on its own, so that nothing is left for another start.
    pub(super) has_ended: Box<dyn Fn() -> bool>,
}

impl RunningFlow {
    /// Starts a flow in this process.
    pub(super) fn in_process(
        runtime: &FlowRuntime,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<Self, Issues> {
        let flow = runtime.start(workflow, params)?;
        let stats_control = flow.control();
        let stop_control = flow.control();
        let stats = Arc::new(move || stats_control.stats());
        let stop = Arc::new(move || stop_control.stop());
        let control = flow.control();
        let has_ended = Box::new(move || control.has_ended());
        Ok(Self { finished: Box::pin(flow.wait()), stats, stop, has_ended })
    }

    /// Starts a flow with one process per node. The processes inherit the verbosity of this one.
    pub(super) fn isolated(
        runtime: FlowRuntime,
        workflow: &Workflow,
        params: &Params,
        verbose: u8,
    ) -> Result<Self, Issues> {
        let sockets = TemporaryFolder::new_in(&std::env::temp_dir())?;
        let program = std::env::current_exe().map_err(|error| Error::internal(error.to_string()))?;
        let command = move || {
            let mut command = Command::new(&program);
            // Redirect to stderr: what nodes print must not mix with the output of this command.
            command.args(["flow", "part"]).stdout(Stdio::from(std::io::stderr()));
            command.args((0..verbose).map(|_| "-v"));
            command
        };
        let flow = IsolatedRuntime::new(runtime, command).start(workflow, params, sockets.path())?;
        let stats_control = flow.control();
        let stop_control = flow.control();
        let stats = Arc::new(move || stats_control.stats());
        let stop = Arc::new(move || stop_control.stop());
        let control = flow.control();
        let has_ended = Box::new(move || control.has_ended());
        let finished = Box::pin(async move {
            let result = flow.wait().await;
            drop(sockets);
            result
        });
        Ok(Self { finished, stats, stop, has_ended })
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
