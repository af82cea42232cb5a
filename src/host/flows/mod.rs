//! The flows of a host: registered workflows that it deploys as streams and keeps running.
//!
//! ```text
//! deploy ──> flow.json ──> supervisor: start ──> wait ──> ended
//!                                        ^         └─ failed ──> backoff ─┐
//!                                        └────────────────────────────────┘
//! ```

mod launcher;
mod peers;
#[cfg(feature = "redis")]
mod redis_links;
mod sampler;
mod state;
mod stats;
mod store;
mod supervisor;

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Services, Text, nearest, workflow::Params};
use kailash_runtime::{FlowControl, FlowRuntime};

pub(crate) use self::peers::{PROTOCOL, SECRET_HEADER};
use self::{
    launcher::{FlowLauncher, IsolationConfig},
    peers::HostPeers,
    store::{Deployment, DesiredState, FlowStore},
    supervisor::{FlowDefinition, SupervisedFlow},
};
pub use self::{
    peers::RemoteNodes,
    state::{FlowLogEntry, FlowState, FlowStatus},
    store::Isolate,
};
pub(super) use self::{
    sampler::FlowSampler,
    stats::{FlowStats, MAX_NODES, WeakFlows, accumulate},
};
use super::{
    caller_params::{self, InputRights},
    config::{Config, DistributedSection},
    unusable_files::UnusableFiles,
    workflows::{Version, Workflows},
};

#[doc(hidden)]
pub use crate::deprecated::host_flows::*;

/// The maximum number of flows on a host.
const MAX_FLOWS: usize = 1000;

/// How long a flow may take to stop before its work in flight is cancelled.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The placement of the nodes of a flow on other hosts or in separate processes.
#[derive(Debug, Default)]
pub struct NodePlacement {
    /// The nodes that run on other hosts.
    pub elsewhere: RemoteNodes,
    /// The isolation of the nodes, if any.
    pub isolate: Option<Isolate>,
}

/// A handle to the flows of a host.
#[derive(Clone)]
pub struct Flows(Arc<Inner>);

/// The launcher of a flow, and the connector to its other hosts if it has remote nodes.
type LauncherWithPeers = (FlowLauncher, Option<Arc<HostPeers>>);

struct Inner {
    workflows: Workflows,
    services: Services,
    store: Arc<FlowStore>,
    /// The Redis for links to hosts that are not directly reachable.
    redis: DistributedSection,
    /// The settings for nodes that run in separate processes.
    isolation: IsolationConfig,
    flows: Mutex<BTreeMap<Text, Arc<SupervisedFlow>>>,
    /// Locked during each change, which serializes them. Once it is true, changes are rejected.
    is_shut_down: tokio::sync::Mutex<bool>,
    /// Returns the statistics of the placed nodes on this host.
    placed_stats: std::sync::OnceLock<Box<dyn Fn() -> Vec<FlowStats> + Send + Sync>>,
}

impl Flows {
    /// Loads the flows of a host, and starts those that should run. Blocks.
    pub(super) fn open(
        workflows: Workflows,
        services: Services,
        config: &Config,
        unusable: &UnusableFiles,
    ) -> Self {
        let (flows, is_shut_down) = (Mutex::default(), tokio::sync::Mutex::default());
        let store = Arc::new(FlowStore::new(&config.host.data));
        let (command, folder) = (config.flows.part.clone().into(), config.host.folder.clone());
        let policy = kailash_nodes::policy::NodePolicy::of(&services);
        let (redis, isolation) = (config.distributed.clone(), IsolationConfig { command, folder, policy });
        let this = Self(Arc::new(Inner {
            workflows,
            services,
            store,
            redis,
            isolation,
            flows,
            is_shut_down,
            placed_stats: std::sync::OnceLock::new(),
        }));
        for (name, deployment) in this.0.store.load_all(unusable) {
            let version = this.version(&name, Some(deployment.version));
            let started = version.and_then(|version| this.supervise(&name, &deployment, &version));
            if let Err(error) = started {
                unusable.report(&this.0.store.file(&name), "the flow cannot start", error.clone());
                this.lock().insert(name.clone(), SupervisedFlow::failed(name, deployment, &error));
            }
        }
        this
    }

