//! An async unit in flight, either polled by the driver or spawned as a task.

use std::{
    future::Future,
    pin::Pin,
    task::{Context as Task, Poll},
};

use kailash_core::{
    Error, ErrorKind, Result,
    node::{Outcome, UnitKey},
};
use tokio::task::JoinHandle;

use super::body_guard::BodyFuture;

/// A pending future that the driver polls or that runs as a task. Dropping it cancels the future.
pub(crate) enum InFlight {
    Local(BodyFuture),
    Task { unit: UnitKey, handle: JoinHandle<(UnitKey, Result<Outcome>)> },
}

impl InFlight {
    pub(super) fn unit(&self) -> UnitKey {
        match self {
            Self::Local(future) => future.unit,
            Self::Task { unit, .. } => *unit,
        }
    }
}

impl Future for InFlight {
    type Output = (UnitKey, Result<Outcome>);

    fn poll(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Local(future) => Pin::new(future).poll(task),
            Self::Task { unit, handle } => Pin::new(handle).poll(task).map(|joined| {
                joined.unwrap_or_else(|error| {
                    (
                        *unit,
                        Err(Error::new(
                            ErrorKind::Internal,
                            "node.task",
                            format!("the node's task failed: {error}"),
                        )),
                    )
                })
            }),
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if let Self::Task { handle, .. } = self {
            handle.abort();
        }
    }
}
