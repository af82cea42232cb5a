//! The runs of a host: submission, suspension, resumption, recovery and retention.
//!
//! If the cluster stores the journals, the host also tracks the runs of other hosts and can take them over.
//!
//! ```text
//! submit ──admission──> active ──ends──> ended (journal, table)
//!   │ waits              │ ^
//!   │                    v │ timer, signal
//!   └─ same key       suspended (journal, table)
//! ```
//!
//! # Where a run is
//!
//! One lock guards the collections of `RunsState`. `table` has the status of each run, and the others qualify it:
//!
//! | Status in `table` | Also in | The run |
//! |---|---|---|
//! | none | `reserving` | waits for the cluster to reserve its idempotency key |
//! | `Pending` or `Running` | | is being started or resumed by one task, which holds the claim |
//! | `Pending` | `active` | waits for a permit on this host |
//! | `Running` | `active` | executes on this host |
//! | `Running` | `remote_owner` | executes on another host |
//! | `Suspended` | | is only in its journal, until a timer, the backlog or a request resumes it |
//! | `Suspended` | `incompatible` | cannot resume here, and is left to the other hosts |
//! | ended | `recent_outcomes`, without a journal | remains until it is deleted or evicted |
//! | ended | `keyed_results`, without a journal | remains for its idempotency key, as long as a run with a journal |
//!
//! `runs_by_key` and `runs_by_schedule` are only indexes, and may still contain ended runs.
//!
//! # Files
//!
//! | Subject | Files |
//! |---|---|
//! | Starting a run | `submit`; `run_limiter` (permits), `place` (eligible hosts), `origin` (who started it), `scheduled_runs` (overlap) |
//! | Driving it | `completion`, `outcome`; `replay` (the outcome from the journal) |
//! | Continuing or stopping it | `resume`, `signal`, `cancel`; `detached` (outlives a cancelled caller) |
//! | Host startup and shutdown | `recovery`, `backlog`, `quarantine` (crash loops), `drain` |
//! | Storage | `table` (in memory), `run_storage` (selects the journal), `local_journal`, `label`, `retention` |
//! | Other hosts | `cluster/`, behind the trait `ClusterProtocol`, which does nothing on a single host |

mod backlog;
mod cancel;
mod cluster;
mod completion;
mod detached;
mod drain;
mod label;
mod local_journal;
mod origin;
mod outcome;
mod place;
mod quarantine;
mod recovery;
mod replay;
mod resume;
mod retention;
mod run_limiter;
mod run_storage;
mod scheduled_runs;
mod signal;
mod submit;
mod table;

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus, SyncBox, Text,
    exec::{Priority, Timestamp},
    locks::MutexExt,
};
use kailash_runtime::{HistoryEntry, ResumeCondition, RunControl, Runtime, TimedHistoryEntry};
use tokio::sync::{Notify, watch};
use tokio_util::task::{TaskTracker, task_tracker::TaskTrackerToken};

pub(crate) use self::origin::Submitter;
pub(super) use self::{
    backlog::BacklogRamp, place::RunHosts, resume::flatten_error, run_storage::RunStorage,
};
use self::{completion::RunStop, run_limiter::RunLimiter, table::RunTable};
pub use self::{
    origin::RunOrigin,
    outcome::RunOutcome,
    submit::{ExecutedRun, Request, SubmitError, SubmittedRun},
    table::{Filter, RunSummary, SubmitKey},
};
use super::{
    audit::AuditLog, clock::HostClock, config::RunsSection, metrics::Metrics, run_usage::RunUsageRecorder,
    trace::Spans, workflows::Workflows,
};

#[doc(hidden)]
pub use crate::deprecated::host_runs::*;

/// A handle to the runs of a host.
#[derive(Clone)]
pub struct Runs(Arc<SyncBox<Inner>>);

/// A weak handle to the runs of a host.
pub(super) struct WeakRuns(Weak<SyncBox<Inner>>);

