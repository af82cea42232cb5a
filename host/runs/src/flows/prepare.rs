//! Turns a deployment into a supervised flow: validates it, and builds its launcher and its definition.

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, Result, Retry, Text, locks::MutexExt, workflow::Params};
use kailash_host_base::caller_params::{self, InputRights};
use kailash_nodes_kit::secret::register_secrets_of;
use kailash_runtime::FlowRuntime;

use super::{
    Flows,
    launcher::{FlowLauncher, IsolationConfig, LaunchedFlow},
    peers::HostPeers,
    store::{Deployment, DesiredState, Isolate},
    supervisor::{FlowDefinition, SupervisedFlow},
};
use crate::workflows::Version;

/// The launcher of a flow, and the connector to its other hosts if it has remote nodes.
type LauncherWithPeers = (FlowLauncher, Option<Arc<HostPeers>>);

impl Flows {
    /// Validates a deployment without starting it, and returns its launcher for the folder of the flow `name`.
    pub(super) fn validate(
        &self,
        name: &str,
        version: &Version,
        deployment: &Deployment,
    ) -> Result<LauncherWithPeers> {
        let (launcher, peers) = self.build_launcher(name, version, deployment)?;
        let checked = launcher.check(&version.workflow, &params_of(version, deployment)?);
        checked.map_err(|issues| invalid_flow(&issues.into()))?;
        Ok((launcher, peers))
    }

    /// Compiles the WebAssembly modules of a flow, and fails if the compiler refuses one. Its node would wait for it
    /// without a failed item.
    pub(super) async fn compile_modules(&self, version: &Version, deployment: &Deployment) -> Result<()> {
        let params = params_of(version, deployment)?;
        let reports =
            FlowRuntime::new(self.0.services.clone()).precompile(&version.workflow, &params).await?;
        let mut failures = reports.into_iter().filter_map(|report| report.outcome.err());
        let is_refusal =
            |error: &Error| matches!(error.code(), "function.compile_limit" | "function.invalid_module");
        failures.find(is_refusal).map_or(Ok(()), Err)
    }

    /// Puts a flow under supervision. Its first start takes over what `predecessor` has in memory.
    pub(super) fn supervise(
        &self,
        name: &Text,
        deployment: &Deployment,
        version: &Version,
        predecessor: Option<&LaunchedFlow>,
    ) -> Result<Arc<SupervisedFlow>> {
        let (launcher, peers) = self.build_launcher(name, version, deployment)?;
        let definition = definition_of(version, deployment.clone())?;
        let registry = self.0.workflows.registry().clone();
        let launcher = (launcher.succeeding(predecessor), peers);
        let flow =
            SupervisedFlow::spawn(name.clone(), launcher, definition, Arc::clone(&self.0.store), registry);
        self.0.flows.locked().insert(name.clone(), Arc::clone(&flow));
        Ok(flow)
    }

    /// Builds the launcher of a flow, and the connector to its other hosts if it has remote nodes.
    pub(super) fn build_launcher(
        &self,
        name: &str,
        version: &Version,
        deployment: &Deployment,
    ) -> Result<LauncherWithPeers> {
        let services = self.flow_services();
        let mut runtime = FlowRuntime::new(services.clone())
            .in_folder(self.0.store.links(name))
            .sharing_commits(self.0.store.folder())
            .syncing_every(self.0.disk.sync_interval())
            .retain_ledgers();
        if !self.0.disk.commit_log {
            runtime = runtime.without_commit_log();
        }

        match (deployment.is_multi_host(), deployment.isolate) {
            (false, None) => return Ok((FlowLauncher::in_process(runtime), None)),
            (false, Some(Isolate::Process)) => {
                let isolation =
                    IsolationConfig { device: services.get().cloned(), ..self.0.isolation.clone() };
                return Ok((FlowLauncher::isolated(runtime, &isolation)?, None));
            }
            (true, None) => {}
            (true, Some(_)) => {
                let message = "a flow that spans several hosts cannot use process isolation";
                return Err(Error::new(ErrorKind::Conflict, "flow.isolate", message).with_retry(Retry::Never));
            }
        }
        let runtime =
            if deployment.desired == DesiredState::Ended { runtime.already_ended() } else { runtime };
        let nodes = version.workflow.nodes().iter().map(|node| node.id.clone());
        let local_nodes = nodes.filter(|node| !deployment.remote.hosts.contains_key(node));
        let peers = Arc::new(HostPeers::new(
            name,
            &deployment.remote,
            self.0.isolation.policy.clone(),
            &self.0.redis,
        )?);
        Ok((
            FlowLauncher::in_process(runtime.only(local_nodes, Arc::clone(&peers) as _).standalone()),
            Some(peers),
        ))
    }
}

/// Builds the error for a valid workflow that cannot run as a flow with these parameters.
pub fn invalid_flow(error: &Error) -> Error {
    let conflict = Error::new(ErrorKind::Conflict, "flow.unfit", error.message()).with_retry(Retry::Never);
    match error.hint() {
        Some(hint) => conflict.with_hint(hint),
        None => conflict,
    }
}

/// Builds the definition of a flow that runs `version` with `deployment`. From then on, its secrets are masked.
pub(super) fn definition_of(version: &Version, deployment: Deployment) -> Result<FlowDefinition> {
    let params = params_of(version, &deployment)?;
    register_secrets_of(&version.workflow);
    Ok(FlowDefinition { deployment, workflow: Some((version.workflow.clone(), params)) })
}

pub(super) fn params_of(version: &Version, deployment: &Deployment) -> Result<Params> {
    let params = caller_params::params(&version.workflow, deployment.parameters.clone(), InputRights::All);
    params.map_err(|issues| invalid_flow(&issues.into()))
}
