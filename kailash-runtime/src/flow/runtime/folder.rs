//! How a [`FlowRuntime`] finds and opens the ledgers in its folder.

use std::path::Path;

use kailash_core::{Error, Result, Workflow, workflow::Params};

use super::{FlowRuntime, Launch};
use crate::{
    flow::{
        change::{FlowChange, FlowLayout},
        durable::{LedgerStore, LinkSignature},
        wiring,
    },
    plan::FlowPlan,
};

impl FlowRuntime {
    /// Describes the durable links and, for a standalone part, its nodes, because the folder holds only their ledgers.
    /// The text is hashed into a folder name and must not change.
    fn link_signature(&self, plan: &FlowPlan) -> LinkSignature {
        let part = self.part.iter().filter(|part| part.is_standalone).flat_map(|part| part.nodes.iter());
        let local_nodes: String = part.map(|node| format!("{node:?} here\n")).collect();
        LinkSignature { text: wiring::link_signature(plan) + &local_nodes, is_part: self.is_standalone() }
    }

    /// Opens the ledger store, if the flow has one, and brings it to the layout of `plan`.
    pub(super) fn open_store(
        &self,
        plan: &FlowPlan,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<(Option<LedgerStore>, Launch)> {
        let mut launch = Launch {
            fingerprint: format!("{:032x}", workflow.fingerprint()).into(),
            durable_id: None,
            is_movable: false,
            layout: FlowLayout::first(plan),
            ledger_folder: None,
            change: FlowChange::default(),
        };
        let Some(folder) = self.ledger_folder(plan)? else {
            return Ok((None, Launch { layout: launch.layout.without_ledgers(), ..launch }));
        };

        let store = if self.part.is_some() && !self.is_standalone() {
            let store = LedgerStore::join(folder)?;
            launch.layout = FlowLayout::read(store.folder())?.unwrap_or(launch.layout);
            launch.layout.check_matches(plan)?;
            store
        } else {
            let mut store = LedgerStore::open(folder, &self.link_signature(plan))?;
            (launch.layout, launch.change) = self.migrate(&mut store, plan, (workflow, params))?;
            store
        };
        launch.durable_id = Some(store.id());
        launch.ledger_folder = Some(store.folder().to_owned());
        Ok((Some(store), launch))
    }

    /// Returns whether the flow starts only to drain the links that it has stored.
    pub(in crate::flow) fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    /// Returns the stored flow that `plan` would continue, without locking it.
    ///
    /// # Errors
    /// As [`LedgerStore::check`].
    pub(in crate::flow) fn find_store(&self, plan: &FlowPlan) -> Result<Option<LedgerStore>> {
        let Some(folder) = &self.folder else { return Ok(None) };
        let Some(store) = LedgerStore::find(folder)? else { return Ok(None) };
        store.check(&self.link_signature(plan))?;
        Ok(Some(store))
    }

    /// Returns the ledger folder, if the flow has durable links or continues one that had some.
    pub(super) fn ledger_folder(&self, plan: &FlowPlan) -> Result<Option<&Path>> {
        if self.find_store(plan)?.is_some() {
            return Ok(self.folder());
        }
        let Some(link) = plan.durable_links().next() else { return Ok(None) };
        let Some(folder) = &self.folder else {
            let node = &plan.members[link.to].id;
            let error = Error::invalid("flow.folder", "a durable link needs a folder for its ledger");
            return Err(error.at(format!("the link to node `{node}`")).with_hint("`FlowRuntime::in_folder`"));
        };
        Ok(Some(folder))
    }
}
