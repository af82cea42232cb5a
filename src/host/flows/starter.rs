//! Starting a flow: in this process, or each node in one of its own.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    sync::Arc,
};

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, Workflow, node::BoxFuture, validate::Issues, workflow::Params,
};
use kailash_nodes::policy::NodePolicy;
use kailash_runtime::{FlowControl, FlowRuntime, IsolatedControl, IsolatedRuntime, NodeStats};

/// How the flows of a host begin processes for their nodes.
#[derive(Clone)]
pub(super) struct Parts {
    /// The program that does the work of one node, with its arguments; empty where there is none.
    pub(super) command: Arc<[String]>,
    /// The folder that relative paths of nodes start from; the host's own if it is not given.
    pub(super) folder: Option<PathBuf>,
    /// What their nodes may reach.
    pub(super) policy: NodePolicy,
}

/// Starts a flow, again and again if need be.
#[derive(Clone)]
pub(super) struct Starter {
    runtime: FlowRuntime,
    /// What begins a process for each node, if they get one.
    parts: Option<Parts>,
}

/// A flow under way.
#[derive(Clone)]
pub(super) enum Control {
    Here(FlowControl),
    Apart(IsolatedControl),
}

impl Starter {
    /// One for flows in this process.
    pub(super) fn here(runtime: FlowRuntime) -> Self {
        Self { runtime, parts: None }
    }

    /// One for flows whose nodes have processes of their own.
    ///
    /// # Errors
    /// Kind `Conflict`, code `flow.isolate`: the host does not know which program does their work.
    pub(super) fn apart(runtime: FlowRuntime, parts: &Parts) -> Result<Self> {
        if parts.command.is_empty() {
            let message = "this host does not know which program does the work of one node";
            let error = Error::new(ErrorKind::Conflict, "flow.isolate", message).with_retry(Retry::Never);
            return Err(error.with_hint("say it as `flows.part` in its config"));
        }
        Ok(Self { runtime, parts: Some(parts.clone()) })
    }

    /// As [`FlowRuntime::check`].
    pub(super) fn check(&self, workflow: &Workflow, params: &Params) -> Result<(), Issues> {
        self.runtime.check(workflow, params)
    }

    /// Starts a flow. Gives what watches it, and its results once it has ended. Blocks.
    ///
    /// # Errors
    /// As [`FlowRuntime::start`].
    pub(super) fn start(
        &self,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<(Control, BoxFuture<'static, Result<Map>>), Issues> {
        let Some(parts) = &self.parts else {
            let flow = self.runtime.start(workflow, params)?;
            return Ok((Control::Here(flow.control()), Box::pin(flow.wait())));
        };
        let sockets = kailash_nodes::TemporaryFolder::new_in(&std::env::temp_dir())?;
        let parts = parts.clone();
        let isolated = IsolatedRuntime::new(self.runtime.clone(), move || parts.command());
        let flow = isolated.start(workflow, params, sockets.path())?;
        let control = Control::Apart(flow.control());
        let ended = async move {
            let ended = flow.wait().await;
            drop(sockets);
            ended
        };
        Ok((control, Box::pin(ended)))
    }

    /// As [`FlowRuntime::reload`]; nodes with processes of their own are started again.
    pub(super) async fn renew(&self, flow: &Control, workflow: &Workflow, params: &Params) -> bool {
        match (flow, &self.parts) {
            (Control::Here(flow), None) => self.runtime.reload(flow, workflow, params).await.unwrap_or(false),
            _ => false,
        }
    }
}

impl Parts {
    fn command(&self) -> Command {
        let mut command = Command::new(kailash_core::path_text::decode(&self.command[0]));
        // What nodes print is for the log.
        command.args(&self.command[1..]).stdout(Stdio::from(std::io::stderr()));
        self.policy.pass_to(&mut command);
        if let Some(folder) = &self.folder {
            command.current_dir(folder);
        }
        command
    }
}

impl Control {
    pub(super) fn figures(&self) -> Vec<NodeStats> {
        match self {
            Self::Here(flow) => flow.stats(),
            Self::Apart(flow) => flow.stats(),
        }
    }

    /// Asks the sources to end.
    pub(super) fn stop(&self) {
        match self {
            Self::Here(flow) => flow.stop(),
            Self::Apart(flow) => flow.stop(),
        }
    }

    /// Gives up whatever is under way.
    pub(super) fn cancel(&self) {
        match self {
            Self::Here(flow) => flow.cancel(),
            Self::Apart(flow) => flow.cancel(),
        }
    }

    /// Gives other hosts nothing more.
    pub(super) async fn close(&self) {
        if let Self::Here(flow) = self {
            flow.close().await;
        }
    }

    /// Whether every node came to its end by itself.
    pub(super) fn has_ended(&self) -> bool {
        match self {
            Self::Here(flow) => flow.has_ended(),
            Self::Apart(flow) => flow.has_ended(),
        }
    }
}
