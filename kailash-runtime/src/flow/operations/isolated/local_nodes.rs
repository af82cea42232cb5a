//! Runs the nodes that need in-process state in the parent process, linked to the child processes.

use std::sync::Arc;

use kailash_core::{Result, Text, Workflow, validate::Issues, workflow::Params};
use tokio::{
    net::UnixListener,
    time::{MissedTickBehavior, interval},
};

use super::{
    child_process::{STATS_INTERVAL, serve_links},
    ipc::NodeReport,
    runtime::{IsolatedPhase, SupervisorState},
};
use crate::flow::{operations::runtime::FlowRuntime, part::handle::Flow};

/// The nodes of an isolated flow that run in the parent process.
pub(super) struct LocalNodes {
    /// The node whose id identifies this group.
    lead: Text,
    flow: Flow,
    listeners: Vec<UnixListener>,
}

impl LocalNodes {
    /// Starts the nodes `ids`, which must not be empty.
    ///
    /// # Errors
    /// As [`FlowRuntime::start`].
    pub(super) fn start(
        shared: &SupervisorState,
        runtime: &FlowRuntime,
        (workflow, params): (&Workflow, &Params),
        ids: Vec<Text>,
    ) -> Result<Self, Issues> {
        let lead = ids.first().cloned().unwrap_or_default();
        let listeners = ids.iter().map(|node| shared.sockets.listen(node)).collect::<Result<_>>()?;
        let runtime = runtime.clone().only(ids, Arc::new(shared.sockets.clone()));
        Ok(Self { lead, flow: runtime.start(workflow, params)?, listeners })
    }

    /// Runs the nodes until the flow ends.
    ///
    /// # Errors
    /// The error that stopped one of the nodes.
    pub(super) async fn run(self, shared: Arc<SupervisorState>) -> Result<()> {
        let Self { lead, flow, listeners } = self;
        let control = flow.control();
        let report = || NodeReport::all(&control).for_each(|node| shared.update_stats(node));
        let run_nodes = async {
            let mut ended = std::pin::pin!(flow.wait());
            let mut ticker = interval(STATS_INTERVAL);
            ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let results = loop {
                tokio::select! {
                    results = &mut ended => break results,
                    _ = ticker.tick() => report(),
                }
            };
            report();
            shared.record_ended(&lead, results?, control.has_ended());
            // Other processes may still need the items on their links.
            std::future::pending().await
        };
        let stop = async {
            shared.wait_for_phase(IsolatedPhase::Stopping).await;
            control.stop();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            failed = run_nodes => failed,
            () = stop => Ok(()),
            error = serve_links(listeners, &control) => Err(error),
            () = shared.wait_for_phase(IsolatedPhase::Ended) => Ok(()),
        }
    }
}