impl WeakRuns {
    pub(super) fn upgrade(&self) -> Option<Runs> {
        self.0.upgrade().map(Runs)
    }
}

struct Inner {
    runtime: Arc<dyn Runtime>,
    storage: Option<RunStorage>,
    workflows: Workflows,
    metrics: Metrics,
    spans: Spans,
    usage: RunUsageRecorder,
    audit: AuditLog,
    clock: HostClock,
    /// `None` without a cluster.
    hosts: Option<RunHosts>,
    state: Mutex<RunsState>,
    /// Notified when a run starts, ends or is suspended.
    changed: Notify,
    /// Notified when a timer is added.
    timer: Notify,
    /// Limits the number of concurrent runs.
    limiter: RunLimiter,
    max_waiting: usize,
    max_suspended: usize,
    waiting: AtomicUsize,
    /// Whether new runs are rejected. Set under the state lock.
    draining: AtomicBool,
    /// Tracks every task that is starting or driving a run.
    tasks: TaskTracker,
}

/// The state that all files of this module share. The module documentation explains how to read it.
#[derive(Default)]
struct RunsState {
    /// The status, timer and idempotency key of each run.
    table: RunTable,
    /// The runs that this host is driving.
    active: HashMap<RunId, ActiveRun>,
    /// The owner of each run that another host is driving.
    remote_owner: HashMap<RunId, Text>,
    /// The clustered runs that this host cannot resume but another host might, each with its record count at the failed
    /// attempt.
    incompatible: HashMap<RunId, u64>,
    /// The runs whose idempotency key is being reserved.
    reserving: HashSet<RunId>,
    /// The runs that count against the limit of each key. Some may have ended since.
    runs_by_key: HashMap<Text, HashSet<RunId>>,
    /// The number of running synchronous function calls of each key with a limit, which count like its runs.
    calls_by_key: HashMap<Text, usize>,
    /// The open runs of each schedule. Some may have ended since.
    runs_by_schedule: HashMap<Text, HashSet<RunId>>,
    /// The outcomes of the most recent runs that have no journal: all on a host without one, and a device's pipelines.
    recent_outcomes: std::collections::VecDeque<Arc<RunOutcome>>,
    /// The older runs of a device's pipelines that have an idempotency key. Only their results are stored.
    keyed_results: HashSet<RunId>,
}

/// A run that this host is driving.
#[derive(Clone)]
struct ActiveRun {
    control: RunControl,
    outcome: watch::Receiver<Option<RunStop>>,
    /// Whether a migration has asked the run to suspend.
    is_moving: bool,
}

impl Runs {
    /// Creates an empty set of runs.
    pub(super) fn new(
        runtime: Arc<dyn Runtime>,
        storage: Option<RunStorage>,
        workflows: Workflows,
        (metrics, spans, usage, audit): (Metrics, Spans, RunUsageRecorder, AuditLog),
        limits: &RunsSection,
        clock: HostClock,
        hosts: Option<RunHosts>,
    ) -> Self {
        Self(Arc::new(SyncBox::new(Inner {
            runtime,
            storage,
            workflows,
            metrics,
            spans,
            usage,
            audit,
            clock,
            hosts,
            state: Mutex::default(),
            changed: Notify::new(),
            timer: Notify::new(),
            limiter: RunLimiter::new(limits.max_running),
            max_waiting: limits.max_waiting,
            max_suspended: limits.max_suspended,
            waiting: AtomicUsize::new(0),
            draining: AtomicBool::new(false),
            tasks: TaskTracker::new(),
        })))
    }

    /// Returns the runtime that executes the runs.
    pub(super) fn runtime(&self) -> &Arc<dyn Runtime> {
        &self.0.runtime
    }

    pub(super) fn downgrade(&self) -> WeakRuns {
        WeakRuns(Arc::downgrade(&self.0))
    }

