//! Builds the workflow in the payload of a version, and registers it when the version serves.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard},
};

use kailash_core::{
    Error, Result, Text, Value, Workflow, format::document_of, locks::MutexExt, validate::Issues,
};
#[cfg(feature = "serve")]
use kailash_core::{ErrorKind, Retry};
#[cfg(feature = "serve")]
use kailash_host_devices::device::{Device, mark_for_results};
use kailash_host_fleet::rollouts::{DocumentKind, SubjectVersion};
use kailash_host_runs::workflows::{Version, Workflows, check_name, mark_rollout};
use kailash_nodes::pipeline::{self, Includes};
use kailash_runtime::task;

/// Where the documents of a host are.
#[derive(Clone)]
pub struct DocumentHost {
    /// The registered workflows.
    pub workflows: Workflows,
    /// A device has pipelines besides.
    #[cfg(feature = "serve")]
    pub device: Option<Device>,
}

/// The staged and the registered versions of one kind on this host.
pub struct DocumentVersions {
    kind: DocumentKind,
    pub(crate) workflows: Workflows,
    #[cfg(feature = "serve")]
    device: Option<Device>,
    /// By name: the version, its hash and its workflow. Serving that very workflow reuses its cached plan.
    staged: Mutex<HashMap<Text, (Text, Text, Workflow)>>,
}

impl DocumentVersions {
    /// Creates the subject for documents of `kind`.
    pub fn new(kind: DocumentKind, host: DocumentHost) -> Self {
        Self {
            kind,
            workflows: host.workflows,
            #[cfg(feature = "serve")]
            device: host.device,
            staged: Mutex::default(),
        }
    }

    /// Builds and checks the workflow of `version`, and keeps it for [`Self::serve`].
    pub(crate) async fn stage(&self, name: &str, version: &SubjectVersion) -> Result<Workflow> {
        self.check_name(name, set_of(version))?;
        let workflow = self.staged_or_built(name, version).await?;
        // Between versions of rollouts, this was checked at the start. A rollback must not depend on it.
        if self.workflows.owner(name).is_none() {
            self.check_warnings(&workflow)?;
        }
        self.staged().insert(name.into(), (version.version.clone(), version.hash.clone(), workflow.clone()));
        Ok(workflow)
    }

    /// Makes `version` the one that new runs get.
    pub(crate) async fn serve(&self, name: &str, version: &SubjectVersion) -> Result<Version> {
        self.workflows.serve_rollout(self.staged_or_built(name, version).await?).await
    }

    /// Returns `name` to the document that the host had before its first rollout, if any.
    pub(super) async fn release(&self, name: &str) -> Result<()> {
        self.staged().remove(name);
        self.workflows.release_rollout(name, self.kind.as_str()).await
    }

    async fn staged_or_built(&self, name: &str, version: &SubjectVersion) -> Result<Workflow> {
        let staged = self.staged().get(name).cloned();
        match staged {
            Some((label, hash, workflow)) if label == version.version && hash == version.hash => Ok(workflow),
            _ => Ok(self.build(name, version).await?),
        }
    }

    /// Validates the document of `version`, and builds its workflow.
    pub async fn build(&self, name: &str, version: &SubjectVersion) -> Result<Workflow, Issues> {
        let workflows = self.workflows.clone();
        let kind = self.kind;
        let name = Text::from(name);
        let version = version.clone();
        task::blocking(move || Ok(build(&workflows, kind, name, &version))).await?
    }

    /// Checks that a rollout of this kind may use `name`, by itself or as a member of `set`.
    pub fn check_name(&self, name: &str, set: Option<&str>) -> Result<()> {
        check_name(name)?;
        let is_same_set = self.workflows.set_of(name).as_deref() == set;
        // Within one set, a workflow may become a flow.
        if !is_same_set || set.is_none() {
            self.workflows.check_owner(name, is_same_set.then_some(self.kind.as_str()))?;
        }
        // The routes of a device would keep running its own copy.
        #[cfg(feature = "serve")]
        if self.device.as_ref().is_some_and(|device| device.pipeline(name).is_ok()) {
            let message = format!("this device has a pipeline `{name}` of its own or from its hub");
            let error =
                Error::new(ErrorKind::Conflict, "rollout.name_taken", message).with_retry(Retry::Never);
            return Err(error.with_hint("update it with `kailash hub publish`, or use another name"));
        }
        Ok(())
    }

    /// Rejects a workflow for the warnings that a registration refuses.
    pub fn check_warnings(&self, workflow: &Workflow) -> Result<()> {
        self.workflows.check_warnings(workflow)
    }

    fn staged(&self) -> MutexGuard<'_, HashMap<Text, (Text, Text, Workflow)>> {
        self.staged.locked()
    }
}

fn set_of(version: &SubjectVersion) -> Option<&str> {
    version.payload.get("set")?.as_str()
}

/// Builds the marked workflow of `version`. As with `PUT /workflows`, a pipeline cannot refer to other pipelines.
fn build(
    workflows: &Workflows,
    kind: DocumentKind,
    name: Text,
    version: &SubjectVersion,
) -> Result<Workflow, Issues> {
    let source = version.payload.get("document").unwrap_or(&Value::Null);
    let mut document = match pipeline::is_pipeline(source) {
        true => pipeline::translate(source, &Includes::new())?,
        false => document_of(source)?,
    };
    if !document.name.is_empty() && document.name != name {
        let message = format!("the document is named `{}`, and the rollout `{name}`", document.name);
        return Err(Error::invalid("workflow.name", message)
            .at("name")
            .with_hint("use the same name for both")
            .into());
    }
    document.name = name;
    #[cfg(feature = "serve")]
    if let Some(hub_version) = version.payload.get("hub_version").and_then(Value::as_str) {
        mark_for_results(&mut document, &hub_version.into());
    }
    mark_rollout(&mut document, kind.as_str(), &version.version, &version.hash, set_of(version));
    let workflow = workflows.build(document)?;
    if kind == DocumentKind::Pipeline && !pipeline::is_translated(&workflow) {
        let error = Error::invalid("rollout.request", "the document is not a FlowMason pipeline");
        return Err(error.at("document").with_hint("use the kind `workflow`").into());
    }
    Ok(workflow)
}
