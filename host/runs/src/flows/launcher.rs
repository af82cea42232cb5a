//! Launches a flow, either in this process or with one process per node.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    sync::Arc,
};

use kailash_core::{
    Error, ErrorKind, Map, Registry, Result, Retry, Workflow,
    node::{BoxFuture, LocalDevice},
    validate::Issues,
    workflow::Params,
};
use kailash_nodes_kit::{policy::NodePolicy, temporary::TemporaryFolder};
use kailash_runtime::{
    DiskWrites, FlowChange, FlowControl, FlowRuntime, IsolatedControl, IsolatedRuntime, ItemAges,
    MemoryLimits, NodeHealth, NodeStats,
};

/// The settings for spawning node processes.
#[derive(Clone)]
pub(super) struct IsolationConfig {
    /// The command and arguments that run one node. Empty if none is configured.
    pub(super) command: Arc<[String]>,
    /// The base folder for relative paths in nodes. The default is the host's working directory.
    pub(super) folder: Option<PathBuf>,
    /// The resources that the nodes may access.
    pub(super) policy: NodePolicy,
    pub(super) memory: MemoryLimits,
    pub(super) device: Option<LocalDevice>,
}

/// Starts a flow. The supervisor reuses it for each restart.
#[derive(Clone)]
pub(super) struct FlowLauncher {
    runtime: FlowRuntime,
    /// Set if each node runs in a separate process.
    isolation: Option<IsolationConfig>,
}

/// The control of a running flow.
#[derive(Clone)]
pub(super) enum LaunchedFlow {
    InProcess(FlowControl),
    Isolated(IsolatedControl),
}

impl FlowLauncher {
    /// Creates a launcher that runs flows in this process.
    pub(super) fn in_process(runtime: FlowRuntime) -> Self {
        Self { runtime, isolation: None }
    }

    /// Creates a launcher that runs each node in a separate process.
    ///
    /// # Errors
    /// Kind `Conflict`, code `flow.isolate`, if the host has no command for node processes.
    pub(super) fn isolated(runtime: FlowRuntime, isolation: &IsolationConfig) -> Result<Self> {
        if isolation.command.is_empty() {
            let message = "this host has no command for running a node in a separate process";
            let error = Error::new(ErrorKind::Conflict, "flow.isolate", message).with_retry(Retry::Never);
            return Err(error.with_hint("set `flows.node_command` in the host config"));
        }
        Ok(Self { runtime, isolation: Some(isolation.clone()) })
    }

    /// As [`FlowRuntime::check`].
    pub(super) fn check(&self, workflow: &Workflow, params: &Params) -> Result<(), Issues> {
        self.runtime.check(workflow, params)
    }

    pub(super) fn runtime(&self) -> &FlowRuntime {
        &self.runtime
    }

    /// Lets the next start take over what `flow` has in memory, if both run in this process.
    pub(super) fn succeeding(mut self, flow: Option<&LaunchedFlow>) -> Self {
        if let (Some(LaunchedFlow::InProcess(flow)), None) = (flow, &self.isolation) {
            self.runtime = self.runtime.succeeding(flow);
        }
        self
    }

    /// Lets the stored version process the items of the links that `next` closes, or else those of all its links.
    ///
    /// # Errors
    /// As [`FlowRuntime::drain_for`].
    pub(super) async fn drain(
        &self,
        next: Option<&(Workflow, Params)>,
        registry: &Registry,
    ) -> Result<(), Issues> {
        let Some(isolated) = self.isolated_runtime() else {
            return match next {
                Some((workflow, params)) => self.runtime.drain_for(workflow, params, registry).await,
                None => self.runtime.drain_all(registry).await,
            };
        };

        let sockets = TemporaryFolder::new_in(&std::env::temp_dir())?;
        match next {
            Some((workflow, params)) => isolated.drain_for(workflow, params, registry, sockets.path()).await,
            None => isolated.drain_all(registry, sockets.path()).await,
        }
    }

    fn isolated_runtime(&self) -> Option<IsolatedRuntime> {
        let isolation = self.isolation.clone()?;
        Some(IsolatedRuntime::new(self.runtime.clone(), move || isolation.build_command()))
    }

