//! [`FlowRuntime`]: configures, validates and starts flows.

mod folder;
mod launch;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{
    Result, Services, Text, Workflow,
    exec::{Clock, Monotonic, SystemClock, Timestamp},
    locks::MutexExt,
    validate::Issues,
    workflow::{Params, Qos},
};
use tokio::sync::mpsc::UnboundedSender;

pub(in crate::flow) use self::launch::Launch;
use crate::{
    flow::{
        links::{
            extent::{Extent, PartNodes},
            remote::PeerConnector,
        },
        nodes::{
            handover::Handover,
            outbox::ItemObserver,
            purpose::{Drain, DrainPlan, Purpose, TestHooks},
            replay_gate::{LinkGate, ReplayWiring},
            scope::FlowPhase,
        },
        part::handle::{Flow, FlowControl, FlowFolder},
        storage::{dead_letters::DeadLetters, durable::CommitSettings},
    },
    plan::{BodyInterceptor, FlowEnvironment, FlowPlan, colocation_groups},
    task,
};

/// How long a node may take to finish its current batch for a reload.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs workflows continuously, as flows.
///
/// ```
/// # use kailash_core::{Registry, Services, workflow::Params};
/// # use kailash_runtime::{FlowRuntime, System};
/// # #[tokio::main]
/// # async fn main() -> kailash_core::Result<()> {
/// # let mut system = System::new("numbers", Registry::new());
/// # let numbers = system.source("numbers", || 0_u64..);
/// # let sink = system.sink("sink", |_: u64| ());
/// # system.link(&numbers).to(&sink);
/// # let workflow = system.workflow()?;
/// let flow = FlowRuntime::new(Services::default()).start(&workflow, &Params::new())?;
/// flow.control().stop();
/// flow.wait().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct FlowRuntime {
    services: Services,
    clock: Arc<dyn Clock>,
    folder: Option<PathBuf>,
    /// `None` if each ledger syncs its own checkpoints.
    commit_settings: Option<CommitSettings>,
    /// Whether the ledgers stay on disk after the flow has ended.
    retains_ledgers: bool,
    extent: Extent,
    /// Connects a part to the other nodes.
    peers: Option<Arc<dyn PeerConnector>>,
    purpose: Purpose,
    dead_letters: Option<DeadLetters>,
    before_start: Option<Arc<StartHook>>,
    /// What the version of the flow that this runtime succeeds has left in memory.
    predecessor: Option<Arc<Handover>>,
}

type StartHook = dyn Fn(&FlowControl) -> Result<()> + Send + Sync;

/// The system's clock, with the monotonic time that the executor's timers follow.
struct ExecutorClock(SystemClock, tokio::time::Instant);

impl Clock for ExecutorClock {
    fn now(&self) -> Timestamp {
        self.0.now()
    }

    fn monotonic(&self) -> Monotonic {
        Monotonic::default().after(self.1.elapsed())
    }
}

impl FlowRuntime {
    /// Creates a runtime with the services of a host.
    #[must_use]
    pub fn new(services: Services) -> Self {
        Self {
            services,
            clock: Arc::new(ExecutorClock(SystemClock::default(), tokio::time::Instant::now())),
            folder: None,
            commit_settings: Some(CommitSettings::default()),
            retains_ledgers: false,
            extent: Extent::Whole,
            peers: None,
            purpose: Purpose::Live,
            dead_letters: None,
            before_start: None,
            predecessor: None,
        }
    }

