//! Passes a run to a named host. Every member has the journal, so only the ownership moves.
//!
//! ```text
//! source: names the successor ──> nodes in flight finish ──> suspended ──┐             ┌──> clears the successor
//! target:                                                                └─> resumes ──┘
//! ```
//! If the target fails, the run is suspended and due, and the source resumes it as soon as the successor is cleared.

use std::{pin::pin, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, RunId, RunStatus, Text, exec::TAKEN_OVER, locks::MutexExt};
use kailash_edge::coordination::Journals;
use tokio::time::{Instant, sleep, timeout};

use super::{ClusterStorage, errors::taken_over, owned_elsewhere, remote_runs::BATCH_DELAY};
use crate::runs::{
    DrainGate, PlaceCheck, RunOutcome, RunReplayer, RunResumer, RunStore,
    completion::{wait_for_outcome, wait_for_stop},
    resume::document_error,
    unknown,
};

/// How long the nodes in flight may take to finish.
const SAFE_POINT_TIMEOUT: Duration = Duration::from_secs(60);

/// How often the target tries to resume a run while its table is behind.
const MAX_ATTEMPTS: u32 = 10;

/// How long a caller waits for a moved run that no host resumes, and how often it checks that.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Both sides of the move of a run.
#[derive(Clone)]
pub struct RunHandOver {
    pub(in crate::runs) store: Arc<RunStore>,
    pub(in crate::runs) gate: Arc<DrainGate>,
    pub(in crate::runs) resumer: Arc<RunResumer>,
    pub(in crate::runs) replayer: Arc<RunReplayer>,
    pub(in crate::runs) place: Arc<PlaceCheck>,
}

impl RunHandOver {
    /// Returns whether this host drives a run that has not ended, or drove it last.
    ///
    /// # Errors
    /// Code `migration.journal` if this host has the run, but the cluster does not have its journal.
    pub async fn can_hand_over(&self, run: RunId) -> Result<bool> {
        if !self.store.is_in_cluster() && !self.store.state.locked().table.is_open(run) {
            return Ok(false);
        }
        let cluster = self.shared_storage(run)?;
        cluster.journals.catch_up().await?;
        match cluster.journals.last_driver(run)? {
            Some(host) => Ok(host == cluster.journals.host() && !cluster.has_ended(run).await?),
            // Its first record is still in flight.
            None => Ok(self.store.state.locked().active.contains_key(&run)),
        }
    }

    /// Waits until the cluster has the records of a run so far.
    pub async fn flush_journal(&self, run: RunId) {
        let active = self.store.state.locked().active.get(&run).cloned();
        if let Some(active) = active
            && active.control.recorded().await.is_err()
        {
            // The journal is closed because the run is stopping.
            drop(wait_for_outcome(active.outcome).await);
        }
    }

    /// Checks that this host could resume a run of another host.
    pub async fn check_resumable(&self, run: RunId) -> Result<()> {
        let cluster = self.shared_storage(run)?;
        cluster.journals.catch_up().await?;
        if cluster.has_ended(run).await? {
            return Ok(());
        }
        self.store.discover(run).await?;
        let journaled = cluster.journal.load(run).await?;
        let workflow = self.replayer.workflow_of(&journaled, self.store.summary(run)?.version);
        self.place.check_executor(&workflow.map_err(|error| document_error(&error))?)
    }

    /// Suspends a run, and awaits `resume`, which must make the host `to` call [`Self::accept_hand_over`]. Returns for how
    /// long a running run was stopping or stopped. A run that ends first stays here.
    pub async fn hand_over(
        &self,
        run: RunId,
        to: &Text,
        resume: impl Future<Output = Result<()>>,
    ) -> Result<Option<Duration>> {
        let journals = &self.shared_storage(run)?.journals;
        journals.name_successor(run, to).await?;
        let renew = async {
            loop {
                sleep(Journals::SUCCESSOR_RENEWAL).await;
                if let Err(error) = journals.name_successor(run, to).await {
                    return error;
                }
            }
        };
        let pass = async {
            let started = Instant::now();
            let suspended = timeout(SAFE_POINT_TIMEOUT, self.suspend_for_move(run, to)).await;
            let Some(was_running) = suspended.map_err(|_| no_safe_point(run))?? else { return Ok(None) };
            resume.await.map(|()| was_running.then(|| started.elapsed()))
        };
        let passed = tokio::select! {
            passed = pass => passed,
            error = renew => Err(error),
        };
        if let Err(error) = journals.clear_successor(run).await {
            tracing::debug!(
                target: "kailash::host::runs::cluster::hand_over",
                %run,
                %error,
                "cannot clear the successor of a run; it expires"
            );
        }
        passed
    }