    /// Starts a flow. Returns its control and a future of its results. Blocks.
    ///
    /// # Errors
    /// As [`FlowRuntime::start`].
    pub(super) fn start(
        &self,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<(LaunchedFlow, BoxFuture<'static, Result<Map>>), Issues> {
        let Some(isolated) = self.isolated_runtime() else {
            let flow = self.runtime.start(workflow, params)?;
            return Ok((LaunchedFlow::InProcess(flow.control()), Box::pin(flow.wait())));
        };
        let sockets = TemporaryFolder::new_in(&std::env::temp_dir())?;
        let flow = isolated.start(workflow, params, sockets.path())?;
        let control = LaunchedFlow::Isolated(flow.control());
        let completion = async move {
            let result = flow.wait().await;
            drop(sockets);
            result
        };
        Ok((control, Box::pin(completion)))
    }

    /// As [`FlowRuntime::reload`]. Returns `false` for isolated nodes, which need a restart.
    pub(super) async fn reload(&self, flow: &LaunchedFlow, workflow: &Workflow, params: &Params) -> bool {
        match (flow, &self.isolation) {
            (LaunchedFlow::InProcess(flow), None) => {
                self.runtime.reload(flow, workflow, params).await.unwrap_or(false)
            }
            _ => false,
        }
    }
}

impl IsolationConfig {
    fn build_command(&self) -> Command {
        let mut command = Command::new(kailash_core::path_text::decode(&self.command[0]));
        // The output of nodes goes to the log.
        command.args(&self.command[1..]).stdout(Stdio::from(std::io::stderr()));
        self.policy.pass_to(&mut command);
        self.memory.pass_to(&mut command);
        if let Some(device) = &self.device {
            device.pass_to(&mut command);
        }
        if let Some(folder) = &self.folder {
            command.current_dir(folder);
        }
        command
    }
}

impl LaunchedFlow {
    pub(super) fn stats(&self) -> Vec<NodeStats> {
        match self {
            Self::InProcess(flow) => flow.stats(),
            Self::Isolated(flow) => flow.stats(),
        }
    }

    pub(super) fn health(&self) -> Vec<NodeHealth> {
        match self {
            Self::InProcess(flow) => flow.health(),
            Self::Isolated(flow) => flow.health(),
        }
    }

    pub(super) fn disk_writes(&self) -> DiskWrites {
        match self {
            Self::InProcess(flow) => flow.disk_writes().into_iter().sum(),
            Self::Isolated(flow) => flow.disk_writes().into_iter().sum(),
        }
    }

    pub(super) fn ages(&self) -> Vec<ItemAges> {
        match self {
            Self::InProcess(flow) => flow.ages(),
            Self::Isolated(flow) => flow.ages(),
        }
    }

    /// Requests the sources to stop.
    pub(super) fn stop(&self) {
        match self {
            Self::InProcess(flow) => flow.stop(),
            Self::Isolated(flow) => flow.stop(),
        }
    }

    /// Stops the flow for the version that `change` describes.
    pub(super) fn stop_for(&self, change: &FlowChange) {
        match self {
            Self::InProcess(flow) => flow.stop_for(change),
            Self::Isolated(flow) => flow.stop(),
        }
    }

    /// Returns what the start has changed in the stored flow.
    pub(super) fn change(&self) -> &FlowChange {
        match self {
            Self::InProcess(flow) => flow.change(),
            Self::Isolated(flow) => flow.change(),
        }
    }

    pub(super) fn has_started(&self) -> bool {
        NodeHealth::have_started(&self.health())
    }

    /// Cancels all work in flight.
    pub(super) fn cancel(&self) {
        match self {
            Self::InProcess(flow) => flow.cancel(),
            Self::Isolated(flow) => flow.cancel(),
        }
    }

    /// Stops serving links to other hosts.
    pub(super) async fn close(&self) {
        if let Self::InProcess(flow) = self {
            flow.close().await;
        }
    }

    /// Returns whether every node ended without being stopped.
    pub(super) fn has_ended(&self) -> bool {
        match self {
            Self::InProcess(flow) => flow.has_ended(),
            Self::Isolated(flow) => flow.has_ended(),
        }
    }
}
