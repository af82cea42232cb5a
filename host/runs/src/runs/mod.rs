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
//! # Parts
//!
//! [`Runs`] is a handle to these parts, with its methods in `commands`, `queries`, `search` and `retry`. Those for
//! a program that embeds the host are in `caller`, `durable_run` and `ending`.
//! A part holds only parts above it.
//!
//! | Part | File | Job |
//! |---|---|---|
//! | `RunStore` | `store` | has the state and the journals; see `table`, `run_storage`, `recovery` and `quarantine` |
//! | `DrainGate` | `drain` | rejects new runs at shutdown, and waits for the active ones |
//! | `PlaceCheck` | `place` | keeps runs off hosts that break their rules |
//! | `RunAdmission` | `admission` | grants permits |
//! | `RunExecutor` | `completion` | drives a run, and records its outcome |
//! | `RunReplayer` | `replay` | rebuilds a workflow or an outcome from the journal |
//! | `RunStarter` | `start` | checks limits and idempotency keys, and starts a run |
//! | `RunResumer` | `resume` | resumes a run for a timer, a request or the `backlog` |
//! | `SignalDelivery`, `RunCanceller` | `signal`, `cancel` | reach an active or suspended run |
//! | `RunRetention` | `retention` | deletes ended runs |
//! | `RunHandOver` | `cluster/hand_over` | moves a run to another host |
//!
//! The rest of `cluster/` is behind the trait `ClusterProtocol`, which does nothing on a single host.

mod admission;
mod backlog;
mod caller;
mod cancel;
mod cluster;
mod commands;
mod completion;
mod detached;
mod drain;
mod durable_run;
mod ending;
mod label;
mod links;
mod local_journal;
mod metrics;
mod node_launcher;
mod origin;
mod outcome;
mod place;
mod quarantine;
mod queries;
mod recovery;
mod replay;
mod result_store;
mod resume;
mod retention;
mod retry;
mod run_limiter;
mod run_storage;
mod scheduled_runs;
mod search;
mod service;
mod signal;
mod start;
mod store;
mod submit;
mod table;

use std::{
    collections::{HashMap, HashSet},
    path::Path,
    sync::{Arc, Weak},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, SyncBox, Text};
use kailash_host_base::{
    audit::AuditLog, clock::HostClock, config::RunsSection, run_usage::RunUsageRecorder, trace::Spans,
    unusable_files::UnusableFiles,
};
use kailash_runtime::{RunControl, Runtime};
use tokio::sync::watch;

use self::{
    admission::RunAdmission,
    caller::WaitingCaller,
    cancel::RunCanceller,
    completion::{RunExecutor, RunStop},
    drain::DrainGate,
    place::PlaceCheck,
    replay::RunReplayer,
    resume::RunResumer,
    retention::RunRetention,
    signal::SignalDelivery,
    start::RunStarter,
    store::RunStore,
    table::RunTable,
};
pub use self::{
    cluster::RunHandOver,
    durable_run::DurableRun,
    links::RunLinks,
    metrics::RunMetrics,
    origin::{RunOccasion, RunOrigin, Submitter},
    outcome::RunOutcome,
    place::{RunHosts, satisfies_place},
    result_store::ResultStore,
    resume::flatten_error,
    retry::RetryRequest,
    run_storage::RunStorage,
    search::{BriefError, RunFacts, RunQuery},
    service::RunService,
    submit::{ExecutedRun, Request, SubmitError, SubmittedRun},
    table::{Filter, RunSummary, SubmitKey},
};
use crate::workflows::Workflows;

/// A handle to the runs of a host.
#[derive(Clone)]
pub struct Runs(Arc<SyncBox<Inner>>);

/// A weak handle to the runs of a host.
pub struct WeakRuns(Weak<SyncBox<Inner>>);

impl WeakRuns {
    /// Returns the runs, unless they have been dropped.
    pub fn upgrade(&self) -> Option<Runs> {
        self.0.upgrade().map(Runs)
    }
}

struct Inner {
    store: Arc<RunStore>,
    gate: Arc<DrainGate>,
    starter: Arc<RunStarter>,
    resumer: Arc<RunResumer>,
    replayer: Arc<RunReplayer>,
    signals: Arc<SignalDelivery>,
    canceller: Arc<RunCanceller>,
    retention: RunRetention,
    hand_over: RunHandOver,
}

