//! What a schedule checks before it submits a run: its open runs, its earlier keys, and where the run may execute.

use kailash_core::{Result, RunId, Workflow, locks::MutexExt};
use kailash_runtime::Summary;

use super::{RunOrigin, Runs, RunsState, SubmitKey, Submitter, cluster};

/// The prefix of the route of a scheduled run.
const ROUTE_PREFIX: &str = "schedule ";

impl Submitter {
    /// Returns the submitter for the schedule `name`.
    pub fn schedule(name: &str) -> Self {
        Self::internal(format!("{ROUTE_PREFIX}{name}"))
    }
}

impl RunsState {
    /// Tracks a run that was loaded from its journal, if a schedule started it and it is open.
    pub(super) fn track_scheduled(&mut self, summary: &Summary) {
        if summary.end.is_none()
            && let Some(origin) = RunOrigin::from_labels(&summary.labels)
            && let Some(name) = origin.route.strip_prefix(ROUTE_PREFIX)
        {
            self.add_scheduled(name, summary.run);
        }
    }

    fn add_scheduled(&mut self, name: &str, run: RunId) {
        let runs = self.runs_by_schedule.entry(name.into()).or_default();
        // Prune only before the set grows, so that the amortized cost per run is constant.
        if runs.len() == runs.capacity() {
            runs.retain(|run| self.table.is_open(*run));
            runs.reserve(runs.len());
        }
        runs.insert(run);
    }
}

impl Runs {
    #[doc(hidden)]
    pub fn add_scheduled(&self, name: &str, run: RunId) {
        self.0.store.state.locked().add_scheduled(name, run);
    }

    /// Returns a run of the schedule `name` that has not ended.
    #[doc(hidden)]
    pub fn open_scheduled(&self, name: &str) -> Option<RunId> {
        let state = self.0.store.state.locked();
        state.runs_by_schedule.get(name)?.iter().copied().find(|run| state.table.is_open(*run))
    }

    /// Returns whether a run was submitted with `key`.
    #[doc(hidden)]
    pub fn has_key(&self, key: SubmitKey) -> bool {
        !matches!(self.0.store.state.locked().table.run_for_key(key), Ok(None))
    }

    /// Returns whether the cluster stores the journals, so that every host tracks every run.
    #[doc(hidden)]
    pub fn is_in_cluster(&self) -> bool {
        self.0.store.is_in_cluster()
    }

    /// Loads the current runs of the cluster, if it stores the journals.
    #[doc(hidden)]
    pub async fn discover_all(&self) -> Result<()> {
        cluster::discover_all(&self.0.store).await
    }

    /// Checks that this host may execute every node of `workflow`.
    #[doc(hidden)]
    pub fn check_place(&self, workflow: &Workflow) -> Result<()> {
        self.0.starter.place.check_executor(workflow)
    }

    /// Checks that the journal of a new run of `workflow` reaches no member outside its zones.
    #[doc(hidden)]
    pub fn check_journal_zones(&self, workflow: &Workflow) -> Result<()> {
        self.0.starter.place.check_journal_zones(workflow)
    }
}
