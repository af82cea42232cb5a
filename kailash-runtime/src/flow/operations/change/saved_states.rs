//! Reads the saved states of nodes that do not run, for a service that needs them even if the nodes never start again.

use std::path::Path;

use kailash_core::{Result, RunId, folders::readable_paths, from_value, log::Folder, node::StageState};

use super::census::StoredCensus;
use crate::flow::{
    operations::{runtime::FlowRuntime, standby::PartCopy},
    storage::{
        durable::{ClosedLedger, open_log},
        shape::{SHAPE_KEY, StateShape},
    },
};

impl FlowRuntime {
    /// Returns the saved states of the nodes of a type in the stopped flow in this runtime's folder, also of those that
    /// were removed. Not a stable interface. Blocks.
    ///
    /// # Errors
    /// Code `log.locked` while the flow runs; storage errors.
    #[doc(hidden)]
    pub fn saved_states(&self, type_name: &str) -> Result<Vec<StageState>> {
        let Some((store, layout)) = self.stored_flow()? else { return Ok(Vec::new()) };
        let census = StoredCensus::new(&store);

        let mut states = Vec::new();
        for node in layout.nodes.iter().chain(&layout.removed) {
            if node.shape.type_name == type_name {
                for saved in census.states_of(node)? {
                    states.push(saved.entries.into_iter().collect());
                }
            }
        }
        Ok(states)
    }
}

impl PartCopy {
    /// Like [`FlowRuntime::saved_states`], for the copy in `folder`, which must not be open.
    ///
    /// # Errors
    /// Code `log.locked` while it is open; storage errors.
    #[doc(hidden)]
    pub fn saved_states(folder: &Path, type_name: &str) -> Result<Vec<StageState>> {
        let mut states = Vec::new();
        for ledger in readable_paths(folder).filter(|path| path.is_dir()) {
            // The id of the flow matters only for offsets.
            let saved =
                ClosedLedger::new(open_log(Folder::open(ledger)?)?, RunId::generate())?.read_state()?;

            // A copy has no layout, but each ledger has the shape of its state.
            let shape = saved.entries.get(SHAPE_KEY).map(from_value::<StateShape>).transpose()?;
            if shape.is_some_and(|shape| shape.type_name == type_name) {
                states.push(saved.entries.into_iter().collect());
            }
        }
        Ok(states)
    }
}
