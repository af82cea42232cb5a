//! How a [`FlowRuntime`] finds and opens the ledgers in its folder.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kailash_core::{Error, Result, Workflow, workflow::Params};

use super::{FlowRuntime, Launch};
use crate::{
    flow::{
        links::extent::Extent,
        nodes::purpose::Purpose,
        part::flow_change::FlowChange,
        storage::{
            durable::{FlowCommits, LedgerStore, LinkSignature, RestorePoints},
            layout::FlowLayout,
        },
    },
    plan::{FlowLink, FlowPlan},
};

impl FlowRuntime {
    /// The longest time that [`syncing_every`](Self::syncing_every) allows.
    pub const MAX_SYNC_INTERVAL: Duration = Duration::from_secs(60);

    /// Lets all flows whose [folders](Self::in_folder) are equally deep below `root` share one commit log, so that one sync
    /// stores the checkpoints of all. After a crash, such a folder is complete only together with `root/_commits`.
    #[must_use]
    pub fn sharing_commits(mut self, root: impl Into<PathBuf>) -> Self {
        if let Some(settings) = &mut self.commit_settings {
            settings.root = Some(root.into());
        }
        self
    }

    /// Syncs the disk at most once in `interval`, which is limited to a minute. Side effects and acknowledgements wait for
    /// the next sync, and a crash may repeat all side effects since the last one.
    ///
    /// The flow syncs earlier for a write to a machine, and when it would otherwise fall behind. The interval has no
    /// effect on processes that share a folder, on a part that can move, or [without a commit log](Self::without_commit_log).
    #[must_use]
    pub fn syncing_every(mut self, interval: Duration) -> Self {
        if let Some(settings) = &mut self.commit_settings {
            settings.sync_interval = interval.min(Self::MAX_SYNC_INTERVAL);
        }
        self
    }

    /// Lets each node write and sync its own ledger. That costs a sync for each node and batch, but a release without commit
    /// logs can continue the flow even after a crash.
    #[must_use]
    pub fn without_commit_log(mut self) -> Self {
        self.commit_settings = None;
        self
    }

    /// Removes the [retained](Self::retain_ledgers) ledgers of the flow in `folder`, which has ended. Its dead letters
    /// stay, and can still be sent again. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    pub fn remove_ended(folder: &Path) -> Result<()> {
        LedgerStore::remove_all(folder)
    }

    /// Records that the stopped flow in `folder` has just been restored from a backup. Its consumers on other hosts then
    /// do not get the items again that the backup has. Blocks.
    ///
    /// # Errors
    /// Code `log.locked` while the flow runs; storage errors.
    pub fn mark_restored(folder: &Path) -> Result<()> {
        match LedgerStore::find(folder)? {
            Some(store) => RestorePoints::record(&store),
            None => Ok(()),
        }
    }

    /// Lets the ledgers in `store` write to a commit log, if this start can have one.
    pub(super) fn join_commit_log(&self, store: &mut LedgerStore) -> Option<Arc<FlowCommits>> {
        // Processes that share a folder cannot share a log, and the first start after an upgrade must leave a way back,
        // whatever becomes of it.
        let shares_folder = matches!(self.extent, Extent::Joined(_));
        if shares_folder || store.is_inherited || matches!(self.purpose, Purpose::Serve) {
            return None;
        }

        let commits = store.commit_through(self.commit_settings.as_ref()?)?;
        // The sources are off during a drain, so it must not wait for the sync interval.
        if self.is_draining() {
            commits.begin_stop();
        }
        Some(commits)
    }

    /// Describes the durable links and, for a standalone part, its nodes, because the folder holds only their ledgers.
    /// The text is hashed into a folder name and must not change.
    fn link_signature(&self, plan: &FlowPlan) -> LinkSignature {
        let part = self.extent.standalone_nodes().unwrap_or_default().iter();
        let local_nodes: String = part.map(|node| format!("{node:?} here\n")).collect();
        LinkSignature { text: describe_links(plan) + &local_nodes, is_part: self.is_standalone() }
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
            layout: FlowLayout::first(plan),
            ledger_folder: None,
            commits: None,
            change: FlowChange::default(),
        };
        let Some(folder) = self.ledger_folder(plan)? else {
            return Ok((None, Launch { layout: launch.layout.without_ledgers(), ..launch }));
        };

        let store = if matches!(self.extent, Extent::Joined(_)) {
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
        self.purpose.drain().is_some()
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

/// Describes the durable links of a flow. The text differs whenever the stored ledgers would be misread.
///
/// Its hash names the ledger folder, so the format must not change, including the literal `Way`.
fn describe_links(plan: &FlowPlan) -> String {
    let describe = |link: &FlowLink| {
        let [from, to] = [link.from, link.to].map(|index| &plan.members[index]);
        let replicas = [from, to].into_iter().filter(|node| node.replicas > 1);
        let partitions: String =
            replicas.map(|node| format!(" {} {} {:?}", node.id, node.replicas, node.partition_by)).collect();
        let output = &from.outputs[link.output];
        let input = &to.input_names[link.input];
        let prefix = format!("Way {{ from: {:?}, output: {output:?}, input: {input:?} }}", from.name(0));
        format!("{prefix} {} {:?}{partitions}\n", link.output, to.id)
    };
    plan.durable_links().map(describe).collect()
}