    /// Deploys the newest version of workflow `name` as a flow, or version `number`.
    ///
    /// A running flow is reloaded in place if its links are unchanged, and is restarted otherwise. Its durable links
    /// keep their items. An ended part of a multi-host flow stays ended until it is [removed](Self::remove).
    ///
    /// # Errors
    /// Kind `Missing` for an unknown workflow; code `flow.unfit` if it cannot run as a flow; kind `Limit` for too many
    /// flows; kind `Unavailable` while the host stops; a storage failure.
    pub async fn deploy(
        &self,
        name: &str,
        number: Option<u32>,
        parameters: Map,
        placement: NodePlacement,
    ) -> Result<FlowState> {
        self.change(name, move |this, name| async move {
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
            if this.lock().len() >= MAX_FLOWS && !this.lock().contains_key(&name) {
                let message = format!("there are {MAX_FLOWS} flows already");
                return Err(Error::new(ErrorKind::Limit, "flow.limit", message).with_retry(Retry::Never));
            }
            let nodes: Vec<_> = version.workflow.nodes().iter().map(|node| &node.id).collect();
            let NodePlacement { elsewhere, isolate } = placement;
            elsewhere.check(&nodes)?;
            let (version_number, desired) = (version.number, DesiredState::Running);
            let mut deployment =
                Deployment { version: version_number, parameters, remote: elsewhere, isolate, desired };
            if let Ok(previous) = this.load_deployment(&name).await
                && previous.desired == DesiredState::Ended
                && previous.is_multi_host()
                && deployment.is_equivalent(&previous)
            {
                // The other parts have not ended, and would receive all items again.
                deployment.desired = DesiredState::Ended;
            }
            let previous = this.lock().get(&name).cloned();
            if let Some(flow) = previous {
                let (launcher, _) = this.validate(&name, &version, &deployment)?;
                // Save first: after the reload, the flow may end and store that at any time.
                this.save_deployment(&name, &deployment).await?;
                if flow.reload(&launcher, definition_of(&version, deployment.clone())?).await {
                    return Ok(flow.state());
                }
            }
            this.replace(name, deployment, version).await
        })
        .await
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

    /// Stops a flow and deletes it, with all items in its durable links.
    ///
    /// # Errors
    /// As [`Flows::stop`].
    pub async fn remove(&self, name: &str) -> Result<()> {
        self.change(name, move |this, name| async move {
            this.find(&name)?.stop(STOP_TIMEOUT).await;
            this.lock().remove(&name);
            this.blocking(move |store| store.remove(&name)).await
        })
        .await
    }

    /// Replaces a flow with a new deployment. If the validation fails, the previous flow is unaffected.
    async fn replace(&self, name: Text, deployment: Deployment, version: Version) -> Result<FlowState> {
        self.validate(&name, &version, &deployment)?;
        self.save_deployment(&name, &deployment).await?;
        let previous = self.lock().get(&name).cloned();
        if let Some(flow) = previous {
            flow.stop(STOP_TIMEOUT).await;
            // The previous flow may have stored its end in the meantime.
            self.save_deployment(&name, &deployment).await?;
        }
        let flow = self.supervise(&name, &deployment, &version)?;
        flow.wait_for_start().await;
        Ok(flow.state())
    }

    /// Validates a deployment without starting it, and returns its launcher.
    fn validate(&self, name: &str, version: &Version, deployment: &Deployment) -> Result<LauncherWithPeers> {
        let (launcher, peers) = self.build_launcher(name, version, deployment)?;
        let checked = launcher.check(&version.workflow, &params_of(version, deployment)?);
        checked.map_err(|issues| invalid_flow(&issues.into()))?;
        Ok((launcher, peers))
    }

    async fn load_deployment(&self, name: &Text) -> Result<Deployment> {
        let name = name.clone();
        self.blocking(move |store| store.load(&name)).await
    }

    async fn save_deployment(&self, name: &Text, deployment: &Deployment) -> Result<()> {
        let (name, deployment) = (name.clone(), deployment.clone());
        self.blocking(move |store| store.save(&name, &deployment)).await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&FlowStore) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = Arc::clone(&self.0.store);
        let result = tokio::task::spawn_blocking(move || operation(&store)).await;
        result.unwrap_or_else(|error| Err(Error::internal(format!("cannot access the flow store: {error}"))))
    }

