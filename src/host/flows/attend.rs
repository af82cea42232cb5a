//! One flow, kept running: started anew after a failure, for as long as somebody wants it.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Workflow,
    exec::{Clock, SystemClock, Timestamp},
    validate::Issue,
    workflow::Params,
};
use kailash_runtime::{FlowControl, NodeStats};
use tokio::{
    sync::watch,
    task::{JoinSet, spawn_blocking},
};
use tokio_util::sync::CancellationToken;

use super::{
    metrics::{FlowFigures, added},
    peers::HostPeers,
    starter::{Control, Starter},
    state::{FlowState, Noted, Standing},
    store::{Order, Store, Wanted},
};
use crate::host::supervise::Restarts;

/// How many notes are kept of a flow.
const MAX_NOTES: usize = 100;

/// A flow and who attends to it.
pub(super) struct Attended {
    name: Text,
    /// What runs, or is to run with the next start.
    what: Mutex<Arc<What>>,
    stop: CancellationToken,
    told: Mutex<Told>,
    /// How far whoever attends to it is.
    phase: watch::Sender<Phase>,
}

/// What a flow is to do.
pub(super) struct What {
    pub(super) order: Order,
    /// The workflow that was ordered, if it is there, and its parameters.
    pub(super) workflow: Option<(Workflow, Params)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Begins,
    /// It was started once, or could not be.
    Settled,
    /// Nobody attends to it any more.
    Over,
}

struct Told {
    standing: Standing,
    since: Timestamp,
    restarts: u32,
    results: Map,
    control: Option<Control>,
    /// What gives other hosts what they want, where they do not ask for it over HTTP.
    serving: JoinSet<()>,
    /// What its nodes had counted when it was last started again.
    before: Vec<NodeStats>,
    notes: VecDeque<Noted>,
}

impl Told {
    fn nodes(&self) -> Vec<NodeStats> {
        self.control.as_ref().map(Control::figures).unwrap_or_default()
    }

    /// Notes what happened.
    fn note(&mut self, what: String) {
        if self.notes.len() == MAX_NOTES {
            self.notes.pop_front();
        }
        self.notes.push_back(Noted { at: now(), what });
    }

    /// Notes that the flow was started, perhaps again.
    fn started(&mut self, control: Control, serving: JoinSet<()>) {
        self.serving = serving;
        self.before = added(self.nodes(), &self.before);
        self.control = Some(control);
    }
}

/// Why a flow does not run.
struct Failure {
    error: Error,
    /// Whether it may run if it is started again.
    passes: bool,
}

impl Attended {
    fn new(name: Text, what: What, standing: Standing, phase: Phase) -> Self {
        let (restarts, results, control, serving) = (0, Map::new(), None, JoinSet::new());
        let (since, before, notes) = (now(), Vec::new(), VecDeque::new());
        let told = Mutex::new(Told { standing, since, restarts, results, control, serving, before, notes });
        let (stop, phase) = (CancellationToken::new(), watch::Sender::new(phase));
        Self { name, what: Mutex::new(Arc::new(what)), stop, told, phase }
    }

    /// Keeps a flow running, if that is wanted.
    pub(super) fn begin(
        name: Text,
        (starter, peers): (Starter, Option<Arc<HostPeers>>),
        what: What,
        store: Arc<Store>,
    ) -> Arc<Self> {
        let (standing, phase) = match what.order.wanted {
            Wanted::Running => (Standing::Running, Phase::Begins),
            Wanted::Stopped => (Standing::Stopped, Phase::Over),
            // Other hosts may still want what it gave, or have to hear that it has ended.
            Wanted::Ended if what.order.is_shared() => (Standing::Running, Phase::Begins),
            Wanted::Ended => (Standing::Ended, Phase::Over),
        };
        let this = Arc::new(Self::new(name, what, standing, phase));
        if phase == Phase::Begins {
            let attended = Arc::clone(&this);
            tokio::spawn(async move {
                attended.attend(&starter, peers.as_deref()).await;
                if attended.lock().standing == Standing::Ended {
                    let (name, order) = (attended.name.clone(), attended.what().order.clone());
                    let kept = spawn_blocking(move || store.end(&name, order)).await;
                    if let Ok(Err(error)) = kept {
                        tracing::warn!(flow = %attended.name, %error, "that it has ended is not kept");
                    }
                }
                attended.phase.send_replace(Phase::Over);
            });
        }
        this
    }

    /// A flow that cannot even be tried.
    pub(super) fn lost(name: Text, order: Order, error: &Error) -> Arc<Self> {
        let this = Self::new(name, What { order, workflow: None }, Standing::Failed, Phase::Over);
        this.stand(Standing::Failed, &error.to_string());
        Arc::new(this)
    }

