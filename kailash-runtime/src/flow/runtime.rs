//! Starting a flow.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, atomic::AtomicBool},
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{
    Error, Result, RunId, Services, Text, Workflow,
    exec::{Clock, SystemClock},
    validate::Issues,
    workflow::{Params, Qos},
};
use tokio::{runtime::Handle, sync::watch, task::JoinSet};

use super::{
    durable::Store,
    placement::{on_a_thread, run_bounded},
    remote::Peers,
    scope::{FlowScope, Phase},
    under_way::{Flow, FlowControl, FlowFolder},
    wiring::{self, Wiring},
};
use crate::plan::{FlowPlan, colocation_groups};

/// How long nodes have to end what they are at when they are to do something else.
const PATIENCE: Duration = Duration::from_secs(5);

/// Runs workflows without end.
#[derive(Clone)]
pub struct FlowRuntime {
    services: Services,
    clock: Arc<dyn Clock>,
    folder: Option<PathBuf>,
    /// Whether what a flow kept stays when it has ended.
    keeps: bool,
    /// Whether the flow had ended before.
    is_over: bool,
    part: Option<Part>,
}

/// The nodes that work in this process, and how it reaches the others.
#[derive(Clone)]
struct Part {
    nodes: Arc<[Text]>,
    peers: Arc<dyn Peers>,
    /// Whether it is started and stopped by itself.
    alone: bool,
}

impl FlowRuntime {
    /// A runtime with the services of a host.
    #[must_use]
    pub fn new(services: Services) -> Self {
        Self {
            services,
            clock: Arc::new(SystemClock::default()),
            folder: None,
            keeps: false,
            is_over: false,
            part: None,
        }
    }

    /// The same, for one workflow whose durable links lie in `folder`: started there again, it goes on where it was. Once it
    /// has ended, nothing but a lock is left there.
    #[must_use]
    pub fn in_folder(mut self, folder: impl Into<PathBuf>) -> Self {
        self.folder = Some(folder.into());
        self
    }

    /// The same, but what durable links hold stays when the flow has ended, until somebody removes the folder: started again before
    /// that, it is where it was, at its end.
    #[must_use]
    pub fn keeping(mut self) -> Self {
        self.keeps = true;
        self
    }

    /// The same for a flow that had ended: its nodes do nothing more, and others get what is on its durable links still.
    #[must_use]
    pub fn over(mut self) -> Self {
        self.is_over = true;
        self.keeping()
    }

    /// The same, for these nodes only: the others work in other processes, which `peers` reaches. One process has to [open](Self::open)
    /// the folder for all of them first; each hands whoever connects to it to [`FlowControl::serve`].
    #[must_use]
    pub fn only(mut self, nodes: impl IntoIterator<Item = Text>, peers: Arc<dyn Peers>) -> Self {
        self.part = Some(Part { nodes: nodes.into_iter().collect(), peers, alone: false });
        self
    }

    /// The same, for nodes that are started and stopped by themselves, as on a host of their own: the other nodes may come and go
    /// meanwhile. Their folder is theirs alone, and is [kept](Self::keeping), because those behind them may not have everything when
    /// they have ended.
    /// Call it after [`only`](Self::only): without that it is [`keeping`](Self::keeping).
    #[must_use]
    pub fn alone(mut self) -> Self {
        if let Some(part) = &mut self.part {
            part.alone = true;
        }
        self.keeping()
    }

    /// For each node of `workflow` the position of the first one with which it is on a cycle, else its own: nodes with the same one
    /// work in the same process.
    #[must_use]
    pub fn companions(workflow: &Workflow) -> Vec<usize> {
        colocation_groups(workflow)
    }

    /// Opens what the durable links of `workflow` hold, for processes that have a part of it each.
    ///
    /// # Errors
    /// As [`FlowRuntime::start`].
    pub fn open(&self, workflow: &Workflow, params: &Params) -> Result<FlowFolder, Issues> {
        let plan = self.plan(workflow, params)?;
        Ok(FlowFolder(self.store(&plan)?))
    }

    /// Whether `workflow` can be started here.
    ///
    /// # Errors
    /// What [`FlowRuntime::start`] finds without opening what durable links hold.
    pub fn check(&self, workflow: &Workflow, params: &Params) -> Result<(), Issues> {
        let plan = self.plan(workflow, params)?;
        Ok(self.folder_of(&plan).map(drop)?)
    }

