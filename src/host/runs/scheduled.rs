//! The open runs of each schedule, so that a schedule can avoid overlapping runs.

use kailash_core::{Result, RunId};
use kailash_runtime::Summary;

use super::{RunOrigin, Runs, State, SubmitKey, Submitter, others::PAGE};

/// What the route of a scheduled run starts with.
const ROUTE_PREFIX: &str = "schedule ";

impl Submitter {
    /// The schedule `name`.
    pub(crate) fn schedule(name: &str) -> Self {
        Self::internal(format!("{ROUTE_PREFIX}{name}"))
    }
}

impl State {
    /// Notes a run that is known from its journal, if a schedule started it and it is open.
    pub(super) fn note_scheduled(&mut self, summary: &Summary) {
        if summary.end.is_none()
            && let Some(origin) = RunOrigin::from_labels(&summary.labels)
            && let Some(name) = origin.route.strip_prefix(ROUTE_PREFIX)
        {
            self.add_scheduled(name, summary.run);
        }
    }

    fn add_scheduled(&mut self, name: &str, run: RunId) {
        let runs = self.runs_by_schedule.entry(name.into()).or_default();
        // Only before the set grows, so that the cost for each run is constant.
        if runs.len() == runs.capacity() {
            runs.retain(|run| self.table.is_open(*run));
            runs.reserve(runs.len());
        }
        runs.insert(run);
    }
}

impl Runs {
    /// Reads the runs that the cluster has now, if it keeps the journals.
    ///
    /// # Errors
    /// Kind `Unavailable` without a majority; damage in storage.
    pub(in crate::host) async fn learn_all(&self) -> Result<()> {
        let Some((_, journals)) = self.in_cluster() else { return Ok(()) };
        journals.catch_up().await?;
        let runs = self.everything().await?;
        for page in runs.chunks(PAGE) {
            for &run in page {
                if self.head(run).is_err()
                    && let Err(error) = self.look_at(run, true).await
                {
                    tracing::debug!(%run, %error, "cannot read the journal of a run");
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    pub(in crate::host) fn add_scheduled(&self, name: &str, run: RunId) {
        self.lock().add_scheduled(name, run);
    }

    /// A run of the schedule `name` that has not ended.
    pub(in crate::host) fn open_scheduled(&self, name: &str) -> Option<RunId> {
        let state = self.lock();
        state.runs_by_schedule.get(name)?.iter().copied().find(|run| state.table.is_open(*run))
    }

    /// Whether a run was submitted with `key`.
    pub(in crate::host) fn knows_key(&self, key: SubmitKey) -> bool {
        !matches!(self.lock().table.submitted(key), Ok(None))
    }
}