    fn what(&self) -> Arc<What> {
        Arc::clone(&self.what.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Has a flow that runs go on as `what` says. Returns whether that is possible without a new start.
    pub(super) async fn renew(&self, starter: &Starter, what: What) -> bool {
        let control = match &*self.lock() {
            Told { standing: Standing::Running, control: Some(control), .. } => control.clone(),
            _ => return false,
        };
        let Some((workflow, params)) = &what.workflow else { return false };
        let is_renewed =
            what.order.is_kept_as(&self.what().order) && starter.renew(&control, workflow, params).await;
        if is_renewed {
            let version = what.order.version;
            *self.what.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(what);
            self.lock().note(format!("goes on as version {version}"));
        }
        is_renewed
    }

    async fn attend(&self, starter: &Starter, peers: Option<&HostPeers>) {
        let mut restarts = Restarts::new();
        loop {
            let ended = self.run(starter, peers).await;
            let Failure { error, passes } = match ended {
                Ok((results, true)) => {
                    self.lock().results = results;
                    return self.stand(Standing::Ended, "");
                }
                Ok(_) => return self.stand(Standing::Stopped, ""),
                Err(_) if self.stop.is_cancelled() => return self.stand(Standing::Stopped, ""),
                Err(failure) => failure,
            };
            self.stand(Standing::Failed, &error.to_string());
            if !passes {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(restarts.wait(error)) => self.lock().restarts += 1,
                () = self.stop.cancelled() => return self.stand(Standing::Stopped, ""),
            }
            restarts.begin();
        }
    }

    /// Runs it once. Gives its results, and whether they are all that it will ever give.
    async fn run(&self, starter: &Starter, peers: Option<&HostPeers>) -> Result<(Map, bool), Failure> {
        let (starter, what) = (starter.clone(), self.what());
        // What durable links hold is read.
        let started = spawn_blocking(move || match &what.workflow {
            Some((workflow, params)) => starter.start(workflow, params),
            None => Err(Error::internal("a flow without its workflow").into()),
        });
        let started = started.await;
        let started =
            started.unwrap_or_else(|error| Err(Error::internal(format!("starting: {error}")).into()));
        let (control, mut ended) = started.map_err(|issues| {
            let kinds = [ErrorKind::Invalid, ErrorKind::Conflict, ErrorKind::Missing];
            // A flow that was given up may have its folder for a while.
            let stays = |issue: &Issue| kinds.contains(&issue.kind) && issue.code != "log.locked";
            let passes = !issues.errors().any(stays);
            Failure { passes, error: issues.into() }
        })?;
        let serving = match (&control, peers) {
            (Control::Here(control), Some(peers)) => peers.serve(control),
            _ => JoinSet::new(),
        };
        self.lock().started(control.clone(), serving);
        self.stand(Standing::Running, "");
        let ended = tokio::select! {
            ended = &mut ended => ended,
            () = self.stop.cancelled() => {
                control.stop();
                ended.await
            }
        };
        if !control.has_ended() || ended.is_err() {
            control.close().await;
        }
        // What does not is such as a node that cannot work behind a durable link.
        let passes =
            |error: &Error| error.kind() == ErrorKind::Unavailable || !error.code().starts_with("flow.");
        let failure = |error: Error| Failure { passes: passes(&error), error };
        ended.map(|results| (results, control.has_ended())).map_err(failure)
    }

    fn stand(&self, standing: Standing, why: &str) {
        tracing::info!(flow = %self.name, standing = standing.as_str(), why, "a flow");
        let mut told = self.lock();
        (told.standing, told.since) = (standing, now());
        told.note(if why.is_empty() { standing.as_str().to_owned() } else { format!("failed: {why}") });
        drop(told);
        self.phase.send_modify(|phase| *phase = (*phase).max(Phase::Settled));
    }

    /// Waits until it is known whether the flow could be started.
    pub(super) async fn settled(&self) {
        self.reached(Phase::Settled).await;
    }

    /// Stops the flow, and waits until it has. What is under way after `patience` is given up.
    pub(super) async fn stop(&self, patience: Duration) {
        self.stop.cancel();
        if tokio::time::timeout(patience, self.reached(Phase::Over)).await.is_err() {
            tracing::warn!(flow = %self.name, "the flow did not stop in time: what is under way is given up");
            if let Some(control) = &self.lock().control {
                control.cancel();
            }
            // Work that does not look whether it may go on cannot be ended.
            drop(tokio::time::timeout(patience, self.reached(Phase::Over)).await);
        }
        let (control, serving) = {
            let mut told = self.lock();
            (told.control.clone(), std::mem::take(&mut told.serving))
        };
        drop(serving);
        if let Some(control) = control {
            control.close().await;
        }
    }

    async fn reached(&self, phase: Phase) {
        // The sender is a part of this.
        drop(self.phase.subscribe().wait_for(|now| *now >= phase).await);
    }

    /// Whether `secret` is that of the flow.
    pub(super) fn admits(&self, secret: &str) -> bool {
        self.what().order.elsewhere.admits(secret)
    }

    /// What gives other hosts what is on its links.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `flow.away`, while it does not run.
    pub(super) fn links(&self) -> Result<FlowControl> {
        let away = || Error::new(ErrorKind::Unavailable, "flow.away", "the flow does not run here now");
        match &self.lock().control {
            Some(Control::Here(control)) => Ok(control.clone()),
            _ => Err(away()),
        }
    }

    pub(super) fn state(&self) -> FlowState {
        let (what, told) = (self.what(), self.lock());
        FlowState {
            name: self.name.clone(),
            version: what.order.version,
            hosts: what.order.elsewhere.hosts.clone(),
            standing: told.standing,
            since: told.since,
            restarts: told.restarts,
            results: told.results.clone(),
            nodes: told.nodes(),
            notes: told.notes.iter().cloned().collect(),
        }
    }

    /// What the metrics tell of it.
    pub(super) fn figures(&self) -> FlowFigures {
        let told = self.lock();
        let (runs, nodes) = (told.standing == Standing::Running, added(told.nodes(), &told.before));
        FlowFigures { name: self.name.clone(), runs, restarts: told.restarts, nodes }
    }

    fn lock(&self) -> MutexGuard<'_, Told> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn now() -> Timestamp {
    SystemClock::default().now()
}
