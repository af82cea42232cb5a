//! What a schedule checks before it submits a run: its open runs, its earlier keys, and where the run may execute.

use kailash_core::{
    Error, Result, RunId, RunStatus, Workflow, exec::Timestamp, locks::MutexExt, workflow::Params,
};
use kailash_runtime::{RunError, Summary};

use super::{BriefError, Filter, RunOrigin, Runs, RunsState, SubmitKey, Submitter, cluster};

/// The prefix of the route of a scheduled run.
pub(super) const ROUTE_PREFIX: &str = "schedule ";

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

    /// Returns the latest run of the schedule `name` for `time` that has neither failed nor been cancelled. A run that
    /// was retried counts as its last retry.
    #[doc(hidden)]
    pub fn scheduled_for(&self, name: &str, time: Timestamp) -> Option<RunId> {
        self.last_attempts_for(name, time).into_iter().find(|run| !self.has_failed(*run))
    }

    /// Returns the latest run of `workflow` that the schedule `name` has started for `time`, if it has failed or was
    /// cancelled. A run that was retried counts as its last retry.
    #[doc(hidden)]
    pub fn failed_for(&self, name: &str, time: Timestamp, workflow: &str) -> Option<RunId> {
        let is_of_workflow =
            |run: &RunId| self.summary(*run).is_ok_and(|summary| summary.workflow == workflow);
        self.last_attempts_for(name, time)
            .into_iter()
            .find(is_of_workflow)
            .filter(|run| self.has_failed(*run))
    }

    /// Returns the last retry of each run of the schedule `name` for `time`, the latest run first.
    fn last_attempts_for(&self, name: &str, time: Timestamp) -> Vec<RunId> {
        let trigger = Submitter::schedule(name).route;
        let candidates: Vec<RunId> = {
            let state = self.0.store.state.locked();
            let all = Filter::default();
            let runs = state.table.list(&all);
            let own =
                runs.filter(|(.., facts)| facts.logical_time == Some(time) && *facts.trigger == *trigger);
            own.map(|(run, ..)| run).collect()
        };
        candidates.into_iter().map(|run| self.last_retry_of(run)).collect()
    }

    fn has_failed(&self, run: RunId) -> bool {
        self.summary(run)
            .is_ok_and(|summary| matches!(summary.status, RunStatus::Failed | RunStatus::Cancelled))
    }

    /// Returns the time that `run` is for, if it was given one.
    #[must_use]
    pub fn time_of(&self, run: RunId) -> Option<Timestamp> {
        self.0.store.state.locked().table.facts_mut(run)?.logical_time
    }

    /// Returns the latest time for which the schedule `name` has a run.
    #[doc(hidden)]
    pub fn last_scheduled_time(&self, name: &str) -> Option<Timestamp> {
        let trigger = Submitter::schedule(name).route;
        let state = self.0.store.state.locked();
        let all = Filter::default();
        let own = state.table.list(&all).filter(|(.., facts)| *facts.trigger == *trigger);
        own.filter_map(|(.., facts)| facts.logical_time).max()
    }

    /// Returns a later run of the same schedule for the same time, if `run` is a scheduled one.
    pub(super) fn later_attempt(&self, run: RunId) -> Option<RunId> {
        let mut state = self.0.store.state.locked();
        let own = state.table.facts_mut(run)?.clone();
        own.logical_time.filter(|_| own.trigger.starts_with(ROUTE_PREFIX))?;
        let all = Filter::default();
        let mut later = state.table.list(&all).take_while(|(other, ..)| *other > run);
        later
            .find(|(.., facts)| facts.logical_time == own.logical_time && facts.trigger == own.trigger)
            .map(|(run, ..)| run)
    }

    /// Returns the latest ended run of the schedule `name` with its error, if it has one. Only the latest runs of the
    /// host are searched, because this holds the lock that every run needs.
    #[doc(hidden)]
    pub fn last_scheduled_error(&self, name: &str) -> Option<(RunId, BriefError)> {
        const MAX_SEARCHED_RUNS: usize = 10_000;
        let trigger = Submitter::schedule(name).route;
        let state = self.0.store.state.locked();
        let all = Filter::default();
        let mut latest = state.table.list(&all).take(MAX_SEARCHED_RUNS);
        let (run, _, facts) =
            latest.find(|(_, summary, facts)| *facts.trigger == *trigger && summary.status.is_end())?;
        Some((run, facts.error.as_deref()?.clone()))
    }

    /// Refuses a workflow that works only as a flow, which no run could start.
    #[doc(hidden)]
    pub fn check_not_flow(&self, workflow: &Workflow, params: &Params) -> Result<()> {
        let Err(RunError::Refused(issues)) = self.runtime().check(workflow, params) else {
            return Ok(());
        };
        let needs_flow = |code: &str| matches!(code, "node.streams_only" | "connection.stream");
        let Some(issue) = issues.0.iter().find(|issue| needs_flow(&issue.code)) else { return Ok(()) };
        let message = format!(
            "`{}` works only as a flow, because of {}",
            workflow.name(),
            issue.place.as_deref().unwrap_or("its streams")
        );
        Err(Error::invalid("schedule.flow", message).with_hint("`kailash flow deploy` keeps it running"))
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
