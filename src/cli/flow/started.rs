//! A flow under way: in this process, or each node in one of its own.

use std::{
    process::{Command, Stdio},
    sync::Arc,
};

use kailash_core::{Error, Map, Result, Workflow, node::BoxFuture, validate::Issues, workflow::Params};
use kailash_nodes::{TemporaryFolder, policy::NodePolicy};
use kailash_runtime::{FlowPart, FlowRuntime, IsolatedRuntime, NodeStats};

use crate::cli::load::confined;

/// A flow under way.
pub(super) struct Started {
    pub(super) ended: BoxFuture<'static, Result<Map>>,
    /// Tells how its nodes stand.
    pub(super) figures: Arc<dyn Fn() -> Vec<NodeStats> + Send + Sync>,
    /// Asks its sources to end.
    pub(super) stop: Arc<dyn Fn() + Send + Sync>,
    /// Whether every node came to its end by itself, so that nothing is left for another start.
    pub(super) has_ended: Box<dyn Fn() -> bool>,
}

impl Started {
    /// Starts a flow in this process.
    pub(super) fn here(runtime: &FlowRuntime, workflow: &Workflow, params: &Params) -> Result<Self, Issues> {
        let flow = runtime.start(workflow, params)?;
        let (looks, stops) = (flow.control(), flow.control());
        let (figures, stop) = (Arc::new(move || looks.stats()), Arc::new(move || stops.stop()));
        let control = flow.control();
        let has_ended = Box::new(move || control.has_ended());
        Ok(Self { ended: Box::pin(flow.wait()), figures, stop, has_ended })
    }

    /// Starts a flow whose nodes each get a process, which logs as much as this one.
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
            // What nodes print is not the answer of this command.
            command.args(["flow", "part"]).stdout(Stdio::from(std::io::stderr()));
            command.args((0..verbose).map(|_| "-v"));
            command
        };
        let flow = IsolatedRuntime::new(runtime, command).start(workflow, params, sockets.path())?;
        let (looks, stops) = (flow.control(), flow.control());
        let (figures, stop) = (Arc::new(move || looks.stats()), Arc::new(move || stops.stop()));
        let control = flow.control();
        let has_ended = Box::new(move || control.has_ended());
        let ended = Box::pin(async move {
            let ended = flow.wait().await;
            drop(sockets);
            ended
        });
        Ok(Self { ended, figures, stop, has_ended })
    }
}

/// Runs `kailash flow part`: the process of one node.
pub(super) fn part() -> anyhow::Result<std::process::ExitCode> {
    let Some(part) = FlowPart::of_this_process() else {
        anyhow::bail!("`kailash flow run --isolate process` begins this for each node");
    };
    // What a process gets wakes its node: with one thread that is no matter of the kernel.
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (registry, services) = confined(NodePolicy::inherited()?)?;
    let worked = executor.block_on(part.work(&registry, services));
    // What was given up does not keep the process.
    executor.shutdown_background();
    worked?;
    Ok(std::process::ExitCode::SUCCESS)
}
