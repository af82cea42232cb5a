//! The requests that change a flow: deploy, stop, restart and remove. They run one at a time.

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, Text, Value, Workflow, exec::Timestamp, locks::MutexExt,
};
use kailash_runtime::{FlowChange, FlowRuntime, task};

use super::{
    FlowState, Flows, NodePlacement, STOP_TIMEOUT,
    store::{Deployment, DesiredState},
};
use crate::workflows::{Version, check_name};

/// The maximum number of flows on a host.
const MAX_FLOWS: usize = 1000;

impl Flows {
    /// Deploys the newest version of workflow `name` as a flow, or version `number`.
    ///
    /// A running flow is reloaded in place if only settings change, and is restarted otherwise. Its nodes keep their
    /// state and its links their items; see [`Flows::plan`]. If the new version fails to start, the previous one runs
    /// again. An ended part of a multi-host flow stays ended until it is [removed](Self::remove).
    ///
    /// # Errors
    /// Kind `Missing` for an unknown workflow; code `flow.unfit` if it cannot run as a flow or with the saved state; kind `Limit` for too many
    /// flows; code `workflow.rolled_out` if a rollout owns the name; kind `Unavailable` while the host stops; a storage
    /// failure.
    pub async fn deploy(
        &self,
        name: &str,
        number: Option<u32>,
        parameters: Map,
        placement: NodePlacement,
    ) -> Result<FlowState> {
        parameters
            .values()
            .try_for_each(Value::check_no_json_tags)
            .map_err(|error| error.at("parameters"))?;
        self.change(name, move |this, name| async move {
            this.0.workflows.check_owner(&name, None)?;
            let version = this.version(&name, number)?;
            if version.workflow.document().place.is_some() {
                let error = Error::new(
                    ErrorKind::Conflict,
                    "flow.unfit",
                    "the document has `place`, so a cluster must place its nodes",
                );
                return Err(error
                    .with_retry(Retry::Never)
                    .with_hint("deploy it without `--engines` or `--isolate`, or with `Host::placement`"));
            }
            this.check_capacity(&name)?;
            let nodes: Vec<_> = version.workflow.nodes().iter().map(|node| &node.id).collect();
            let NodePlacement { elsewhere, isolate } = placement;
            elsewhere.check(&nodes)?;
            let remote = elsewhere;
            let desired = DesiredState::Running;
            let mut deployment = Deployment {
                version: version.number,
                parameters,
                remote,
                isolate,
                desired,
                rollout: None,
                renaming: None,
            };
            if let Ok(previous) = this.load_deployment(&name).await
                && previous.desired == DesiredState::Ended
                && previous.is_multi_host()
                && deployment.is_equivalent(&previous)
            {
                // The other parts have not ended, and would receive all items again.
                deployment.desired = DesiredState::Ended;
            }
            this.switch(deployment, version).await?;
            this.get(&name)
        })
        .await
    }

    /// Returns what deploying `workflow` would do to each node of the flow that it continues. Changes nothing.
    ///
    /// Without `parameters`, those of that flow apply, as for an update.
    ///
    /// # Errors
    /// Code `workflow.name` for an invalid name; `flow.unfit` if it cannot run as a flow, or if the saved state of a node does not fit.
    pub async fn plan(&self, workflow: &Workflow, parameters: Option<Map>) -> Result<FlowChange> {
        // The name selects a folder, and no registration has checked it.
        check_name(workflow.name())?;

        let version =
            Version { number: 0, workflow: workflow.clone(), registered: Timestamp::from_unix_millis(0) };
        let former = self.former_flow(&version).await?;
        let mut deployment = match &former {
            Some(former) => former.deployment.clone(),
            None => Deployment::default(),
        };
        deployment.desired = DesiredState::Running;
        if let Some(parameters) = parameters {
            deployment.parameters = parameters;
        }
        self.plan_switch(former.as_ref(), &version, &deployment).await
    }

    /// Deploys the newest version of the flow `name`, with the parameters and the isolation that it has.
    ///
    /// # Errors
    /// As [`Flows::deploy`]; code `flow.hosts` for a flow that was spread over several hosts by hand.
    #[doc(hidden)]
    pub async fn update(&self, name: &str) -> Result<FlowState> {
        self.find(name)?;
        let current = self.load_deployment(&name.into()).await?;
        if current.is_multi_host() {
            let error =
                Error::new(ErrorKind::Conflict, "flow.hosts", "the flow also has nodes on other hosts");
            return Err(error
                .with_retry(Retry::Never)
                .with_hint("update all of them with `kailash flow deploy`"));
        }
        let placement = NodePlacement { elsewhere: current.remote, isolate: current.isolate };
        self.deploy(name, None, current.parameters, placement).await
    }