    /// Returns the storage that has the journal of `run`. A pipeline of a device has none once it has ended.
    fn storage_of(&self, run: RunId) -> Option<&RunStorage> {
        let is_keyed_result = self.0.state.locked().keyed_results.contains(&run);
        self.0.storage.as_ref().filter(|_| !is_keyed_result && self.recent_outcome(run).is_none())
    }

    /// Returns the summary of a run.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`.
    pub fn summary(&self, run: RunId) -> Result<RunSummary> {
        self.0.state.locked().table.get(run).cloned().ok_or_else(|| unknown(run))
    }

    /// Returns at most `limit` runs that match `filter`, newest first.
    #[must_use]
    pub fn list(&self, filter: &Filter, limit: usize) -> Vec<(RunId, RunSummary)> {
        self.list_for_workflows(filter, limit, |_| true)
    }

    /// Like [`Runs::list`], but only for the workflows that `workflows` accepts.
    pub(crate) fn list_for_workflows(
        &self,
        filter: &Filter,
        limit: usize,
        workflows: impl Fn(&str) -> bool,
    ) -> Vec<(RunId, RunSummary)> {
        let state = self.0.state.locked();
        let matching = state.table.list(filter).filter(|(_, summary)| workflows(&summary.workflow));
        matching.take(limit).map(|(run, summary)| (run, summary.clone())).collect()
    }

    /// Returns the number of runs with `status`. For running runs, counts only those of this host.
    #[must_use]
    pub fn count(&self, status: RunStatus) -> usize {
        let state = self.0.state.locked();
        let remote = if status == RunStatus::Running { state.remote_owner.len() } else { 0 };
        state.table.count(status).saturating_sub(remote)
    }

    /// Returns the resume condition of a suspended run.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; damaged storage.
    pub async fn waits_for(&self, run: RunId) -> Result<Option<ResumeCondition>> {
        match self.storage_of(run) {
            Some(storage) => Ok(self.0.clock.to_wall_clock(storage.journal.summary(run).await?.wait)),
            None => Ok(None),
        }
    }

    /// Returns at most `limit` history entries of a run, starting at journal position `from`. Empty without a journal.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; damaged storage.
    pub async fn history(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<HistoryEntry>> {
        Ok(self.timed_history(run, from, limit).await?.into_iter().map(|timed| timed.entry).collect())
    }

    /// Like [`Runs::history`], with the times of the nodes.
    pub(crate) async fn timed_history(
        &self,
        run: RunId,
        from: u64,
        limit: usize,
    ) -> Result<Vec<TimedHistoryEntry>> {
        self.summary(run)?;
        match self.storage_of(run) {
            Some(storage) => storage.journal.timed_history_page(run, from, limit).await,
            None => Ok(Vec::new()),
        }
    }

    /// Returns whether runs are blocked because the journal accepts no writes, usually because its disk is full.
    /// The result log of a device counts as its journal.
    #[must_use]
    pub fn is_blocked_on_journal(&self) -> bool {
        self.0.storage.as_ref().is_some_and(|storage| {
            storage.journal.is_blocked()
                || storage.recorder.as_ref().is_some_and(|recorder| recorder.is_blocked())
        })
    }

    /// Returns whether the host is stopping and rejects new runs.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.0.draining.load(Ordering::Acquire)
    }

    /// Returns a token that delays the shutdown while a run starts, or `None` if the host is draining. Requires the
    /// state lock.
    fn drain_guard(&self, _locked: &RunsState) -> Option<TaskTrackerToken> {
        (!self.is_draining()).then(|| self.0.tasks.token())
    }

    /// Returns the priority of a run.
    fn priority(&self, run: RunId) -> Priority {
        self.0.state.locked().table.get(run).map(|summary| summary.priority).unwrap_or_default()
    }

    /// Returns the wall-clock time, for records.
    fn now(&self) -> Timestamp {
        self.0.clock.wall()
    }

    /// Returns the time that [`RunSummary::until`] is compared with.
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
