//! Switches a flow to another version: by a reload if only settings change, and otherwise by a restart.
//!
//! ```text
//! plan ──> stop the old version ──> plan again ──> store the deployment ──> start the new version
//!   └─ refused: nothing happens        └─ refused: the old one starts again    └─ failed: the old one returns
//! ```
//! The stored deployment decides which version runs after a crash. Its start then brings the ledgers to that version.

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, Result, Retry, Text, locks::MutexExt};
use kailash_runtime::{FlowChange, task};

use super::{
    FlowCounts, FlowStatus, Flows, STOP_TIMEOUT, find_continued,
    launcher::LaunchedFlow,
    prepare::{definition_of, invalid_flow, params_of},
    store::{Deployment, DesiredState},
    supervisor::SupervisedFlow,
};
use crate::workflows::Version;

/// The flow that a version continues.
pub(super) struct FormerFlow {
    pub(super) name: Text,
    flow: Arc<SupervisedFlow>,
    pub(super) deployment: Deployment,
}

impl Flows {
    /// Returns the flow that a document continues: that of its `name`, or else of its `former_name`.
    fn continued(&self, name: &Text, former_name: Option<&str>) -> Option<(Text, Arc<SupervisedFlow>)> {
        let flows = self.0.flows.locked();
        let found = find_continued(&flows, name, former_name, |_, flow| flow.may_return_to(name));
        found.map(|(name, flow)| (name.clone(), Arc::clone(flow)))
    }

    /// Returns the name of the flow that a document with these names would continue.
    #[doc(hidden)]
    #[must_use]
    pub fn continued_name(&self, name: &Text, former_name: Option<&str>) -> Option<Text> {
        self.continued(name, former_name).map(|(name, _)| name)
    }

    /// Returns the flow that `version` continues.
    pub(super) async fn former_flow(&self, version: &Version) -> Result<Option<FormerFlow>> {
        let workflow = &version.workflow;
        let Some((name, flow)) = self.continued(workflow.name(), workflow.document().former_name()) else {
            return Ok(None);
        };
        let deployment = self.load_deployment(&name).await?;
        Ok(Some(FormerFlow { name, flow, deployment }))
    }

    /// Validates `version`, and returns what it would do to the `former` flow.
    ///
    /// # Errors
    /// Code `flow.unfit`, also if the state of a node does not fit.
    pub(super) async fn plan_switch(
        &self,
        former: Option<&FormerFlow>,
        version: &Version,
        deployment: &Deployment,
    ) -> Result<FlowChange> {
        if let Some(former) = former {
            // Reading the folder locks it, which would fail a flow that is starting together with its host.
            former.flow.wait_for_launch().await;
            if former.flow.launched().is_none() {
                self.adopt(former).await;
            }
        }

        let folder_name = former.map_or(version.workflow.name(), |former| &former.name);
        let (launcher, _) = self.build_launcher(folder_name, version, deployment)?;
        let running = former.and_then(|former| former.flow.launched_if_running());
        let launcher = launcher.succeeding(running.as_ref());
        let workflow = version.workflow.clone();
        let params = params_of(version, deployment)?;

        let plan = move || match running {
            Some(flow) => {
                // `plan_change` checks that the stored ledgers fit the new links, but `plan_change_of` does not.
                launcher.check(&workflow, &params)?;
                let nodes: Vec<_> = flow.stats().into_iter().zip(flow.health()).collect();
                launcher.runtime().plan_change_of(&nodes, &workflow, &params)
            }
            None => launcher.runtime().plan_change(&workflow, &params),
        };
        let mut change =
            task::blocking(move || plan().map_err(|issues| invalid_flow(&issues.into()))).await?;

        if folder_name != version.workflow.name() {
            change.former_name = Some(folder_name.clone());
        }
        Ok(change)
    }

    /// Lets the folder of a flow that has not run since an upgrade describe itself, so that it can be changed.
    async fn adopt(&self, former: &FormerFlow) {
        let adopted = async {
            let version = self.version(&former.name, Some(former.deployment.version))?;
            let (launcher, _) = self.build_launcher(&former.name, &version, &former.deployment)?;
            let params = params_of(&version, &former.deployment)?;
            task::blocking(move || Ok(launcher.runtime().adopt(&version.workflow, &params)?)).await
        };
        // A version with the same links needs no description, and any other is refused with its own message.
        drop(adopted.await);
    }

    /// Runs `version` with `deployment` in place of the flow that it continues. Returns the counts from which it continues.
    ///
    /// # Errors
    /// As [`Flows::plan_switch`]; code `flow.unfit` if the version fails to start. The former flow then runs as before.
    pub(super) async fn switch(&self, mut deployment: Deployment, version: Version) -> Result<FlowCounts> {
        let name = version.workflow.name().clone();
        let former = self.former_flow(&version).await?;
        let change = self.plan_switch(former.as_ref(), &version, &deployment).await?;
        let Some(former) = former else {
            self.save_deployment(&name, &deployment).await?;
            self.supervise(&name, &deployment, &version, None)?.wait_for_start().await;
            return Ok(FlowCounts::default());
        };
        check_may_take_over(&former, &name, &deployment)?;
        deployment.renaming.clone_from(&former.deployment.renaming);

        let failure = if self.reload(&former, &deployment, &version).await? {
            former.flow.wait_for_start().await;
            match former.flow.start_failure() {
                None => return Ok(FlowCounts::of(&former.flow)),
                Some(failure) => failure,
            }
        } else {
            let predecessor = former.flow.launched_if_running();
            former.flow.stop_for(&change, STOP_TIMEOUT).await;
            match self.start_successor(&former, deployment, &version, predecessor.as_ref()).await {
                Ok(()) => return Ok(FlowCounts::default()),
                Err(failure) => failure,
            }
        };

        self.restore(&former, &name).await?;
        let message = format!("the new version cannot start, so the previous one stays: {failure}");
        let error = Error::new(ErrorKind::Conflict, "flow.unfit", message).with_retry(Retry::Never);
        Err(failure.hint().into_iter().fold(error, Error::with_hint))
    }