    pub(super) fn check_capacity(&self, name: &str) -> Result<()> {
        let flows = self.0.flows.locked();
        if flows.len() >= MAX_FLOWS && !flows.contains_key(name) {
            let message = format!("there are {MAX_FLOWS} flows already");
            return Err(Error::new(ErrorKind::Limit, "flow.limit", message)
                .with_retry(Retry::Never)
                .with_fixed_limit("remove a flow that is no longer needed"));
        }
        Ok(())
    }

    /// Stops a flow until it is restarted or deployed again.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`; kind `Unavailable` while the host stops; a storage failure.
    pub async fn stop(&self, name: &str) -> Result<FlowState> {
        self.change(name, move |this, name| async move {
            let flow = this.find(&name)?;
            let deployment = this.load_deployment(&name).await?;
            if deployment.desired == DesiredState::Ended && deployment.is_multi_host() {
                // Other hosts may still need its output.
                return Ok(flow.state());
            }
            let deployment = Deployment { desired: DesiredState::Stopped, ..deployment };
            this.save_deployment(&name, &deployment).await?;
            flow.stop(STOP_TIMEOUT).await;
            Ok(flow.state())
        })
        .await
    }

    /// Stops a flow if it runs, and starts it.
    ///
    /// # Errors
    /// As [`Flows::deploy`]; kind `Missing`, code `flow.unknown`.
    pub async fn restart(&self, name: &str) -> Result<FlowState> {
        self.change(name, move |this, name| async move {
            this.find(&name)?;
            let deployment = this.load_deployment(&name).await?;
            if deployment.desired == DesiredState::Ended && deployment.is_multi_host() {
                let message =
                    "this host's part of the flow has ended, and the other parts would not restart with it";
                let error = Error::new(ErrorKind::Conflict, "flow.ended", message).with_retry(Retry::Never);
                return Err(error.with_hint("`kailash flow deploy` restarts it on all its engines"));
            }
            let deployment = Deployment { desired: DesiredState::Running, ..deployment };
            let version = this.version(&name, Some(deployment.version))?;
            this.replace(name, deployment, version).await
        })
        .await
    }

    /// Stops a flow and deletes it, with all items in its durable links and its dead letters.
    ///
    /// # Errors
    /// As [`Flows::stop`]; code `workflow.rolled_out` for a flow that a rollout assigns to this host.
    pub async fn remove(&self, name: &str) -> Result<()> {
        self.change(name, move |this, name| async move {
            let is_unassigned = this.load_deployment(&name).await.is_ok_and(|stored| stored.is_unassigned());
            if !is_unassigned && this.0.workflows.owner(&name).is_some_and(|kind| kind == "flow") {
                this.0.workflows.check_owner(&name, None)?;
            }
            this.find(&name)?.stop(STOP_TIMEOUT).await;
            this.delete(&name).await?;
            if is_unassigned { this.0.workflows.release_rollout(&name, "flow").await } else { Ok(()) }
        })
        .await
    }

    /// Deletes a flow that has stopped, and what the peers of its sources keep for it.
    pub(super) async fn delete(&self, name: &Text) -> Result<()> {
        let runtime = FlowRuntime::new(self.flow_services()).in_folder(self.0.store.links(name));
        runtime.release_sources(self.0.workflows.registry()).await;

        self.0.flows.locked().remove(name);
        let name = name.clone();
        self.blocking(move |store| store.remove(&name)).await
    }

    /// Starts a flow again. If the validation fails, the running flow is unaffected.
    async fn replace(&self, name: Text, deployment: Deployment, version: Version) -> Result<FlowState> {
        self.validate(&name, &version, &deployment)?;
        self.save_deployment(&name, &deployment).await?;
        let previous = self.0.flows.locked().get(&name).cloned();
        if let Some(flow) = previous {
            flow.stop(STOP_TIMEOUT).await;
            // The previous flow may have stored its end in the meantime.
            self.save_deployment(&name, &deployment).await?;
        }
        let flow = self.supervise(&name, &deployment, &version, None)?;
        flow.wait_for_start().await;
        Ok(flow.state())
    }

    /// Runs a change to completion, even if the caller is cancelled.
    pub(super) async fn change<T, Fut>(
        &self,
        name: &str,
        change: impl FnOnce(Self, Text) -> Fut + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        Fut: Future<Output = Result<T>> + Send,
    {
        let this = self.clone();
        let name = Text::from(name);
        let changed = task::spawn(async move {
            let is_shut_down = this.0.is_shut_down.lock().await;
            if *is_shut_down {
                return Err(Error::new(ErrorKind::Unavailable, "host.stopping", "the host is stopping"));
            }
            change(this.clone(), name).await
        });
        changed.await.unwrap_or_else(|error| Err(Error::internal(format!("cannot change a flow: {error}"))))
    }
}
