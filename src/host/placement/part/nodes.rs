//! Runs the nodes of a part for one epoch.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Map, Result};
use kailash_runtime::{FlowControl, standby::Primary};
use tokio::{sync::watch, time::timeout};

use super::{
    super::{blocking, protocol::PartActivity},
    PartHandle,
    definition::PartDefinition,
    routes::PartRoutes,
};

/// How the nodes of a part have exited without an error.
pub(super) enum NodesExit {
    /// They have stopped on request, and everything that they did is released.
    Stopped,
    /// Their input has ended. They return these results.
    Ended(Map),
}

/// Starts the nodes and waits for them. `stop` receives the time within which they must stop.
pub(super) async fn run_nodes(
    definition: Arc<PartDefinition>,
    primary: Arc<Primary>,
    routes: PartRoutes,
    part: Arc<PartHandle>,
    mut stop: watch::Receiver<Option<Duration>>,
) -> Result<NodesExit> {
    let (deployment, epoch) = (part.id.deployment, routes.epoch);
    let start = move || Ok(definition.part.start(deployment, &primary, Arc::new(routes))?);
    let flow = blocking(start).await?;
    let control = flow.control();
    part.snapshot.send_if_modified(|snapshot| {
        // The epoch may have ended meanwhile.
        let is_current = snapshot.epoch == Some(epoch);
        if is_current {
            (snapshot.control, snapshot.activity) = (Some(control.clone()), PartActivity::Running);
        }
        is_current
    });
    let mut completion = std::pin::pin!(flow.wait());
    let limit = tokio::select! {
        results = &mut completion => return Ok(exit_of(&control, results?)),
        limit = async { stop.wait_for(Option::is_some).await.ok().and_then(|limit| *limit) } => limit.unwrap_or_default(),
    };
    control.stop();
    let stopped = async {
        let results = completion.await?;
        control.deliver().await;
        Ok(exit_of(&control, results))
    };
    timeout(limit, stopped).await.unwrap_or_else(|_| {
        control.cancel();
        let message = format!("the nodes did not stop within {} s, and their work in flight was cancelled", limit.as_secs());
        Err(Error::new(ErrorKind::Unavailable, STOP_TIMEOUT_CODE, message))
    })
}

/// The code of the error for nodes that had to be cancelled.
pub(super) const STOP_TIMEOUT_CODE: &str = "flow.stop_timeout";

fn exit_of(control: &FlowControl, results: Map) -> NodesExit {
    if control.has_ended() { NodesExit::Ended(results) } else { NodesExit::Stopped }
}
