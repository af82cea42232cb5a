//! The runs of a host: submitted, followed, put aside, woken, recalled, forgotten. Where the cluster keeps the journals, those of
//! the other hosts are known too, and taken over.
//!
//! ```text
//! submit ──admission──> live ──ends──> ended (journal, table)
//!   │ waits              │ ^
//!   │                    v │ timer, signal
//!   └─ same key       suspended (journal, table)
//! ```

mod cancel;
mod catch_up;
mod drain;
mod ended;
mod follow;
mod forget;
mod kept;
mod local_journal;
mod origin;
mod others;
mod places;
mod quarantine;
mod recall;
mod recover;
mod reserve;
mod scheduled;
mod signal;
mod submit;
mod table;
mod taking;
mod wake;

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus, Text,
    exec::{Priority, Timestamp},
};
use kailash_runtime::{HistoryEntry, ResumeCondition, RunControl, Runtime};
use tokio::sync::{Notify, watch};
use tokio_util::task::{TaskTracker, task_tracker::TaskTrackerToken};

pub(crate) use self::origin::Submitter;
pub(super) use self::{catch_up::Ramp, kept::Kept};
pub use self::{
    ended::Ended,
    origin::RunOrigin,
    submit::{Executed, Refused, Request, Submitted},
    table::{Filter, Head, SubmitKey},
};
use self::{places::Places, table::Table};
use super::{
    audit::AuditLog, clock::HostClock, config::RunsSection, latencies::Latencies, metrics::Metrics,
    trace::Spans, workflows::Workflows,
};

/// A handle to the runs of a host.
#[derive(Clone)]
pub struct Runs(Arc<Inner>);

/// A handle that keeps nothing alive.
pub(super) struct WeakRuns(Weak<Inner>);

impl WeakRuns {
    pub(super) fn upgrade(&self) -> Option<Runs> {
        self.0.upgrade().map(Runs)
    }
}

struct Inner {
    runtime: Arc<dyn Runtime>,
    kept: Option<Kept>,
    workflows: Workflows,
    metrics: Metrics,
    spans: Spans,
    latencies: Latencies,
    audit: AuditLog,
    clock: HostClock,
    state: Mutex<State>,
    /// Told when a run begins, ends or is put aside.
    changed: Notify,
    /// Told when there is a new timer.
    timer: Notify,
    /// One for each run that may be under way.
    places: Places,
    max_waiting: usize,
    max_suspended: usize,
    waiting: AtomicUsize,
    /// Whether no more runs are taken. Set under the lock of the state.
    draining: AtomicBool,
    /// Everything that is on its way to begin a run, or drives one.
    tasks: TaskTracker,
}

#[derive(Default)]
struct State {
    table: Table,
    live: HashMap<RunId, Live>,
    /// The runs that other hosts drive now, and which.
    elsewhere: HashMap<RunId, Text>,
    /// The runs of the cluster that cannot go on here, but perhaps at another host, and how many records each had.
    unfit: HashMap<RunId, u64>,
    /// The runs for which the key of a request is being taken.
    reserving: HashSet<RunId>,
    /// The runs that count against the limit of each key. Some may have ended since.
    runs_by_key: HashMap<Text, HashSet<RunId>>,
    /// The open runs of each schedule. Some may have ended since.
    runs_by_schedule: HashMap<Text, HashSet<RunId>>,
    /// The last runs that ended, where no journal keeps them.
    remembered: std::collections::VecDeque<Arc<Ended>>,
}

/// A run under way.
#[derive(Clone)]
struct Live {
    control: RunControl,
    ended: watch::Receiver<Option<Arc<Ended>>>,
}