    /// Has the nodes of a flow under way go on as `workflow` says, if that has the same links: each that is to do something else ends what
    /// it is at, and begins anew with what it keeps. What is on its way stays there. Returns whether they all did within 5 s; if not, also
    /// because one of them would lose what it holds, the flow has to be started again.
    ///
    /// # Errors
    /// As [`FlowRuntime::start`].
    pub async fn renew(
        &self,
        flow: &FlowControl,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<bool, Issues> {
        let plan = self.plan(workflow, params)?;
        if !flow.scope.plan.is_replaceable_by(&plan) || *flow.scope.phase.borrow() != Phase::Running {
            return Ok(false);
        }
        if !flow.renewals.iter().all(|node| node.can_be(&plan.members[node.at])) {
            return Ok(false);
        }
        let renewed = flow.renewals.iter().map(|node| node.give(&plan.members[node.at], PATIENCE));
        Ok(join_all(renewed).await.into_iter().all(|is_renewed| is_renewed))
    }

    /// Starts `workflow` on the tokio executor around: every node as a task of its own, one that computes on a thread of its
    /// own. It blocks while it reads what durable links hold.
    ///
    /// # Errors
    /// Every missing service and wrong parameter; a node that cannot work in a flow; code `flow.folder` for durable links without
    /// [a folder](Self::in_folder), `log.locked` while another process has that, else failing storage.
    ///
    /// # Panics
    /// Outside of a tokio executor.
    pub fn start(&self, workflow: &Workflow, params: &Params) -> Result<Flow, Issues> {
        let plan = self.plan(workflow, params)?;
        let clock = Arc::clone(&self.clock);
        let store = self.store(&plan)?;
        let scope = Arc::new(FlowScope {
            id: RunId::generate(),
            lasting: store.as_ref().map(Store::id),
            others: Mutex::default(),
            fingerprint: format!("{:032x}", workflow.fingerprint()).into(),
            names: plan.members.iter().flat_map(|node| (0..node.replicas).map(|at| node.name(at))).collect(),
            is_over: self.is_over,
            here: plan.members.iter().map(|member| self.has(&member.id)).collect(),
            alone: self.part.as_ref().is_some_and(|part| part.alone),
            plan,
            clock,
            phase: watch::Sender::new(Phase::Running),
            goes_on: AtomicBool::new(false),
            tokio: Handle::current(),
        });
        let members = &scope.plan.members;
        let wiring = Wiring::new(&scope, store.as_ref())?;
        let Wiring { nodes, gauges, offers, fetches, renewals, .. } = wiring;
        let mut figures: Vec<_> =
            nodes.iter().map(|node| (node.at, Arc::clone(&node.losses.figures))).collect();
        // Replicas are counted together.
        figures.dedup_by_key(|(at, _)| *at);
        let offers = Arc::new(offers);
        let (mut tasks, mut links) = (JoinSet::new(), JoinSet::new());
        for (fetch, part) in fetches.into_iter().zip(self.part.iter().cycle()) {
            links.spawn(fetch.run(Arc::clone(&part.peers)));
        }
        for member in nodes {
            let (at, name) = (member.at, scope.names[member.slot].clone());
            if let Some(cost) = member.cost.clone() {
                tasks.spawn(async move { (at, name.clone(), run_bounded(name, member, cost).await) });
            } else if members[at].has_thread {
                let done = on_a_thread(&name, member.run())?;
                tasks.spawn(async move { (at, name, done.await) });
            } else {
                tasks.spawn(async move { (at, name, member.run().await) });
            }
        }
        let (gauges, figures, renewals) = (gauges.into(), figures.into(), renewals.into());
        let control = FlowControl { scope, gauges, figures, offers, renewals };
        Ok(Flow { control, tasks, store, keeps: self.keeps, links })
    }
}

impl FlowRuntime {
    /// Where the durable links of its workflow lie.
    #[cfg(feature = "isolated")]
    pub(super) fn folder(&self) -> Option<&Path> {
        self.folder.as_deref()
    }

    /// Whether what a flow kept stays when it has ended.
    #[cfg(feature = "isolated")]
    pub(super) fn keeps(&self) -> bool {
        self.keeps
    }

    /// Whether `node` works in this process.
    fn has(&self, node: &Text) -> bool {
        self.part.as_ref().is_none_or(|part| part.nodes.contains(node))
    }

    fn plan(&self, workflow: &Workflow, params: &Params) -> Result<FlowPlan, Issues> {
        FlowPlan::new(workflow, &self.services, params, |node| self.has(node))
    }

    /// The durable links of a flow, and for nodes that are alone which of them are here: what others hold is not here either.
    fn described(&self, plan: &FlowPlan) -> String {
        let part = self.part.iter().filter(|part| part.alone).flat_map(|part| part.nodes.iter());
        let here: String = part.map(|node| format!("{node:?} here\n")).collect();
        wiring::described(plan) + &here
    }

    /// What the durable links of a flow hold, if it has any.
    fn store(&self, plan: &FlowPlan) -> Result<Option<Store>> {
        let joins = self.part.as_ref().is_some_and(|part| !part.alone);
        let open = if joins { Store::join } else { Store::open };
        self.folder_of(plan)?.map(|folder| open(folder, &self.described(plan))).transpose()
    }

    /// Where the durable links of a flow lie, if it has any. Other ones that lie there are not forgotten in silence.
    fn folder_of(&self, plan: &FlowPlan) -> Result<Option<&Path>> {
        if let Some(folder) = &self.folder {
            Store::check(folder, &self.described(plan))?;
        }
        let Some(link) = plan.links.iter().find(|link| link.link.qos == Qos::Durable) else {
            return Ok(None);
        };
        let Some(folder) = &self.folder else {
            let node = &plan.members[link.to].id;
            let error = Error::invalid("flow.folder", "a durable link needs a folder for what it holds");
            return Err(error.at(format!("the link to node `{node}`")).with_hint("`FlowRuntime::in_folder`"));
        };
        Ok(Some(folder))
    }
}
