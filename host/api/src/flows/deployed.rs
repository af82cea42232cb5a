//! [`DeployedFlow`]: the operations on a flow, whether this host runs it or the cluster places it.

use kailash_core::{Error, Result, format::document_of, workflow::Document};
use kailash_host::lifecycle::Host;
use kailash_runtime::{DeadLetters, FlowControl};

use super::FlowReport;
use crate::problem::Problem;

/// The flow that a name means on a host. If there is none, each operation reports that.
pub(crate) struct DeployedFlow<'h> {
    host: &'h Host,
    name: &'h str,
    owner: Owner,
}

/// Who keeps a flow running.
enum Owner {
    Host,
    Cluster,
}

impl<'h> DeployedFlow<'h> {
    /// Another member may have placed a flow under the name of one of this host. The name then means the local flow,
    /// which no other host could reach.
    pub(crate) fn named(host: &'h Host, name: &'h str) -> Self {
        let is_placed = host.placement.has_flow(name) && host.flows.get(name).is_err();
        Self { host, name, owner: if is_placed { Owner::Cluster } else { Owner::Host } }
    }

    pub(super) async fn status(self) -> Result<FlowReport> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => Ok(FlowReport::local(host, host.flows.get(name)?).await),
            Owner::Cluster => Ok(host.placement.flow(name).await?.into()),
        }
    }

    /// Changes the flow to the newest version of its workflow.
    pub(super) async fn update(self) -> Result<FlowReport> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => Ok(FlowReport::local(host, host.flows.update(name).await?).await),
            Owner::Cluster => Ok(host.placement.update(&host.workflows.newest(name)?.workflow).await?.into()),
        }
    }

    pub(super) async fn stop(self) -> Result<FlowReport> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => Ok(FlowReport::local(host, host.flows.stop(name).await?).await),
            Owner::Cluster => Ok(host.placement.stop(name).await?.into()),
        }
    }

    pub(super) async fn restart(self) -> Result<FlowReport> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => Ok(FlowReport::local(host, host.flows.restart(name).await?).await),
            Owner::Cluster => Ok(host.placement.restart(name).await?.into()),
        }
    }

    pub(super) async fn remove(self) -> Result<()> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => host.flows.remove(name).await,
            Owner::Cluster => host.placement.remove(name).await,
        }
    }

    pub(super) fn dead_letters(self) -> Result<DeadLetters> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => host.flows.dead_letters(name),
            Owner::Cluster => host.placement.dead_letters(name),
        }
    }

    /// Returns the control of each part that runs on this host.
    pub(super) fn controls(self) -> Result<Vec<FlowControl>> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => Ok(vec![host.flows.control(name)?]),
            Owner::Cluster => host.placement.controls(name),
        }
    }

    /// Returns the control of the part that has `node`.
    pub(super) fn control_of(self, node: &str) -> Result<FlowControl> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => host.flows.control(name),
            Owner::Cluster => host.placement.control_of(name, node),
        }
    }

    /// Returns the control of the part in which `outputs` can be recorded.
    pub(super) fn control_for_recording(self, outputs: &[String]) -> Result<FlowControl> {
        match (&self.owner, outputs.first()) {
            (_, Some(first)) => self.control_of(first.split('.').next().unwrap_or_default()),
            (Owner::Host, None) => self.host.flows.control(self.name),
            (Owner::Cluster, None) => {
                let error =
                    Error::invalid("recording.placed", "a placed flow is recorded one part at a time");
                Err(error.with_hint("choose links that start on this host, with `--from`"))
            }
        }
    }

    /// Returns the document of the version that is deployed.
    pub(crate) fn document(self) -> Result<Document, Problem> {
        let Self { host, name, owner } = self;
        if let Owner::Cluster = owner
            && let Some(flow) = host.placement.definition(name)
        {
            return Ok(document_of(&flow.document)?);
        }

        let version = host.workflows.version(name, host.flows.get(name)?.version)?;
        Ok(version.workflow.document().clone())
    }

    /// Returns whether the deployed version declares its outputs. One that cannot be found counts as if it did.
    pub(super) fn declares_outputs(self) -> Result<bool> {
        let Self { host, name, owner } = self;
        match owner {
            Owner::Host => {
                let version = host.workflows.version(name, host.flows.get(name)?.version).ok();
                Ok(version.is_none_or(|version| version.workflow.outputs().is_some()))
            }
            Owner::Cluster => {
                Ok(host.placement.definition(name).is_none_or(|flow| flow.document.get("outputs").is_some()))
            }
        }
    }
}
