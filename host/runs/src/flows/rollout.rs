//! The deployments that a rollout makes. Each stores the deployment that the first of them replaced.

use kailash_core::{Error, Map, Result, Text, Workflow, exec::Timestamp, locks::MutexExt};
use kailash_host_base::files::private_folder;
use kailash_runtime::{FlowChange, FlowRuntime, ItemAges, ItemHold, NodeHealth, NodeStats, task};

use super::{
    FlowStatus, Flows, RemoteNodes, STOP_TIMEOUT,
    prepare::invalid_flow,
    store::{Deployment, DesiredState, RolloutOrigin},
    supervisor::SupervisedFlow,
};
use crate::workflows::Version;

/// What happens to the saved state of a flow, and to the items in its durable links, when a rollout releases it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SavedState {
    /// It stays on disk.
    Keep,
    /// It is deleted.
    Delete,
}

/// The work of a flow since it was deployed or restarted by request. A reload does not reset it.
#[derive(Clone, Debug, Default)]
pub struct FlowCounts {
    /// The items that its busiest node has received. A flow of only a source counts those that it has emitted.
    pub items: u64,
    /// The items on which a node failed, and the failures of the whole flow.
    pub failures: u64,
    /// The input of each node, in workflow order.
    pub nodes: Vec<NodeIntake>,
    /// Whether the flow runs.
    pub is_running: bool,
}

/// The items that a node has received, and those that are queued for it.
#[derive(Clone, Debug, Default)]
pub struct NodeIntake {
    /// The id of the node.
    pub node: Text,
    /// Its health.
    pub health: NodeHealth,
    /// Its last error.
    pub error: Option<Error>,
    /// The number of items that the node has received.
    pub received: u64,
    /// The number of items that wait for it.
    pub queued: u64,
    /// The ages of its items.
    pub ages: ItemAges,
}

impl FlowCounts {
    pub(super) fn of(flow: &SupervisedFlow) -> Self {
        // The flow runs on meanwhile. An item is received, then worked on, and then it fails or reaches the next queue.
        // Reading in that order keeps an item from counting as a success before it has failed.
        let items = count_items(&flow.stats().nodes);
        let mut health = flow.health();
        let stats = flow.stats();

        let is_failed = flow.state().standing == FlowStatus::Failed;
        let failed_items: u64 = stats.nodes.iter().map(|node| node.failed).sum();
        let nodes = stats.nodes.iter().zip(flow.ages()).map(|(node, ages)| NodeIntake {
            node: node.node.clone(),
            health: health.remove(&node.node).unwrap_or_default(),
            error: node.error.clone(),
            received: node.taken,
            queued: node.waiting as u64,
            ages,
        });
        Self {
            items,
            failures: failed_items + u64::from(stats.restarts) + u64::from(is_failed),
            nodes: nodes.collect(),
            is_running: stats.is_running,
        }
    }
}

/// Returns [`FlowCounts::items`]. An item that a source has just emitted is in no queue yet, so it must not count.
fn count_items(nodes: &[NodeStats]) -> u64 {
    match nodes {
        [source] => source.given,
        _ => nodes.iter().map(|node| node.taken).max().unwrap_or(0),
    }
}

impl Flows {
    /// Checks that `workflow` can run in place of the flow that it continues, and returns what it would do to that one.
    #[doc(hidden)]
    pub async fn check_rollout(&self, workflow: &Workflow, parameters: Map) -> Result<FlowChange> {
        let name = workflow.name();
        let registered = Timestamp::from_unix_millis(0);
        let version = Version { number: 0, workflow: workflow.clone(), registered };
        let former = self.former_flow(&version).await?;
        let current = former.as_ref().map(|former| former.deployment.clone());
        if workflow.document().place.is_some() || current.as_ref().is_some_and(Deployment::is_multi_host) {
            let message =
                format!("the flow `{name}` spans several hosts, and a rollout runs a whole flow on each");
            let error =
                Error::invalid("flow.unfit", message).with_hint("update it with `kailash flow deploy`");
            return Err(invalid_flow(&error));
        }
        self.check_capacity(name)?;

        let deployment = successor(current, 0, parameters);
        let change = self.plan_switch(former.as_ref(), &version, &deployment).await?;
        self.compile_modules(&version, &deployment).await?;
        Ok(change)
    }

    /// Returns the parameters with which the flow `name` was deployed; none if there is no such flow.
    #[doc(hidden)]
    pub async fn parameters(&self, name: &Text) -> Result<Map> {
        Ok(self.current_deployment(name).await?.map(|deployment| deployment.parameters).unwrap_or_default())
    }

    /// Switches a flow to `version`, by a reload if its links allow one. Returns the counts at the switch, or `None` if
    /// the flow had that version.
    #[doc(hidden)]
    pub async fn serve_rollout(&self, version: Version, parameters: Map) -> Result<Option<FlowCounts>> {
        let name = version.workflow.name().clone();
        self.change(&name, move |this, name| async move {
            let current = this.current_deployment(&name).await?;
            let mut counts = None;
            if current
                .as_ref()
                .is_none_or(|current| current.version != version.number || current.is_unassigned())
            {
                let former = this.former_flow(&version).await?.map(|former| former.deployment);
                let mut deployment = successor(current, version.number, parameters);
                deployment.isolate = former.and_then(|former| former.isolate);
                counts = Some(this.switch(deployment, version).await?);
                if let Some(failure) = this.find(&name)?.start_failure() {
                    return Err(invalid_flow(&failure));
                }
            }

            let state = this.get(&name)?;
            let has_never_run = state.standing == FlowStatus::Failed && state.nodes.is_empty();
            match state.notes.last().filter(|_| has_never_run) {
                Some(note) => {
                    Err(invalid_flow(&Error::invalid("flow.unfit", format!("the flow {}", note.what))))
                }
                None => Ok(counts),
            }
        })
        .await
    }