    /// Reloads the changed nodes of a running flow. Returns false if that needs a restart.
    async fn reload(&self, former: &FormerFlow, deployment: &Deployment, version: &Version) -> Result<bool> {
        let name = version.workflow.name();
        // Only a restart delivers a held item again.
        let may_reload = former.name == *name
            && deployment.desired == DesiredState::Running
            && former.flow.launched_if_running().is_some()
            && self.held_failure(name).is_none();
        if !may_reload {
            return Ok(false);
        }

        let (launcher, _) = self.build_launcher(name, version, deployment)?;
        let is_reloaded = former.flow.reload(&launcher, definition_of(version, deployment.clone())?).await;
        // The flow may have ended meanwhile, and has then stored this deployment itself.
        if is_reloaded && former.flow.state().standing != FlowStatus::Ended {
            self.save_deployment(name, deployment).await?;
        }
        Ok(is_reloaded)
    }

    /// Starts `version` after the `former` flow has stopped, and waits until its nodes are ready.
    async fn start_successor(
        &self,
        former: &FormerFlow,
        deployment: Deployment,
        version: &Version,
        predecessor: Option<&LaunchedFlow>,
    ) -> Result<()> {
        // A node whose state was empty at the plan may have taken an item since.
        if let Some(flow) = predecessor {
            let (launcher, _) = self.build_launcher(&former.name, version, &deployment)?;
            let nodes: Vec<_> = flow.stats().into_iter().zip(flow.health()).collect();
            let workflow = version.workflow.clone();
            let params = params_of(version, &deployment)?;
            task::blocking(move || Ok(launcher.runtime().plan_change_of(&nodes, &workflow, &params)?))
                .await?;
        }

        let flow = self.install(&former.name, deployment, version, predecessor).await?;
        flow.wait_for_start().await;
        flow.start_failure().map_or(Ok(()), Err)
    }

    /// Stores `deployment` over the stopped flow `former_name`, and puts it under supervision.
    async fn install(
        &self,
        former_name: &Text,
        mut deployment: Deployment,
        version: &Version,
        predecessor: Option<&LaunchedFlow>,
    ) -> Result<Arc<SupervisedFlow>> {
        let name = version.workflow.name();
        let names = (former_name.clone(), name.clone());
        let deployment = self
            .blocking(move |store| store.save_over(&names.0, &names.1, &mut deployment).map(|()| deployment))
            .await?;

        let former = self.find(former_name);
        let flow = self.supervise(name, &deployment, version, predecessor)?;
        if let Ok(former) = former {
            flow.continue_log_of(&former);
        }
        if former_name != name {
            self.0.flows.locked().remove(former_name);
        }
        Ok(flow)
    }

    /// Returns to the `former` flow after its successor `name` has failed to start, or was refused.
    async fn restore(&self, former: &FormerFlow, name: &Text) -> Result<()> {
        // The successor has its name only if it was stored.
        let successor = self.0.flows.locked().get(name).cloned();
        let stored_name = if successor.is_some() { name } else { &former.name };
        if let Some(flow) = successor {
            flow.stop(STOP_TIMEOUT).await;
        }

        // The former version may be the one that no longer builds. The failure of its successor then stays visible.
        let Ok(version) = self.version(&former.name, Some(former.deployment.version)) else { return Ok(()) };
        let predecessor =
            former.flow.launched().filter(|_| former.deployment.desired == DesiredState::Running);
        let flow =
            self.install(stored_name, former.deployment.clone(), &version, predecessor.as_ref()).await?;
        flow.wait_for_start().await;
        Ok(())
    }
}

/// Refuses to continue a flow of another name that spans several hosts, or that a rollout still assigns to this host.
fn check_may_take_over(former: &FormerFlow, name: &Text, deployment: &Deployment) -> Result<()> {
    let FormerFlow { name: former_name, deployment: stored, .. } = former;
    let problem = if former_name == name {
        return Ok(());
    } else if stored.is_multi_host() || deployment.is_multi_host() {
        "spans several hosts"
    } else if stored.rollout.is_some() && !stored.is_unassigned() {
        "belongs to a rollout"
    } else {
        return Ok(());
    };

    let message = format!("`{name}` cannot continue the flow `{former_name}`, which {problem}");
    let error = Error::new(ErrorKind::Conflict, "flow.unfit", message).with_retry(Retry::Never);
    Err(error.with_hint("keep the name, or remove `former_name`"))
}