impl Runs {
    /// No runs yet.
    pub(super) fn new(
        runtime: Arc<dyn Runtime>,
        kept: Option<Kept>,
        workflows: Workflows,
        (metrics, spans, latencies, audit): (Metrics, Spans, Latencies, AuditLog),
        limits: &RunsSection,
        clock: HostClock,
    ) -> Self {
        Self(Arc::new(Inner {
            runtime,
            kept,
            workflows,
            metrics,
            spans,
            latencies,
            audit,
            clock,
            state: Mutex::default(),
            changed: Notify::new(),
            timer: Notify::new(),
            places: Places::new(limits.max_running),
            max_waiting: limits.max_waiting,
            max_suspended: limits.max_suspended,
            waiting: AtomicUsize::new(0),
            draining: AtomicBool::new(false),
            tasks: TaskTracker::new(),
        }))
    }

    pub(super) fn downgrade(&self) -> WeakRuns {
        WeakRuns(Arc::downgrade(&self.0))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The run at a glance.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`.
    pub fn head(&self, run: RunId) -> Result<Head> {
        self.lock().table.get(run).cloned().ok_or_else(|| unknown(run))
    }

    /// The runs that `filter` names, the newest first, at most `limit`.
    #[must_use]
    pub fn list(&self, filter: &Filter, limit: usize) -> Vec<(RunId, Head)> {
        self.list_of(filter, limit, |_| true)
    }

    /// [`Runs::list`] among the runs of some workflows.
    pub(crate) fn list_of(
        &self,
        filter: &Filter,
        limit: usize,
        workflows: impl Fn(&str) -> bool,
    ) -> Vec<(RunId, Head)> {
        let state = self.lock();
        let wanted = state.table.list(filter).filter(|(_, head)| workflows(&head.workflow));
        wanted.take(limit).map(|(run, head)| (run, head.clone())).collect()
    }

    /// How many runs stand as `status`; of those that run, only this host's.
    #[must_use]
    pub fn count(&self, status: RunStatus) -> usize {
        let state = self.lock();
        let elsewhere = if status == RunStatus::Running { state.elsewhere.len() } else { 0 };
        state.table.count(status).saturating_sub(elsewhere)
    }

    /// What a suspended run waits for.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; damage in storage.
    pub async fn waits_for(&self, run: RunId) -> Result<Option<ResumeCondition>> {
        match &self.0.kept {
            Some(kept) => Ok(self.0.clock.shown(kept.journal.summary(run).await?.wait)),
            None => Ok(None),
        }
    }

    /// What happened in a run, from position `from` of its journal on, at most `limit`; nothing without a journal.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; damage in storage.
    pub async fn history(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<HistoryEntry>> {
        self.head(run)?;
        match &self.0.kept {
            Some(kept) => kept.journal.history_page(run, from, limit).await,
            None => Ok(Vec::new()),
        }
    }

    /// Whether runs wait because the journal takes nothing for now, most often because its disk is full.
    #[must_use]
    pub fn wait_for_journal(&self) -> bool {
        self.0.kept.as_ref().is_some_and(|kept| kept.journal.is_blocked())
    }

    /// Whether no more runs are taken, because the host stops.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.0.draining.load(Ordering::Acquire)
    }

    /// What keeps the host from coming to rest while a run begins; none once it takes no more. Called under the lock of
    /// the state.
    fn enter(&self, _locked: &State) -> Option<TaskTrackerToken> {
        (!self.is_draining()).then(|| self.0.tasks.token())
    }

    /// How urgent a run is.
    fn priority(&self, run: RunId) -> Priority {
        self.lock().table.get(run).map(|head| head.priority).unwrap_or_default()
    }

    /// The wall-clock time, for records.
    fn now(&self) -> Timestamp {
        self.0.clock.wall()
    }

    /// The time of timers: [`Head::until`] is compared with it.
    fn timer_now(&self) -> Timestamp {
        self.0.clock.timer_now()
    }
}

fn unknown(run: RunId) -> Error {
    Error::missing("run.unknown", format!("there is no run {run}"))
}

fn stopping() -> Error {
    Error::new(ErrorKind::Unavailable, "host.stopping", "the host is stopping")
        .with_retry(Retry::After(std::time::Duration::from_secs(5)))
}