    /// Runs a change to completion, even if the caller is cancelled.
    async fn change<T, Fut>(
        &self,
        name: &str,
        change: impl FnOnce(Self, Text) -> Fut + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        Fut: Future<Output = Result<T>> + Send,
    {
        let (this, name) = (self.clone(), Text::from(name));
        let changed = tokio::spawn(async move {
            let is_shut_down = this.0.is_shut_down.lock().await;
            if *is_shut_down {
                return Err(Error::new(ErrorKind::Unavailable, "host.stopping", "the host is stopping"));
            }
            change(this.clone(), name).await
        });
        changed.await.unwrap_or_else(|error| Err(Error::internal(format!("cannot change a flow: {error}"))))
    }

    /// Returns the state of every flow, ordered by name.
    #[must_use]
    pub fn all(&self) -> Vec<FlowState> {
        self.lock().values().map(|flow| flow.state()).collect()
    }

    /// Returns the state of flow `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`.
    pub fn get(&self, name: &str) -> Result<FlowState> {
        Ok(self.find(name)?.state())
    }

    /// Stops every flow, and cancels those that take longer than `stop_timeout`. They resume at the next start of the
    /// host.
    pub(super) async fn shutdown(&self, stop_timeout: Duration) {
        *self.0.is_shut_down.lock().await = true;
        let flows: Vec<_> = self.lock().values().cloned().collect();
        futures_util::future::join_all(flows.iter().map(|flow| flow.stop(stop_timeout))).await;
    }

    /// Returns the control that serves the outgoing links of a flow, if `secret` is the flow's secret.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.secret`, for a wrong name or secret; kind `Unavailable` while the flow is not
    /// running.
    pub(crate) fn links(&self, name: &str, secret: &str) -> Result<FlowControl> {
        let flow = self.lock().get(name).filter(|flow| flow.verify_secret(secret)).cloned();
        let unknown = || Error::missing("flow.secret", "no flow with this name has this secret");
        flow.ok_or_else(unknown)?.links()
    }

    /// Puts a flow under supervision.
    fn supervise(
        &self,
        name: &Text,
        deployment: &Deployment,
        version: &Version,
    ) -> Result<Arc<SupervisedFlow>> {
        let launcher = self.build_launcher(name, version, deployment)?;
        let definition = definition_of(version, deployment.clone())?;
        let flow = SupervisedFlow::spawn(name.clone(), launcher, definition, Arc::clone(&self.0.store));
        self.lock().insert(name.clone(), Arc::clone(&flow));
        Ok(flow)
    }

    /// Builds the launcher of a flow, and the connector to its other hosts if it has remote nodes.
    fn build_launcher(
        &self,
        name: &str,
        version: &Version,
        deployment: &Deployment,
    ) -> Result<LauncherWithPeers> {
        let runtime =
            FlowRuntime::new(self.0.services.clone()).in_folder(self.0.store.links(name)).retain_ledgers();
        match (deployment.is_multi_host(), deployment.isolate) {
            (false, None) => return Ok((FlowLauncher::in_process(runtime), None)),
            (false, Some(Isolate::Process)) => {
                return Ok((FlowLauncher::isolated(runtime, &self.0.isolation)?, None));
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

    fn version(&self, name: &str, number: Option<u32>) -> Result<Version> {
        match number {
            Some(number) => self.0.workflows.version(name, number),
            None => self.0.workflows.newest(name),
        }
    }

    fn find(&self, name: &str) -> Result<Arc<SupervisedFlow>> {
        let flows = self.lock();
        flows.get(name).cloned().ok_or_else(|| {
            let error = Error::missing("flow.unknown", format!("there is no flow `{name}`"));
            match nearest(name, flows.keys().map(Text::as_str)) {
                Some(similar) => error.with_hint(format!("did you mean `{similar}`?")),
                None => error.with_hint("`kailash flow list` shows them"),
            }
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Text, Arc<SupervisedFlow>>> {
        self.0.flows.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the version of workflow `name` that is deployed as a flow in the data folder, running or not. Blocks.
pub(super) fn deployed_version(data: &Path, name: &str) -> Option<u32> {
    FlowStore::new(data).load(name).ok().map(|deployment| deployment.version)
}

/// Reports the flows in the data folder that cannot be read. Blocks.
pub(super) fn check(data: &Path, unusable: &UnusableFiles) {
    FlowStore::new(data).read_all(unusable);
}

/// Builds the error for a valid workflow that cannot run as a flow with these parameters.
pub(super) fn invalid_flow(error: &Error) -> Error {
    let conflict = Error::new(ErrorKind::Conflict, "flow.unfit", error.message()).with_retry(Retry::Never);
    match error.hint() {
        Some(hint) => conflict.with_hint(hint),
        None => conflict,
    }
}

/// Builds the definition of a flow that runs `version` with `deployment`.
fn definition_of(version: &Version, deployment: Deployment) -> Result<FlowDefinition> {
    let params = params_of(version, &deployment)?;
    Ok(FlowDefinition { deployment, workflow: Some((version.workflow.clone(), params)) })
}

fn params_of(version: &Version, deployment: &Deployment) -> Result<Params> {
    let params = caller_params::params(&version.workflow, deployment.parameters.clone(), InputRights::All);
    params.map_err(|issues| invalid_flow(&issues.into()))
}
