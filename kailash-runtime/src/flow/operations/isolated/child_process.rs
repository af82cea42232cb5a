//! The child process of an isolated flow, which runs one node or one cycle.

use std::{path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::select_all;
use kailash_core::{
    Error, ErrorKind, Map, Registry, Result, Services, Text, Value, WorkflowBuilder, format::document_of,
    node::LocalDevice, workflow::Params,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, split},
    net::UnixListener,
    time::{MissedTickBehavior, interval},
};

use super::ipc::{ChildEvent, NODE_VAR, NodeReport, ParentCommand, SOCKET_FOLDER_VAR, control_socket_name};
use crate::{
    MemoryLimits,
    flow::{
        links::remote::{PeerConnector, SocketFolder, read, write},
        nodes::purpose::DrainPlan,
        operations::runtime::FlowRuntime,
        part::handle::{Flow, FlowControl},
        storage::layout::EncodedParams,
    },
    plan::colocation_groups,
    task,
};

/// How often a process reports the statistics of its nodes.
pub(super) const STATS_INTERVAL: Duration = Duration::from_millis(250);

/// The role of a child process that an [`IsolatedRuntime`](super::IsolatedRuntime) spawned: it runs one node, or all
/// nodes of one cycle.
pub struct FlowPart {
    sockets: SocketFolder,
    node: Text,
}

impl FlowPart {
    /// Returns the role of this process, if it was spawned for a node. A program that spawns itself for each node calls
    /// this first.
    #[must_use]
    pub fn of_this_process() -> Option<Self> {
        let node = std::env::var(NODE_VAR).ok()?;
        Some(Self {
            sockets: SocketFolder::new(PathBuf::from(std::env::var_os(SOCKET_FOLDER_VAR)?)),
            node: node.into(),
        })
    }

    /// Runs the nodes until the flow ends or the parent process disconnects.
    ///
    /// # Errors
    /// The error that stopped a node. It is also reported to the parent process.
    pub async fn work(self, registry: &Registry, services: Services) -> Result<()> {
        let unavailable =
            |error: std::io::Error| Error::new(ErrorKind::Unavailable, "flow.away", error.to_string());
        let transport = self.sockets.reach(&control_socket_name(&self.node)).await.map_err(unavailable)?;
        let (mut commands, mut events) = split(transport);
        let ParentCommand::Start { document, params, folder, drain } = read(&mut commands).await?.0 else {
            return Err(Error::internal("the first command from the parent process is not a start command"));
        };
        let mut services = services.overlaid(MemoryLimits::of(&services).with_inherited());
        if let Some(device) = LocalDevice::inherited() {
            services = services.overlaid(device);
        }

        let failure = match self.start_flow(registry, services, (document, params), folder, drain) {
            Ok((flow, listeners)) => {
                let control = flow.control();
                tokio::select! {
                    // The flow has ended or the parent is gone, so there is no receiver for a report.
                    result = handle_commands(&mut commands, &control) => return result,
                    failed = send_events(flow, &mut events) => failed,
                    failed = serve_links(listeners, &control) => failed,
                }
            }
            Err(error) => error,
        };
        write(&mut events, &ChildEvent::Failed((&failure).into()), &[]).await?;
        Err(failure)
    }

    fn start_flow(
        &self,
        registry: &Registry,
        services: Services,
        (document, params): (Value, EncodedParams),
        folder: Option<PathBuf>,
        drain: Option<DrainPlan>,
    ) -> Result<(Flow, Vec<UnixListener>)> {
        let workflow = WorkflowBuilder::from(document_of(&document)?).build(registry)?;
        let nodes = workflow.nodes();
        let groups = colocation_groups(&workflow);
        let lead = nodes.iter().position(|node| node.id == self.node);
        let local_nodes = nodes.iter().zip(groups).filter(|(_, group)| Some(*group) == lead);
        let local_nodes: Vec<Text> = local_nodes.map(|(node, _)| node.id.clone()).collect();
        let listeners = local_nodes.iter().map(|node| self.sockets.listen(node)).collect::<Result<_>>()?;
        let mut runtime = FlowRuntime::new(services).only(local_nodes, Arc::new(self.sockets.clone()));
        if let Some(folder) = folder {
            runtime = runtime.in_folder(folder);
        }
        if let Some(drain) = drain {
            runtime = runtime.draining(drain);
        }
        Ok((runtime.start(&workflow, &Params::from(params))?, listeners))
    }
}

/// Executes the commands of the parent until the flow ends.
async fn handle_commands(commands: &mut (impl AsyncRead + Unpin), control: &FlowControl) -> Result<()> {
    loop {
        match read(commands).await?.0 {
            ParentCommand::Stop => control.stop(),
            ParentCommand::Shutdown => return Ok(()),
            ParentCommand::Start { .. } => {
                return Err(Error::internal("the node process received a second start command"));
            }
        }
    }
}

/// Reports the statistics of the nodes, and then their results. Returns only on failure.
async fn send_events(flow: Flow, events: &mut (impl AsyncWrite + Unpin)) -> Error {
    let control = flow.control();
    let mut ended = std::pin::pin!(flow.wait());
    let mut ticker = interval(STATS_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let result: Option<Result<Map>> = tokio::select! {
            result = &mut ended => Some(result),
            _ = ticker.tick() => None,
        };
        for report in NodeReport::all(&control) {
            if let Err(error) = write(events, &ChildEvent::Stats(Box::new(report)), &[]).await {
                return error;
            }
        }
        let results = match result {
            None => continue,
            Some(Err(error)) => return error,
            Some(Ok(results)) => results,
        };
        let ended = ChildEvent::Ended { results, is_finished: control.has_ended() };
        if let Err(error) = write(events, &ended, &[]).await {
            return error;
        }
        // Other processes may still need the items on its links.
        std::future::pending::<()>().await;
    }
}

/// Serves links to the processes of downstream nodes. Returns only if a listener fails.
pub(super) async fn serve_links(listeners: Vec<UnixListener>, control: &FlowControl) -> Error {
    let served = listeners.into_iter().map(|listener| Box::pin(accept_loop(listener, control)));
    select_all(served).await.0
}

async fn accept_loop(listener: UnixListener, control: &FlowControl) -> Error {
    loop {
        let transport = match SocketFolder::accept(&listener).await {
            Ok(transport) => transport,
            Err(error) => return Error::new(ErrorKind::Unavailable, "flow.socket", error.to_string()),
        };
        let control = control.clone();
        task::spawn(async move {
            if let Err(error) = control.serve(transport).await {
                tracing::debug!(%error, "downstream process disconnected");
            }
        });
    }
}