    /// Waits until a run is suspended, and returns whether it was running. Returns `None` if there is nothing to pass on.
    async fn suspend_for_move(&self, run: RunId, to: &Text) -> Result<Option<bool>> {
        let mut was_running = false;
        loop {
            let mut changed = pin!(self.store.changed.notified());
            changed.as_mut().enable();
            {
                let mut state = self.store.state.locked();
                let status = state.table.get(run).map(|summary| summary.status);
                if let Some(active) = state.active.get_mut(&run) {
                    active.control.suspend()?;
                    active.is_moving = true;
                    was_running = true;
                } else if let Some(host) = state.remote_owner.get(&run) {
                    return if host == to { Ok(None) } else { Err(owned_elsewhere(run, host)) };
                } else if status == Some(RunStatus::Suspended) {
                    return Ok(Some(was_running));
                } else if status.is_none_or(|status| status.is_end()) {
                    return Ok(None);
                }
            }
            changed.await;
        }
    }

    /// Resumes a run for which this host is the successor. A run that is waiting suspends itself again.
    pub async fn accept_hand_over(&self, run: RunId) -> Result<()> {
        let cluster = self.shared_storage(run)?;
        let mut attempts = 0;
        loop {
            self.store.cluster().refresh_now(&self.store, run).await?;
            if !cluster.journals.check_successor(run)? {
                return Err(taken_over("the source no longer offers the run"));
            }
            attempts += 1;
            match self.resumer.get_or_resume(run, None).await {
                Err(error) if error.code() == TAKEN_OVER && attempts < MAX_ATTEMPTS => {
                    sleep(BATCH_DELAY * attempts).await;
                }
                // Its timer has resumed it here first.
                Err(error) if error.code() == "run.ended" => return Ok(()),
                Err(error) => return Err(error),
                Ok(_) => {
                    // Until the journal records the resumption, any host may take the run over.
                    self.flush_journal(run).await;
                    return Ok(());
                }
            }
        }
    }

    /// Checks that a run has ended, or that the host `to` has it.
    pub async fn check_handed_over(&self, run: RunId, to: &Text) -> Result<()> {
        let cluster = self.shared_storage(run)?;
        cluster.journals.catch_up().await?;
        match cluster.journals.last_driver(run)?.filter(|host| host != to) {
            Some(host) if !cluster.has_ended(run).await? => Err(owned_elsewhere(run, &host)),
            _ => Ok(()),
        }
    }

    /// Withdraws the offer of a run, so that it resumes here unless the successor has it.
    pub async fn cancel_hand_over(&self, run: RunId) -> Result<()> {
        match self.store.cluster_storage() {
            Some(cluster) => cluster.journals.clear_successor(run).await,
            None => Ok(()),
        }
    }

    /// Follows a run that was `suspended` for a move, until it ends or waits for a time or a signal. Returns `suspended` if
    /// this host stops, or if no host resumes the run.
    pub(in crate::runs) async fn follow_moved(&self, suspended: Arc<RunOutcome>) -> Result<Arc<RunOutcome>> {
        let run = suspended.run;
        let cluster = self.shared_storage(run)?;
        let mut last_running = Instant::now();
        while !self.gate.is_closed() && last_running.elapsed() < STALL_TIMEOUT {
            let mut changed = pin!(self.store.changed.notified());
            changed.as_mut().enable();
            let (status, active) = {
                let state = self.store.state.locked();
                (state.table.get(run).ok_or_else(|| unknown(run))?.status, state.active.get(&run).cloned())
            };
            if let Some(active) = active {
                let stop = wait_for_stop(active.outcome).await?;
                if !stop.is_moving {
                    return Ok(stop.outcome);
                }
                last_running = Instant::now();
                continue;
            }
            if status.is_end() {
                return self.replayer.load_outcome(run).await;
            }
            match cluster.journal.tail(run).await?.wait {
                // A run that was suspended on request is due at once.
                Some(wait) if wait.until.is_some_and(|until| until <= self.store.timer_now()) => {}
                Some(_) if status == RunStatus::Suspended => {
                    let wait = self.store.waits_for(run).await?;
                    return Ok(Arc::new(RunOutcome { wait, ..RunOutcome::clone(&suspended) }));
                }
                None if self.store.is_remote(run) && cluster.journals.has_quorum() => {
                    last_running = Instant::now();
                }
                _ => {}
            }
            timeout(STALL_POLL_INTERVAL, changed).await.ok();
        }
        Ok(suspended)
    }

    fn shared_storage(&self, run: RunId) -> Result<&ClusterStorage> {
        self.store.cluster_storage().ok_or_else(|| {
            let message =
                format!("run {run} cannot move: `journal.storage` is not \"cluster\" on both hosts");
            Error::invalid("migration.journal", message).with_hint(
                "let the run end, and set `journal.storage = \"cluster\"` on all hosts for later runs",
            )
        })
    }
}

impl ClusterStorage {
    /// Returns whether a run has ended or was deleted. One that is about to start has not.
    async fn has_ended(&self, run: RunId) -> Result<bool> {
        match self.journals.status(run)? {
            Some(status) => Ok(status.records > 0 && self.journal.tail(run).await?.end.is_some()),
            None => Ok(true),
        }
    }
}

fn no_safe_point(run: RunId) -> Error {
    let message = format!("a node of run {run} is still running after {} s", SAFE_POINT_TIMEOUT.as_secs());
    Error::new(ErrorKind::Timeout, "migration.run_busy", message)
        .with_hint("a move never interrupts a node; try again when it has finished")
}