/// The state that the parts share. The module documentation explains how to read it.
#[derive(Default)]
struct RunsState {
    /// The status, timer and idempotency key of each run.
    table: RunTable,
    /// The runs that this host is driving.
    active: HashMap<RunId, ActiveRun>,
    /// The callers in this process that execute a run and wait for its end.
    callers: HashMap<RunId, WaitingCaller>,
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

/// Where the starts and the ends of runs are reported.
pub struct RunObservers {
    /// Counts runs and nodes.
    pub metrics: RunMetrics,
    /// Traces runs and nodes.
    pub spans: Spans,
    /// Records the use of workflows.
    pub usage: RunUsageRecorder,
    /// The audit log.
    pub audit: AuditLog,
}

impl Runs {
    /// Creates an empty set of runs.
    #[doc(hidden)]
    pub fn new(
        runtime: Arc<dyn Runtime>,
        storage: Option<RunStorage>,
        workflows: Workflows,
        RunObservers { metrics, spans, usage, audit }: RunObservers,
        limits: &RunsSection,
        clock: HostClock,
        hosts: Option<RunHosts>,
    ) -> Self {
        let store = Arc::new(RunStore::new(storage, clock));
        let gate = Arc::new(DrainGate::default());
        let journal_cluster = store.cluster_storage().map(|storage| storage.coordinator.clone());
        let place = Arc::new(PlaceCheck { hosts, journal_cluster });
        let admission = Arc::new(RunAdmission::new(Arc::clone(&store), limits));
        let executor = Arc::new(RunExecutor {
            store: Arc::clone(&store),
            gate: Arc::clone(&gate),
            runtime: Arc::clone(&runtime),
            workflows: workflows.clone(),
            metrics: metrics.clone(),
            usage,
        });
        let replayer = Arc::new(RunReplayer { store: Arc::clone(&store), runtime, workflows });
        let starter = Arc::new(RunStarter {
            store: Arc::clone(&store),
            gate: Arc::clone(&gate),
            admission: Arc::clone(&admission),
            executor: Arc::clone(&executor),
            place: Arc::clone(&place),
            spans,
            audit,
            max_suspended: limits.max_suspended,
        });
        let resumer = Arc::new(RunResumer {
            store: Arc::clone(&store),
            gate: Arc::clone(&gate),
            admission: Arc::clone(&admission),
            replayer: Arc::clone(&replayer),
            place: Arc::clone(&place),
            executor,
        });
        let signals =
            Arc::new(SignalDelivery { store: Arc::clone(&store), resumer: Arc::clone(&resumer), admission });
        let canceller = Arc::new(RunCanceller {
            store: Arc::clone(&store),
            gate: Arc::clone(&gate),
            resumer: Arc::clone(&resumer),
            metrics,
        });
        let retention = RunRetention { store: Arc::clone(&store) };
        let hand_over = RunHandOver {
            store: Arc::clone(&store),
            gate: Arc::clone(&gate),
            resumer: Arc::clone(&resumer),
            replayer: Arc::clone(&replayer),
            place,
        };
        let inner =
            Inner { store, gate, starter, resumer, replayer, signals, canceller, retention, hand_over };
        Self(Arc::new(SyncBox::new(inner)))
    }

    /// Returns the runtime that executes the runs.
    #[doc(hidden)]
    pub fn runtime(&self) -> &Arc<dyn Runtime> {
        &self.0.starter.executor.runtime
    }

    /// Returns the part that moves runs between hosts.
    #[doc(hidden)]
    pub fn hand_over(&self) -> &RunHandOver {
        &self.0.hand_over
    }

    /// Loads the runs of the local journal in `folder`.
    #[doc(hidden)]
    pub async fn recover(&self, folder: &Path, unusable: &UnusableFiles) -> Result<()> {
        recovery::recover(&self.0.store, folder, unusable).await
    }

    #[doc(hidden)]
    pub fn downgrade(&self) -> WeakRuns {
        WeakRuns(Arc::downgrade(&self.0))
    }
}

fn unknown(run: RunId) -> Error {
    Error::missing("run.unknown", format!("there is no run {run}"))
}

fn stopping() -> Error {
    Error::new(ErrorKind::Unavailable, "host.stopping", "the host is stopping")
        .with_retry(Retry::After(Duration::from_secs(5)))
}