    /// Creates the runtime of `kailash::testing`, whose nodes all run on the current executor. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn for_tests(
        services: Services,
        clock: Arc<dyn Clock>,
        bodies: Arc<BodyInterceptor>,
        observer: Arc<ItemObserver>,
    ) -> Self {
        Self { clock, purpose: Purpose::Test(TestHooks { bodies, observer }), ..Self::new(services) }
    }

    /// Replaces the clock. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        Self { clock, ..self }
    }

    /// Turns the runtime of a test into that of a replay. The bodies of `stand_ins` are sources, whatever leads to them,
    /// and each start sends the gates of its links to `gates`. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn replaying(mut self, stand_ins: Vec<Text>, gates: UnboundedSender<LinkGate>) -> Self {
        if let Some(hooks) = self.purpose.test_hooks() {
            self.purpose = Purpose::Replay(hooks.clone(), Arc::new(ReplayWiring { stand_ins, gates }));
        }
        self
    }

    /// Starts the flow for a recording, and calls `hook` before any node runs, so that its taps miss no item. Not a stable
    /// interface.
    #[doc(hidden)]
    #[must_use]
    pub fn before_start(mut self, hook: impl Fn(&FlowControl) -> Result<()> + Send + Sync + 'static) -> Self {
        self.purpose = Purpose::Record;
        self.before_start = Some(Arc::new(hook));
        self
    }

    /// Stores dead letters in `letters` instead of the flow's [folder](Self::in_folder). A part that can move has none.
    #[must_use]
    pub fn with_dead_letters(mut self, letters: DeadLetters) -> Self {
        self.dead_letters = Some(letters);
        self
    }

    /// Stores the durable links of one workflow in `folder`. A flow that is restarted there resumes where it stopped,
    /// also as a [new version](Self::plan_change).
    /// After the flow has ended, only a lock file and its [dead letters](DeadLetters) remain.
    #[must_use]
    pub fn in_folder(mut self, folder: impl Into<PathBuf>) -> Self {
        self.folder = Some(folder.into());
        self
    }

    /// Lets the next start take over what `flow` has in memory when it [stops for a change](FlowControl::stop_for).
    /// Call it after [`in_folder`](Self::in_folder), with the folder of that flow.
    #[must_use]
    pub fn succeeding(mut self, flow: &FlowControl) -> Self {
        // The timers of those nodes count from the start of this clock.
        self.clock = Arc::clone(&flow.scope.clock);
        self.predecessor = Some(Arc::clone(&flow.scope.handover));
        self
    }

    /// Retains the ledgers after the flow has ended, until the folder is removed. A flow that is restarted before then
    /// resumes at its end.
    #[must_use]
    pub fn retain_ledgers(mut self) -> Self {
        self.retains_ledgers = true;
        self
    }

    /// Marks the flow as already ended. Its nodes do not run, but other processes can still read its durable links.
    #[must_use]
    pub fn already_ended(mut self) -> Self {
        self.purpose = Purpose::Serve;
        self.retain_ledgers()
    }

    /// Runs only `nodes`; the others run in other processes, which `peers` connects to. One process must first
    /// [open](Self::open) the folder for all of them. Each process passes its incoming connections to
    /// [`FlowControl::serve`].
    #[must_use]
    pub fn only(mut self, nodes: impl IntoIterator<Item = Text>, peers: Arc<dyn PeerConnector>) -> Self {
        self.extent = Extent::Joined(PartNodes::new(nodes));
        self.peers = Some(peers);
        self
    }

    /// Starts and stops the local nodes independently, as on a separate host. The other nodes may stop and restart
    /// meanwhile.
    ///
    /// The local nodes do not share their folder. It is [retained](Self::retain_ledgers), because downstream nodes may
    /// still need its items after these nodes have ended.
    ///
    /// Call this after [`only`](Self::only). Otherwise it is the same as [`retain_ledgers`](Self::retain_ledgers).
    #[must_use]
    pub fn standalone(mut self) -> Self {
        if let Extent::Joined(nodes) = self.extent {
            self.extent = Extent::Standalone(nodes);
        }
        self.retain_ledgers()
    }

    /// Runs only `nodes`, as a standalone part that may move to another host.
    pub(super) fn movable(self, nodes: &[Text], peers: Arc<dyn PeerConnector>) -> Self {
        let extent = Extent::Movable(PartNodes::new(nodes.iter().cloned()));
        Self { extent, peers: Some(peers), ..self.retain_ledgers() }
    }

    /// Returns, for each node of `workflow`, the index of the first node on its cycle, or its own index if it is on
    /// none. Nodes with the same result must run in the same process.
    #[must_use]
    pub fn cycle_groups(workflow: &Workflow) -> Vec<usize> {
        colocation_groups(workflow)
    }

    /// Opens the ledger folder of `workflow` for several processes that each run a part of it.
    ///
    /// # Errors
    /// As [`FlowRuntime::start`].
    pub fn open(&self, workflow: &Workflow, params: &Params) -> Result<FlowFolder, Issues> {
        let plan = self.plan(workflow, params)?;
        let (store, launch) = self.open_store(&plan, workflow, params)?;
        Ok(FlowFolder { store, change: launch.change })
    }

    /// Checks whether this runtime can start `workflow`.
    ///
    /// # Errors
    /// The errors that [`FlowRuntime::start`] finds without opening the ledgers.
    pub fn check(&self, workflow: &Workflow, params: &Params) -> Result<(), Issues> {
        let plan = self.plan(workflow, params)?;
        Ok(self.ledger_folder(&plan).map(drop)?)
    }

    /// Returns the nodes of `workflow` that have a link in memory, whose waiting items a cancellation loses.
    ///
    /// # Errors
    /// As [`FlowRuntime::check`].
    pub fn nodes_with_memory_links(&self, workflow: &Workflow, params: &Params) -> Result<Vec<Text>, Issues> {
        let plan = FlowPlan::new(workflow, self.environment(), params, |_| false)?;
        let in_memory = plan.links.iter().filter(|link| link.link.qos != Qos::Durable);
        Ok(in_memory.map(|link| plan.members[link.to].id.clone()).collect())
    }

    /// Applies `workflow` to a running flow that has the same links. Each changed node finishes its current batch and
    /// restarts with its saved state. Items on links stay there.
    ///
    /// Returns whether all changed nodes reloaded within 5 s. It also returns `false` if a node would lose data. In
    /// both cases, the caller must restart the flow.
    ///
    /// # Errors
    /// As [`FlowRuntime::start`].
    pub async fn reload(
        &self,
        flow: &FlowControl,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<bool, Issues> {
        let plan = self.plan(workflow, params)?;
        if !flow.scope.plan.is_replaceable_by(&plan) || flow.scope.lifecycle.phase() != FlowPhase::Running {
            return Ok(false);
        }
        if !flow.reloaders.iter().all(|node| node.can_reload(&plan.members[node.node_index])) {
            return Ok(false);
        }
        let Some(mut layout) = Self::layout_after_reload(&flow.scope.handover.layout(), &plan) else {
            return Ok(false);
        };

        let reloads =
            flow.reloaders.iter().map(|node| node.reload(&plan.members[node.node_index], RELOAD_TIMEOUT));
        if join_all(reloads).await.contains(&false) {
            return Ok(false);
        }

        layout.set_version(workflow, params);
        flow.scope.handover.set_layout(layout.clone());
        if let Some(folder) = flow.scope.ledger_folder.clone()
            && let Err(error) = task::blocking(move || layout.write(&folder)).await
        {
            // The next start finds the same change again, and the nodes have already made it.
            tracing::warn!(%error, "cannot store the layout of the flow");
        }
        Ok(true)
    }

    /// Starts `workflow` on the current tokio executor. Each node runs as a task, or on a dedicated thread if it
    /// computes. The call blocks while it reads the ledgers. If the folder holds another version of the flow, it first
    /// makes the [change](Self::plan_change) to this one.
    ///
    /// # Errors
    /// Every missing service and invalid parameter; a node that cannot run in a flow; code `flow.folder` for durable
    /// links without [a folder](Self::in_folder); `flow.state` if the saved state of a node does not fit its
    /// new settings; `log.locked` while another process uses the folder; storage errors.
    ///
    /// # Panics
    /// Outside of a tokio executor.
    pub fn start(&self, workflow: &Workflow, params: &Params) -> Result<Flow, Issues> {
        let plan = self.plan(workflow, params)?;
        let (mut store, mut launch) = self.open_store(&plan, workflow, params)?;
        if let Some(store) = &mut store {
            launch.commits = self.join_commit_log(store);
            launch.ledger_folder = Some(store.folder().to_owned());
        }

        let mut flow = self.launch(plan, launch, store.as_ref().map(|store| store as _))?;
        flow.store = store.map(Arc::new);

        let control = &flow.control;
        if control.scope.commits.is_some() && control.servers.values().any(|server| server.has_ledger) {
            control.served_store.locked().clone_from(&flow.store);
        }
        Ok(flow)
    }

    /// Returns the folder of the ledgers.
    pub(in crate::flow) fn folder(&self) -> Option<&Path> {
        self.folder.as_deref()
    }

    /// Whether the ledgers stay on disk after the flow has ended.
    #[cfg(feature = "isolated")]
    pub(in crate::flow) fn retains_ledgers(&self) -> bool {
        self.retains_ledgers
    }

    pub(in crate::flow) fn dead_letters(&self) -> Option<DeadLetters> {
        self.dead_letters.clone().or_else(|| self.folder.as_deref().map(DeadLetters::in_folder))
    }

    pub(in crate::flow) fn predecessor(&self) -> Option<&Handover> {
        self.predecessor.as_deref()
    }

    pub(in crate::flow) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Lets the flow start only to drain what `plan` names.
    pub(super) fn draining(mut self, plan: DrainPlan) -> Self {
        self.purpose = Purpose::Drain(Arc::new(Drain { plan, is_over: Arc::default() }));
        self.before_start = None;
        self.retain_ledgers()
    }

    #[cfg(feature = "isolated")]
    pub(super) fn drain_plan(&self) -> Option<&DrainPlan> {
        self.purpose.drain().map(|drain| &drain.plan)
    }

    pub(in crate::flow) fn is_standalone(&self) -> bool {
        self.extent.is_standalone()
    }

    pub(super) fn environment(&self) -> FlowEnvironment<'_> {
        let interceptor = self.purpose.test_hooks().map(|hooks| &*hooks.bodies);
        let stand_ins = self.purpose.replay().map(|replay| &*replay.stand_ins);
        let has_storage = self.folder.is_some() || stand_ins.is_some();
        FlowEnvironment { services: &self.services, has_storage, interceptor, stand_ins }
    }

    pub(in crate::flow) fn plan(&self, workflow: &Workflow, params: &Params) -> Result<FlowPlan, Issues> {
        FlowPlan::new(workflow, self.environment(), params, |node| self.extent.contains(node))
    }

    /// Plans only the nodes and links of `workflow`, as those of a flow that has a folder.
    pub(super) fn plan_without_bodies(
        &self,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<FlowPlan, Issues> {
        FlowPlan::new(workflow, FlowEnvironment { has_storage: true, ..self.environment() }, params, |_| {
            false
        })
    }
}