    /// Restores the deployment that a rollout replaced, or deletes the flow if there was none. Returns false if the flow
    /// only stops, to keep its state.
    #[doc(hidden)]
    pub async fn release_rollout(&self, name: &str, state: SavedState) -> Result<bool> {
        self.change(name, move |this, name| async move {
            let Some(mut current) = this.current_deployment(&name).await? else { return Ok(true) };
            let Some(origin) = current.rollout.take() else { return Ok(true) };
            // The replaced flow may have outlived its workflow.
            let replaced = origin
                .replaced
                .and_then(|replaced| Some((this.version(&name, Some(replaced.version)).ok()?, *replaced)));
            let stored = name.clone();
            if let Some((version, replaced)) = replaced {
                let former = this.former_flow(&version).await?;
                if state == SavedState::Delete
                    && this.plan_switch(former.as_ref(), &version, &replaced).await.is_err()
                {
                    this.find(&name)?.stop(STOP_TIMEOUT).await;
                    this.blocking(move |store| store.remove_links(&stored)).await?;
                }
                return this.switch(replaced, version).await.map(|_| true);
            }
            this.find(&name)?.stop(STOP_TIMEOUT).await;
            if state == SavedState::Keep && this.blocking(move |store| store.has_ledgers(&stored)).await? {
                current.desired = DesiredState::Stopped;
                current.rollout = Some(RolloutOrigin { replaced: None, is_unassigned: true });
                this.save_deployment(&name, &current).await?;
                this.find(&name)?.set_deployment(current);
                return Ok(false);
            }
            this.delete(&name).await.map(|()| true)
        })
        .await
    }

    /// Lets a flow of another name take over the flow `name` of a rollout, which runs on until then.
    #[doc(hidden)]
    pub async fn offer_for_renaming(&self, name: &str) -> Result<()> {
        self.change(name, move |this, name| async move {
            let Some(mut current) = this.current_deployment(&name).await? else { return Ok(()) };
            let Some(origin) = &mut current.rollout else { return Ok(()) };
            origin.is_unassigned = true;

            this.save_deployment(&name, &current).await?;
            this.find(&name)?.set_deployment(current);
            Ok(())
        })
        .await
    }

    /// Returns the counts of flow `name`.
    #[doc(hidden)]
    pub fn counts(&self, name: &str) -> FlowCounts {
        self.find(name).map(|flow| FlowCounts::of(&flow)).unwrap_or_default()
    }

    /// Sets the [`ItemHold`] of flow `name`.
    #[doc(hidden)]
    pub async fn hold_failed_items(&self, name: &str, holds: bool) -> Result<()> {
        let links = self.0.store.links(name);
        // The next version may be the first with durable links.
        let needs_folder = holds && self.0.flows.locked().contains_key(name);
        self.blocking(move |_| {
            if needs_folder {
                private_folder(&links)?;
            }
            ItemHold::in_folder(&links).set(holds)
        })
        .await
    }

    /// Returns the error of an item that a node of flow `name` holds.
    #[doc(hidden)]
    pub fn held_failure(&self, name: &str) -> Option<Error> {
        let nodes = self.find(name).ok()?.stats().nodes;
        nodes.iter().find_map(|node| Some(ItemHold::cause(node)?.clone().at(format!("node `{}`", node.node))))
    }

    /// Stops the sources of the running flow `name`, and lets it process the items in its links.
    #[doc(hidden)]
    pub async fn drain(&self, name: &str) -> Result<()> {
        self.change(name, move |this, name| async move {
            let Some(deployment) = this.current_deployment(&name).await? else { return Ok(()) };
            let flow = this.find(&name)?;
            let returns_to_own = deployment.rollout.as_ref().is_some_and(|origin| origin.replaced.is_some());
            if flow.launched_if_running().is_none() || returns_to_own {
                return Ok(());
            }

            flow.stop(STOP_TIMEOUT).await;
            let version = this.version(&name, Some(deployment.version))?;
            let (launcher, _) = this.build_launcher(&name, &version, &deployment)?;
            Ok(launcher.drain(None, this.0.workflows.registry()).await?)
        })
        .await
    }

    /// Returns whether the stopped flow `name` has no waiting item, no dead letter, and no state that comes from items.
    #[doc(hidden)]
    pub async fn is_empty(&self, name: &str) -> Result<bool> {
        let letters = self.dead_letters(name)?;
        let runtime = FlowRuntime::new(self.0.services.clone()).in_folder(self.0.store.links(name));
        task::blocking(move || Ok(letters.ids()?.is_empty() && runtime.is_stored_flow_empty()?)).await
    }

    async fn current_deployment(&self, name: &Text) -> Result<Option<Deployment>> {
        let exists = self.0.flows.locked().contains_key(name);
        if exists { self.load_deployment(name).await.map(Some) } else { Ok(None) }
    }
}

/// Returns the deployment with which a rollout replaces `current`. Its nodes stay isolated as they were.
fn successor(current: Option<Deployment>, version: u32, parameters: Map) -> Deployment {
    let isolate = current.as_ref().and_then(|current| current.isolate);
    let replaced = match current {
        Some(Deployment { rollout: Some(origin), .. }) => origin.replaced,
        outside => outside.map(Box::new),
    };
    let origin = RolloutOrigin { replaced, is_unassigned: false };
    let remote = RemoteNodes::default();
    let desired = DesiredState::Running;
    Deployment { version, parameters, remote, isolate, desired, rollout: Some(origin), renaming: None }
}
