//! [`ItemHold`]: keeps failed items in their durable links, for a version of the flow that may succeed on them.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use kailash_core::{Error, Result};

use super::{
    node_task::deferred,
    scope::{FlowPhase, FlowScope},
    stats::{NodeCounters, NodeStats},
};

/// The code of a node's error while the node holds an item.
const HELD_CODE: &str = "flow.held";

/// How often such a node checks whether the hold has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A switch of a flow. While it is on, a node whose inputs are all durable waits at a failed item instead of dropping it.
/// If the flow stops meanwhile, its next start delivers the item again.
///
/// The switch is a file beside the ledgers, so it outlasts a crash and reaches the processes of isolated nodes.
#[derive(Clone, Debug)]
pub struct ItemHold(PathBuf);

impl ItemHold {
    /// Returns the switch of the flow that stores its links [in `folder`](crate::FlowRuntime::in_folder).
    #[must_use]
    pub fn in_folder(folder: &Path) -> Self {
        Self(folder.join("hold"))
    }

    /// Turns the switch on or off. Does nothing until the flow has created its folder. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    pub fn set(&self, is_on: bool) -> Result<()> {
        let changed = if is_on { fs::write(&self.0, "") } else { fs::remove_file(&self.0) };
        match changed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(&self.0, error)),
            _ => Ok(()),
        }
    }

    /// Returns why `node` holds an item, if it does.
    #[must_use]
    pub fn cause(node: &NodeStats) -> Option<&Error> {
        node.error.as_ref().filter(|error| error.code() == HELD_CODE)
    }
}

impl FlowScope {
    /// Waits until the node with `counters` may drop an item that has failed with `error`.
    ///
    /// # Errors
    /// Code `flow.left` if the flow stops meanwhile.
    pub(super) async fn wait_to_drop(&self, counters: &NodeCounters, error: &Error) -> Result<()> {
        while self.hold.as_ref().is_some_and(|hold| hold.0.exists()) {
            let message = format!("a failed item stays in its durable link: {}", error.message());
            counters.record_failed(0, &Error::node(HELD_CODE, message));
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                () = self.wait_for_phase(FlowPhase::Stopping) => return Err(deferred()),
            }
        }
        Ok(())
    }
}
