//! Supervises one flow: restarts it with backoff after a failure, until it ends or is stopped.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use kailash_core::{
    Error, ErrorKind, Map, Registry, Result, Text, Workflow,
    locks::MutexExt,
    validate::Issue,
    workflow::{ConnectionField, Edge, Params},
};
use kailash_host_base::supervisor::RestartBackoff;
use kailash_runtime::{DiskWrites, FlowChange, FlowControl, HealthLog, ItemAges, NodeHealth, task};
use tokio::{sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;

use super::{
    launcher::{FlowLauncher, LaunchedFlow},
    peers::HostPeers,
    progress::{FlowProgress, now},
    state::{FlowState, FlowStatus, LinkCarrier, LinkState},
    stats::{FlowStats, accumulate},
    store::{Deployment, DesiredState, FlowStore},
};

/// How often the log of a flow looks at the health of its nodes.
const HEALTH_INTERVAL: Duration = Duration::from_secs(2);

/// How long a change waits for nodes that are slow to start, such as one that loads a model, and how often it looks.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const START_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The failures of a running flow after which it is not started again. Their kinds cannot tell them from the failure of
/// a node on one invalid item or a missing file, which a later start may overcome.
const LASTING_FAILURES: [&str; 10] = [
    // What the flow has stored does not fit it.
    "flow.changed",
    "flow.damaged",
    "flow.folder",
    "flow.parts",
    "flow.state",
    "flow.state_lost",
    // Its document asks for what a node cannot do.
    "flow.inputs",
    "flow.memory",
    "flow.stage",
    // Someone has ended it.
    "flow.cancelled",
];

/// A flow and the state of its supervisor task.
pub(super) struct SupervisedFlow {
    name: Text,
    /// The definition that is running, or that the next start uses.
    definition: Mutex<Arc<FlowDefinition>>,
    /// Set if other hosts run a part of the flow.
    peers: Option<Arc<HostPeers>>,
    stop: CancellationToken,
    progress: Mutex<FlowProgress>,
    /// The phase of the supervisor task.
    phase: watch::Sender<SupervisorPhase>,
}

/// The deployment of a flow with its resolved workflow.
pub(super) struct FlowDefinition {
    pub(super) deployment: Deployment,
    /// The deployed workflow and its parameters. `None` if they could not be loaded.
    pub(super) workflow: Option<(Workflow, Params)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SupervisorPhase {
    Starting,
    /// The first start has succeeded or failed.
    Attempted,
    /// The supervisor task has exited, or was never needed.
    Finished,
}

/// The failure of a flow.
struct FlowFailure {
    error: Error,
    /// Whether a restart can succeed.
    is_transient: bool,
}

impl SupervisedFlow {
    fn new(name: Text, definition: FlowDefinition, status: FlowStatus, phase: SupervisorPhase) -> Self {
        let progress = Mutex::new(FlowProgress::new(status));
        let stop = CancellationToken::new();
        let phase = watch::Sender::new(phase);
        Self { name, definition: Mutex::new(Arc::new(definition)), peers: None, stop, progress, phase }
    }

    /// Creates the flow, and spawns its supervisor task if it should run.
    pub(super) fn spawn(
        name: Text,
        (launcher, peers): (FlowLauncher, Option<Arc<HostPeers>>),
        definition: FlowDefinition,
        store: Arc<FlowStore>,
        registry: Registry,
    ) -> Arc<Self> {
        let (status, phase) = match definition.deployment.desired {
            DesiredState::Running => (FlowStatus::Running, SupervisorPhase::Starting),
            DesiredState::Stopped => (FlowStatus::Stopped, SupervisorPhase::Finished),
            // Other hosts may still need its output, or the notification that it has ended.
            DesiredState::Ended if definition.deployment.is_multi_host() => {
                (FlowStatus::Running, SupervisorPhase::Starting)
            }
            DesiredState::Ended => (FlowStatus::Ended, SupervisorPhase::Finished),
        };
        let this = Arc::new(Self { peers, ..Self::new(name, definition, status, phase) });
        if phase == SupervisorPhase::Starting {
            let flow = Arc::clone(&this);
            task::spawn(async move {
                flow.supervise(&launcher, &registry).await;
                if flow.progress.locked().status == FlowStatus::Ended {
                    let name = flow.name.clone();
                    let deployment = flow.definition().deployment.clone();
                    let saved = task::spawn_blocking(move || store.mark_ended(&name, deployment)).await;
                    if let Ok(Err(error)) = saved {
                        tracing::warn!(
                            target: "kailash::host::flows::supervisor",
                            flow = %flow.name,
                            %error,
                            "cannot store that the flow has ended"
                        );
                    }
                }
                flow.phase.send_replace(SupervisorPhase::Finished);
            });
        }
        this
    }

    /// Creates a failed flow for a deployment that cannot be started.
    pub(super) fn failed(name: Text, deployment: Deployment, error: &Error) -> Arc<Self> {
        let this = Self::new(
            name,
            FlowDefinition { deployment, workflow: None },
            FlowStatus::Failed,
            SupervisorPhase::Finished,
        );
        this.set_status(FlowStatus::Failed, &error.to_string());
        Arc::new(this)
    }

    fn definition(&self) -> Arc<FlowDefinition> {
        Arc::clone(&self.definition.locked())
    }

    /// Reloads a running flow with `definition`. Returns whether that was possible without a restart.
    pub(super) async fn reload(&self, launcher: &FlowLauncher, definition: FlowDefinition) -> bool {
        let control = match &*self.progress.locked() {
            FlowProgress { status: FlowStatus::Running, control: Some(control), .. } => control.clone(),
            _ => return false,
        };
        let Some((workflow, params)) = &definition.workflow else { return false };
        let is_reloaded = definition.deployment.can_reload_from(&self.definition().deployment)
            && launcher.reload(&control, workflow, params).await;
        if is_reloaded {
            let version = definition.deployment.version;
            *self.definition.locked() = Arc::new(definition);
            let mut progress = self.progress.locked();
            progress.append_log(format!("reloaded as version {version}"));
            progress.change = FlowChange::default();
            // The failure of an earlier start says nothing about this version.
            if progress.status == FlowStatus::Running {
                progress.start_failure = None;
            }
        }
        is_reloaded
    }

    async fn supervise(&self, launcher: &FlowLauncher, registry: &Registry) {
        let mut backoff = RestartBackoff::start();
        loop {
            let result = self.run(launcher, registry).await;
            let FlowFailure { error, is_transient } = match result {
                Ok((results, true)) => {
                    let definition = self.definition();
                    let declared = definition
                        .workflow
                        .as_ref()
                        .and_then(|(workflow, _)| workflow.select_outputs(&results));
                    self.progress.locked().results = declared.unwrap_or(results);
                    return self.set_status(FlowStatus::Ended, "");
                }
                Ok(_) => return self.set_status(FlowStatus::Stopped, ""),
                Err(_) if self.stop.is_cancelled() => return self.set_status(FlowStatus::Stopped, ""),
                Err(failure) => failure,
            };
            self.record_failure(&error);
            if !is_transient {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next_delay(error)) => self.progress.locked().restarts += 1,
                () = self.stop.cancelled() => return self.set_status(FlowStatus::Stopped, ""),
            }
            backoff.record_start();
        }
    }

    fn record_failure(&self, error: &Error) {
        let mut progress = self.progress.locked();
        let has_started = progress.status == FlowStatus::Running
            && progress
                .control
                .as_ref()
                .is_some_and(|flow| flow.health().iter().all(|node| !node.is_starting));
        progress.start_failure = if has_started { None } else { Some(error.clone()) };
        drop(progress);
        self.set_status(FlowStatus::Failed, &error.to_string());
    }

    /// Runs the flow once. Returns its results, and whether it ran to its end.
    async fn run(&self, launcher: &FlowLauncher, registry: &Registry) -> Result<(Map, bool), FlowFailure> {
        let definition = self.definition();
        if let Some(next) = &definition.workflow {
            tokio::select! {
                // The start meets the same error, and reports it.
                drained = launcher.drain(Some(next), registry) => drop(drained),
                () = self.stop.cancelled() => return Ok((Map::new(), false)),
            }
        }

        let launcher = launcher.clone();
        // Starting reads the durable links from disk.
        let started = task::spawn_blocking(move || match &definition.workflow {
            Some((workflow, params)) => launcher.start(workflow, params),
            None => Err(Error::internal("the flow has no workflow").into()),
        });
        let started = started.await;
        let started = started
            .unwrap_or_else(|error| Err(Error::internal(format!("cannot start the flow: {error}")).into()));
        let (control, mut completion) = started.map_err(|issues| {
            let kinds = [ErrorKind::Invalid, ErrorKind::Conflict, ErrorKind::Missing];
            // A cancelled flow may hold the lock on its folder for a while.
            let is_permanent = |issue: &Issue| kinds.contains(&issue.kind) && issue.code != "log.locked";
            let is_transient = !issues.errors().any(is_permanent);
            FlowFailure { is_transient, error: issues.into() }
        })?;
        let serving = match (&control, &self.peers) {
            (LaunchedFlow::InProcess(control), Some(peers)) => peers.serve(control),
            _ => JoinSet::new(),
        };
        let version = self.definition().deployment.version;
        self.progress.locked().record_start(control.clone(), serving, version);
        self.set_status(FlowStatus::Running, "");
        let result = tokio::select! {
            result = &mut completion => result,
            never = self.log_health(&control) => match never {},
            () = self.stop.cancelled() => {
                control.stop();
                completion.await
            }
        };
        if !control.has_ended() || result.is_err() {
            control.close().await;
        }
        let failure =
            |error: Error| FlowFailure { is_transient: !LASTING_FAILURES.contains(&error.code()), error };
        result.map(|results| (results, control.has_ended())).map_err(failure)
    }

    /// Writes the losses and recoveries of the nodes to the flow's log.
    async fn log_health(&self, control: &LaunchedFlow) -> Infallible {
        let mut log = HealthLog::default();
        let mut was_well = true;
        loop {
            task::next_tick(HEALTH_INTERVAL).await;
            let health = control.health();
            let is_well = health.iter().all(NodeHealth::is_ok);
            // A flow that stays well has nothing to report, and its statistics would be the larger part of this look.
            if is_well && was_well {
                continue;
            }
            was_well = is_well;

            for sentence in log.changes(&control.stats(), &health) {
                self.progress.locked().append_log(sentence);
            }
        }
    }

    fn set_status(&self, status: FlowStatus, reason: &str) {
        tracing::info!(
            target: "kailash::host::flows::supervisor",
            flow = %self.name,
            status = status.as_str(),
            reason,
            "flow status changed"
        );
        let mut progress = self.progress.locked();
        progress.status = status;
        progress.since = now();
        progress.append_log(if reason.is_empty() {
            status.as_str().to_owned()
        } else {
            format!("failed: {reason}")
        });
        drop(progress);
        self.phase.send_modify(|phase| *phase = (*phase).max(SupervisorPhase::Attempted));
    }

    /// Waits until the first start has opened the flow's folder, or has failed.
    /// The wait is limited, because that start may first drain items that a dead peer never takes.
    pub(super) async fn wait_for_launch(&self) {
        drop(tokio::time::timeout(START_TIMEOUT, self.wait_for_phase(SupervisorPhase::Attempted)).await);
    }

    /// Waits until the nodes are ready for items, or the start has failed.
    pub(super) async fn wait_for_start(&self) {
        self.wait_for_phase(SupervisorPhase::Attempted).await;
        let deadline = Instant::now() + START_TIMEOUT;
        while self.launched_if_running().is_some_and(|flow| !flow.has_started()) && Instant::now() < deadline
        {
            tokio::time::sleep(START_POLL_INTERVAL).await;
        }
    }

    /// Returns the error that has failed the flow before all its nodes were ready.
    pub(super) fn start_failure(&self) -> Option<Error> {
        self.progress.locked().start_failure.clone()
    }

    /// Returns the last start of the flow, if there was one.
    pub(super) fn launched(&self) -> Option<LaunchedFlow> {
        self.progress.locked().control.clone()
    }

    pub(super) fn last_change(&self) -> FlowChange {
        self.progress.locked().change.clone()
    }

    pub(super) fn launched_if_running(&self) -> Option<LaunchedFlow> {
        let progress = self.progress.locked();
        progress.control.clone().filter(|_| progress.status == FlowStatus::Running)
    }

    /// Records a change of the deployment that leaves the version as it is.
    pub(super) fn set_deployment(&self, deployment: Deployment) {
        let mut definition = self.definition.locked();
        *definition = Arc::new(FlowDefinition { deployment, workflow: definition.workflow.clone() });
    }

    /// Returns whether a version called `name` undoes the renaming of this flow: its document still has that former
    /// name, or a rollout has released it.
    pub(super) fn may_return_to(&self, name: &Text) -> bool {
        let FlowDefinition { deployment, workflow } = &*self.definition();
        let was_renamed = deployment.renaming.as_ref().is_some_and(|renaming| renaming.from == *name);
        let states_name = workflow
            .as_ref()
            .is_some_and(|(workflow, _)| workflow.document().former_name() == Some(name.as_str()));
        states_name || was_renamed && deployment.is_unassigned()
    }

    /// Puts the log of the flow that this one replaces before its own.
    pub(super) fn continue_log_of(&self, former: &Self) {
        let earlier = former.progress.locked().log.clone();
        self.progress.locked().prepend_log(earlier);
    }

    /// Like [`Self::stop`], for the version that `change` describes.
    pub(super) async fn stop_for(&self, change: &FlowChange, stop_timeout: Duration) {
        if let Some(flow) = self.launched_if_running() {
            flow.stop_for(change);
        }
        self.stop(stop_timeout).await;
    }

    /// Stops the flow and waits for it. Cancels the work that is still in flight after `stop_timeout`.
    pub(super) async fn stop(&self, stop_timeout: Duration) {
        self.stop.cancel();
        if tokio::time::timeout(stop_timeout, self.wait_for_phase(SupervisorPhase::Finished)).await.is_err() {
            tracing::warn!(
                target: "kailash::host::flows::supervisor",
                flow = %self.name,
                "the flow did not stop in time; cancelling its work in flight"
            );
            if let Some(control) = &self.progress.locked().control {
                control.cancel();
            }
            // Work that never checks for cancellation cannot be stopped.
            drop(tokio::time::timeout(stop_timeout, self.wait_for_phase(SupervisorPhase::Finished)).await);
        }
        let (control, serving) = {
            let mut progress = self.progress.locked();
            (progress.control.clone(), std::mem::take(&mut progress.serving))
        };
        drop(serving);
        if let Some(control) = control {
            control.close().await;
        }
    }

    async fn wait_for_phase(&self, phase: SupervisorPhase) {
        // `self` owns the sender, so the channel cannot close.
        drop(self.phase.subscribe().wait_for(|current| *current >= phase).await);
    }

    /// Returns whether `secret` is the flow's secret.
    pub(super) fn verify_secret(&self, secret: &str) -> bool {
        self.definition().deployment.remote.verify_secret(secret)
    }

    /// Returns the control that serves the flow's links to other hosts.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `flow.away`, while the flow is not running.
    pub(super) fn links(&self) -> Result<FlowControl> {
        let not_running = || {
            Error::new(
                ErrorKind::Unavailable,
                "flow.away",
                "the flow is not running in the process of this host",
            )
        };
        match &self.progress.locked().control {
            Some(LaunchedFlow::InProcess(control)) => Ok(control.clone()),
            _ => Err(not_running()),
        }
    }

    /// Returns whether the nodes run in several processes or on several hosts.
    pub(super) fn is_divided(&self) -> bool {
        let deployment = &self.definition().deployment;
        deployment.is_multi_host() || deployment.isolate.is_some()
    }

    /// Returns what the flow writes while it runs.
    pub(super) fn disk_writes(&self) -> DiskWrites {
        self.launched_if_running().iter().map(LaunchedFlow::disk_writes).sum()
    }

    pub(super) fn state(&self) -> FlowState {
        let definition = self.definition();
        let progress = self.progress.locked();
        FlowState {
            name: self.name.clone(),
            version: definition.deployment.version,
            hosts: definition.deployment.remote.hosts.clone(),
            standing: progress.status,
            since: progress.since,
            restarts: progress.restarts,
            results: progress.results.clone(),
            nodes: progress.nodes(),
            notes: progress.log.iter().cloned().collect(),
        }
    }

    /// Returns the links that end on this host, if the flow spans several.
    pub(super) fn link_states(&self) -> Vec<LinkState> {
        let definition = self.definition();
        let (Some(peers), Some((workflow, _))) = (&self.peers, &definition.workflow) else {
            return Vec::new();
        };
        let is_running = self.progress.locked().status == FlowStatus::Running;
        let is_remote = |node: &Text| definition.deployment.remote.hosts.contains_key(node);
        let state_of = |edge: &Edge| {
            let from = &workflow.nodes()[edge.from];
            let to = &workflow.nodes()[edge.to];
            let carrier = match is_remote(&from.id) {
                false => LinkCarrier::Local,
                true if is_running => peers.carrier_from(&from.id),
                true => LinkCarrier::Unconnected,
            };
            (!is_remote(&to.id)).then_some(LinkState {
                from: format!("{}.{}", from.id, from.config.ports.outputs.get(edge.output)?.name),
                to: format!("{}.{}", to.id, to.inputs.get(edge.input)?),
                carrier,
            })
        };
        let links = workflow.edges_with_fields().filter(|(_, field)| *field != ConnectionField::After);
        links.filter_map(|(edge, _)| state_of(edge)).collect()
    }

    pub(super) fn health(&self) -> BTreeMap<Text, NodeHealth> {
        self.progress.locked().health()
    }

    /// Returns the statistics for the metrics.
    pub(super) fn stats(&self) -> FlowStats {
        let progress = self.progress.locked();
        let is_running = progress.status == FlowStatus::Running;
        let nodes = accumulate(progress.nodes(), &progress.previous_stats);
        // A lost peer or a stall raises `flow_failed`, and needs no second alert.
        let unwell =
            progress.health().into_iter().filter(|(_, node)| node.is_blocked).map(|(id, _)| id).collect();
        FlowStats { name: self.name.clone(), is_running, restarts: progress.restarts, nodes, unwell }
    }

    /// Returns the ages of the items that each node has received since the last start.
    pub(super) fn ages(&self) -> Vec<ItemAges> {
        self.progress.locked().control.as_ref().map(LaunchedFlow::ages).unwrap_or_default()
    }
}
