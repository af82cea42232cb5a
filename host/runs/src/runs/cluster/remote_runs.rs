//! Tracks the runs of other hosts, and schedules the takeover of runs whose host has failed.
//!
//! ```text
//! journal changed ──> who drives the run? ── this host ──> the local state is newer
//!                        │ another host                   │ no host: the lease has expired
//!                        v                                v
//!                     listed with its status           suspended and due now: the first host with a free permit resumes it
//! ```
//! A suspended run belongs to the host that resumes it. Its previous owner tries at the deadline, the other hosts
//! slightly later.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{Result, Retry, RunId, RunStatus, Text, exec::Timestamp, locks::MutexExt};
use kailash_edge::coordination::{ChangedRuns, Coordinator, Journals, RunDriver, RunOwner};
use tokio_util::sync::CancellationToken;

use super::{ClusterStorage, errors::taken_over};
use crate::runs::{RunStore, RunSummary, RunsState, recovery::to_run_summary};

/// How long changes accumulate between two refreshes, and the maximum time without a refresh.
pub(super) const BATCH_DELAY: Duration = Duration::from_millis(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The time without a quorum after which the other hosts may have declared this host dead.
const QUORUM_LOSS_TIMEOUT: Duration = Duration::from_secs(4);

/// How much later than its owner the other hosts resume a suspended run, in milliseconds.
pub(super) const OWNER_GRACE_MS: i64 = 2000;

/// The timeout for releasing the host's lease at shutdown.
const LEASE_RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// How many runs are read at a time.
const PAGE_SIZE: usize = 1000;

/// The local view of a run that this host does not drive.
#[derive(Debug, PartialEq)]
struct RemoteRunView {
    status: RunStatus,
    until: Option<Timestamp>,
    /// The host that is driving the run.
    owner: Option<Text>,
}

/// Computes the local view of a run that this host does not drive. `jitter_ms` differs between hosts, so that they do
/// not all claim the run at once.
fn remote_view(
    status: RunStatus,
    until: Option<Timestamp>,
    owner: RunOwner,
    now: Timestamp,
    jitter_ms: i64,
) -> RemoteRunView {
    let after = |at: Timestamp, millis| Timestamp::from_unix_millis(at.unix_millis().saturating_add(millis));
    let (status, until, owner) = match (status, owner) {
        (RunStatus::Running, RunOwner::Elsewhere(host)) => (RunStatus::Running, None, Some(host)),
        // The run was interrupted.
        (RunStatus::Running, RunOwner::Gone | RunOwner::Here) => {
            (RunStatus::Suspended, Some(after(now, jitter_ms)), None)
        }
        (RunStatus::Suspended, RunOwner::Elsewhere(_)) => {
            (RunStatus::Suspended, until.map(|until| after(until, OWNER_GRACE_MS + jitter_ms)), None)
        }
        (status, _) => (status, until.map(|until| after(until, jitter_ms)), None),
    };
    RemoteRunView { status, until, owner }
}

/// Tracks the runs of the other hosts, until `stop`. `driver` serves their requests.
pub(in crate::runs) async fn watch_remote_runs(
    store: Arc<RunStore>,
    driver: Arc<dyn RunDriver>,
    coordinator: Option<Coordinator>,
    stop: CancellationToken,
) -> Result<()> {
    let Some(cluster) = store.cluster_storage() else {
        // This host may have stored its journals in the cluster before its restart.
        if let Some(coordinator) = coordinator {
            let warn_if_leader = async {
                Journals::release_stale_lease(&coordinator).await;
                Journals::wait_until_leading_drivers(&coordinator).await?;
                tracing::warn!(
                    target: "kailash::host::runs::cluster::remote_runs",
                    "this leader does not store its journals in the cluster, so old runs there are not deleted; give \
                         all hosts the same `journal.storage`"
                );
                Ok(())
            };
            return stop.run_until_cancelled(warn_if_leader).await.unwrap_or(Ok(()));
        }
        return Ok(());
    };
    let journals = &cluster.journals;
    journals.serve(driver);
    // Catch up on the changes from before this task started.
    let mut missed = cluster.refresh_changed(&store, ChangedRuns::all()).await;
    let mut last_quorum = Instant::now();
    loop {
        let changed = tokio::select! {
            changed = journals.changed() => changed?,
            () = tokio::time::sleep(POLL_INTERVAL) => ChangedRuns::default(),
            () = stop.cancelled() => {
                // Release the lease, so that the other hosts need not wait until this host is declared dead.
                if tokio::time::timeout(LEASE_RELEASE_TIMEOUT, journals.release_lease()).await.is_err() {
                    tracing::debug!(
                        target: "kailash::host::runs::cluster::remote_runs",
                        "cannot release the lease of this host's runs; it expires"
                    );
                }
                return Ok(());
            }
        };
        if journals.has_quorum() {
            last_quorum = Instant::now();
            // The next iteration retries.
            if let Err(error) = journals.ensure_lease().await {
                tracing::debug!(
                    target: "kailash::host::runs::cluster::remote_runs",
                    %error,
                    "this host cannot drive runs yet"
                );
            }
        } else if last_quorum.elapsed() > QUORUM_LOSS_TIMEOUT {
            last_quorum = Instant::now();
            abandon_active_runs(&store);
            journals.discard_lease();
        }
        missed = cluster.refresh_changed(&store, missed.and(changed)).await;
        tokio::time::sleep(BATCH_DELAY).await;
    }
}

/// Abandons all active runs, because they cannot be journaled. They resume on a host that has a quorum.
fn abandon_active_runs(store: &RunStore) {
    let active: Vec<_> = store.state.locked().active.values().map(|active| active.control.clone()).collect();
    if active.is_empty() {
        return;
    }
    let message = "quorum lost: the run resumes on another host, or here when the quorum returns";
    tracing::error!(
        target: "kailash::host::runs::cluster::remote_runs",
        count = active.len(),
        "quorum lost: abandoning the active runs"
    );
    for control in active {
        control.give_up(taken_over(message));
    }
}

/// Loads the current runs of the cluster, if it stores the journals.
///
/// # Errors
/// Kind `Unavailable` without a quorum; damaged storage.
pub(in crate::runs) async fn discover_all(store: &RunStore) -> Result<()> {
    let Some(cluster) = store.cluster_storage() else { return Ok(()) };
    cluster.journals.catch_up().await?;
    let runs = cluster.all_run_ids(store).await?;
    for page in runs.chunks(PAGE_SIZE) {
        for &run in page {
            if store.summary(run).is_err()
                && let Err(error) = cluster.refresh(store, run, true).await
            {
                tracing::debug!(
                    target: "kailash::host::runs::cluster::remote_runs",
                    %run,
                    %error,
                    "cannot read the journal of a run"
                );
            }
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

impl RunsState {
    /// Returns whether another host has driven the run since the last refresh.
    fn has_run_elsewhere(&self, run: RunId, records: u64) -> bool {
        self.remote_owner.contains_key(&run)
            || self.incompatible.get(&run).is_some_and(|before| *before != records)
    }

    /// Stores the view of a run in the table. `new_entry` is set for a run that was not in the table. Returns whether
    /// the run needs another refresh.
    fn update_remote(
        &mut self,
        run: RunId,
        new_entry: Option<RunSummary>,
        (records, ended): (u64, Option<Timestamp>),
        view: RemoteRunView,
    ) -> bool {
        let RemoteRunView { status, until, owner } = view;
        let current = self.table.get(run).map(|entry| entry.status);
        // A pending run is being resumed here, and the resuming task triggers another refresh.
        if self.active.contains_key(&run) || current == Some(RunStatus::Pending) {
            return false;
        }
        if current.is_some() == new_entry.is_some() {
            // Another task has just added the run, perhaps from an older state.
            return true;
        }
        // A run that has since progressed on another host may be resumable here too.
        let is_incompatible = self.incompatible.get(&run) == Some(&records);
        if !is_incompatible {
            self.incompatible.remove(&run);
        }
        let until = until.filter(|_| !is_incompatible);
        match new_entry {
            None => self.table.set(run, status, ended, until),
            Some(entry) => self.table.insert(run, RunSummary { status, until, ended, ..entry }),
        }
        match owner {
            Some(host) => drop(self.remote_owner.insert(run, host)),
            None => drop(self.remote_owner.remove(&run)),
        }
        false
    }
}

impl ClusterStorage {
    /// Refreshes the changed runs. Returns those that could not be read, for a retry.
    async fn refresh_changed(&self, store: &RunStore, changed: ChangedRuns) -> ChangedRuns {
        let mut missed = ChangedRuns::default();
        let mut pending = changed.runs;
        if changed.all {
            match self.all_run_ids(store).await {
                Ok(all) => pending.extend(all),
                Err(error) => {
                    tracing::error!(
                        target: "kailash::host::runs::cluster::remote_runs",
                        %error,
                        "cannot read the journals of the cluster"
                    );
                    missed.all = error.retry() != Retry::Never;
                }
            }
        }
        if changed.drivers {
            let state = store.state.locked();
            pending.extend(state.remote_owner.keys().chain(state.active.keys()));
        }
        while let Some(run) = pending.pop_first() {
            if let Err(error) = self.refresh(store, run, false).await {
                tracing::error!(
                    target: "kailash::host::runs::cluster::remote_runs",
                    %run,
                    %error,
                    "cannot read the journal of a run"
                );
                if error.retry() != Retry::Never {
                    // The remaining runs would fail too.
                    pending.insert(run);
                    missed.runs = pending;
                    break;
                }
            }
            tokio::task::yield_now().await;
        }
        store.changed.notify_waiters();
        store.timer.notify_one();
        missed
    }

    /// Returns the ids of all runs in the journals and in the local table.
    async fn all_run_ids(&self, store: &RunStore) -> Result<Vec<RunId>> {
        let mut all = store.state.locked().table.runs();
        let mut last = None;
        loop {
            let page = self.journal.runs(last, PAGE_SIZE).await?;
            let Some(newest) = page.last() else { return Ok(all) };
            last = Some(*newest);
            all.extend(page);
        }
    }

    /// Refreshes the local state of a run from the cluster. With `only_new`, runs that are already in the table stay
    /// unchanged.
    pub(super) async fn refresh(&self, store: &RunStore, run: RunId, only_new: bool) -> Result<()> {
        // In the other order, a run that resumes here in between would seem to be active under its former owner.
        let active = store.state.locked().active.get(&run).map(|active| active.control.clone());
        let ownership = self.journals.status(run)?;
        let (owner, active) = match (ownership, active) {
            // The run is about to start, on this host or another.
            (Some(ownership), _) if ownership.records == 0 => {
                if ownership.driver == RunOwner::Here && store.state.locked().will_never_start(run) {
                    self.release_key(run);
                }
                return Ok(());
            }
            (None, Some(_)) => return Ok(()),
            (None, None) => {
                // This member may not have applied its own write yet. The run is refreshed again when it has.
                self.journals.wait_for_own_writes().await?;
                if self.journals.status(run)?.is_some() {
                    return Ok(());
                }
                let mut state = store.state.locked();
                // A run that is about to start here has no journal yet.
                if state.table.get(run).is_some_and(|entry| entry.status != RunStatus::Pending) && !only_new {
                    state.table.remove(run);
                    state.remote_owner.remove(&run);
                    state.incompatible.remove(&run);
                }
                return Ok(());
            }
            (Some(ownership), active) => (ownership.driver, active),
        };
        let is_local = owner == RunOwner::Here;
        if is_local {
            let mut state = store.state.locked();
            state.remote_owner.remove(&run);
            // A failure or a cancellation may have been reported before the journal recorded the end.
            let may_differ = |status: RunStatus| status.is_end() && status != RunStatus::Completed;
            if active.is_some() || state.table.get(run).is_some_and(|entry| !may_differ(entry.status)) {
                return Ok(());
            }
        }
        if let Some(active) = active {
            active.give_up(taken_over("this host was declared dead, and the run resumes on another host"));
            return Ok(());
        }
        // The immutable fields are read only once.
        let is_new = match store.state.locked().table.get(run) {
            Some(_) if only_new => return Ok(()),
            entry => entry.is_none(),
        };
        let summary = if is_new { Some(self.journal.summary(run).await?) } else { None };
        let new_entry = summary.as_ref().map(|summary| to_run_summary(summary, store.timer_now()));
        let tail = self.journal.tail(run).await?;
        if tail.wait.is_some()
            && store.state.locked().has_run_elsewhere(run, tail.records)
            && let Some(storage) = &store.storage
        {
            storage.crashes.clear(run);
        }
        if is_local && !is_new && tail.end.is_none() {
            // The end record is still in flight.
            return Ok(());
        }
        let until = tail.wait.as_ref().and_then(|wait| wait.until);
        let view =
            remote_view(tail.status(), until, owner, store.timer_now(), self.journals.jitter_millis(run));
        let ended = tail.end.as_ref().map(|end| end.at);
        let is_stale = store.state.locked().update_remote(run, new_entry, (tail.records, ended), view);
        if is_stale {
            self.journals.touch(run);
        }
        let mut state = store.state.locked();
        if let Some(summary) = &summary {
            state.track_journaled(summary);
        }
        state.table.set_error(run, tail.end.as_ref().and_then(|end| end.error.as_ref()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::Priority;

    use super::*;

    #[test]
    fn an_incompatible_run_is_retried_only_when_its_journal_has_grown() {
        let mut state = RunsState::default();
        let run = RunId::generate();
        let at = Timestamp::from_unix_millis;
        let status = RunStatus::Suspended;
        let until = Some(at(4_000_000_000_000));
        let workflow = "flow".into();
        let priority = Priority::Normal;
        let summary = RunSummary {
            workflow,
            version: 1,
            priority,
            status,
            began: at(0),
            ended: None,
            until: None,
            key: None,
        };
        state.table.insert(run, summary);
        state.incompatible.insert(run, 3);
        // Another host tries to resume the run and fails too.
        let attempt = RemoteRunView { status: RunStatus::Running, until: None, owner: Some("edge-2".into()) };
        state.update_remote(run, None, (3, None), attempt);
        state.update_remote(run, None, (3, None), RemoteRunView { status, until, owner: None });
        assert_eq!(state.table.get(run).unwrap().until, None, "the run does not bounce between hosts");
        state.update_remote(run, None, (4, None), RemoteRunView { status, until, owner: None });
        assert_eq!(state.table.get(run).unwrap().until, until);
    }

    #[test]
    fn a_run_of_a_dead_host_is_due_now_and_a_suspended_run_at_its_deadline() {
        let at = Timestamp::from_unix_millis;
        let view = |status, until: Option<i64>, owner| remote_view(status, until.map(at), owner, at(1000), 7);
        let expected = |status, until: Option<i64>, owner: Option<&str>| RemoteRunView {
            status,
            until: until.map(at),
            owner: owner.map(Into::into),
        };
        let other = || RunOwner::Elsewhere("edge-2".into());
        use RunStatus::{Completed, Running, Suspended};
        assert_eq!(view(Running, None, other()), expected(Running, None, Some("edge-2")));
        assert_eq!(view(Running, None, RunOwner::Gone), expected(Suspended, Some(1007), None));
        assert_eq!(view(Suspended, Some(5000), RunOwner::Gone), expected(Suspended, Some(5007), None));
        assert_eq!(
            view(Suspended, Some(5000), other()),
            expected(Suspended, Some(7007), None),
            "the owner resumes it first"
        );
        assert_eq!(view(Suspended, None, other()), expected(Suspended, None, None), "it waits for a signal");
        assert_eq!(view(Completed, None, RunOwner::Gone), expected(Completed, None, None));
    }
}
