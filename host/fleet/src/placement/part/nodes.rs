//! Runs the nodes of a part for one epoch.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Map, Result};
use kailash_runtime::{FlowControl, standby::Primary, task};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{super::protocol::PartActivity, PartHandle, definition::PartDefinition, routes::PartRoutes};

/// How the nodes of a part have exited without an error.
pub(super) enum NodesExit {
    /// They have stopped on request, and everything that they did is released.
    Stopped,
    /// Their input has ended. They return these results.
    Ended(Map),
}

/// A request to stop the nodes of a part.
#[derive(Clone, Copy)]
pub(super) struct StopRequest {
    /// The time after which they are cancelled.
    pub(super) limit: Duration,
    /// Whether items that their consumers have not taken are then given up, too.
    pub(super) forces: bool,
}

/// Starts the nodes, and waits until they have exited and their reliable links are empty.
pub(super) async fn run_nodes(
    definition: Arc<PartDefinition>,
    primary: Arc<Primary>,
    routes: PartRoutes,
    part: Arc<PartHandle>,
    mut stop: watch::Receiver<Option<StopRequest>>,
) -> Result<NodesExit> {
    let deployment = part.id.deployment;
    let epoch = routes.epoch;
    let start = move || Ok(definition.part.start(deployment, &primary, Arc::new(routes))?);
    let flow = task::blocking(start).await?;
    let control = flow.control();
    part.snapshot.send_if_modified(|snapshot| {
        // The epoch may have ended meanwhile.
        let is_current = snapshot.epoch == Some(epoch);
        if is_current {
            snapshot.control = Some(control.clone());
            snapshot.activity = PartActivity::Running;
        }
        is_current
    });
    let mut completion = std::pin::pin!(flow.wait());
    let results = tokio::select! {
        results = &mut completion => results?,
        limit = requested(&mut stop, false) => {
            control.stop();
            timeout(limit, completion).await.unwrap_or_else(|_| Err(cancel(&control, limit)))?
        }
    };
    // The items in reliable links exist only here, so they hold up everything but a forced move.
    let forced = async {
        let limit = requested(&mut stop, true).await;
        sleep(limit).await;
        limit
    };
    tokio::select! {
        () = control.deliver() => Ok(if control.has_ended() { NodesExit::Ended(results) } else { NodesExit::Stopped }),
        limit = forced => Err(cancel(&control, limit)),
    }
}

/// Waits for a request to stop, or for one that `forces` it, and returns its limit.
async fn requested(stop: &mut watch::Receiver<Option<StopRequest>>, forces: bool) -> Duration {
    let request = stop.wait_for(|request| request.is_some_and(|request| request.forces || !forces)).await;
    request.ok().and_then(|request| *request).map_or(Duration::ZERO, |request| request.limit)
}

fn cancel(control: &FlowControl, limit: Duration) -> Error {
    control.cancel();
    let message = format!(
        "the nodes did not stop within {} s, and their work in flight was cancelled",
        limit.as_secs()
    );
    Error::new(ErrorKind::Unavailable, STOP_TIMEOUT_CODE, message)
}

/// The code of the error for nodes that had to be cancelled.
pub(super) const STOP_TIMEOUT_CODE: &str = "flow.stop_timeout";
