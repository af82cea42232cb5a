//! Reserves idempotency keys cluster-wide, so that a key yields the same run on every host.

use std::time::{Duration, Instant};

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, locks::MutexExt};
use kailash_runtime::task;

use super::{ClusterStorage, remote_runs::BATCH_DELAY};
use crate::runs::{RunStore, RunsState, SubmitKey, table::key_conflict};

/// How long a request waits for the first record of a run that has the same key.
const FIRST_RECORD_TIMEOUT: Duration = Duration::from_secs(5);

impl ClusterStorage {
    /// Reserves an idempotency key for `run` in the cluster. Returns the run that already holds it, if any.
    pub(super) async fn reserve(
        &self,
        store: &RunStore,
        run: RunId,
        key: SubmitKey,
    ) -> Result<Option<RunId>> {
        store.state.locked().reserving.insert(run);
        if let Some(first) = store.state.locked().table.run_for_key(key)? {
            return Ok(Some(first));
        }
        let scope = format!("{:032x}", key.scope);
        let payload = format!("{:032x}", key.payload);
        let (first, first_payload) = self.journals.reserve(run, &scope, &payload).await?;
        if first == run {
            return Ok(None);
        }
        if *first_payload != *payload {
            return Err(key_conflict(first));
        }
        // The host that holds the key may be about to start the run.
        let started = Instant::now();
        while store.summary(first).is_err() {
            store.discover(first).await?;
            if started.elapsed() > FIRST_RECORD_TIMEOUT {
                let message = format!("run {first} has this idempotency key and has not started yet");
                return Err(
                    Error::new(ErrorKind::Unavailable, "submit.refused", message).with_retry(Retry::Now)
                );
            }
            tokio::time::sleep(BATCH_DELAY).await;
        }
        Ok(Some(first))
    }

    /// Loads the run that another host has just started with the key `scope`, if it is not in the table yet.
    pub(in crate::runs) async fn discover_by_key(&self, store: &RunStore, scope: u128) -> Result<()> {
        if store.state.locked().table.run_in_scope(scope).is_some() {
            return Ok(());
        }
        match self.journals.run_of_key(&format!("{scope:032x}")).await? {
            Some(run) => store.discover(run).await,
            None => Ok(()),
        }
    }

    /// Releases the idempotency key of a run that never started. If the reservation commits later, the next refresh of
    /// the run releases it.
    pub(super) fn release_key(&self, run: RunId) {
        let journals = self.journals.clone();
        task::spawn(async move {
            if let Err(error) = journals.abandon(run).await {
                tracing::debug!(
                    target: "kailash::host::runs::cluster::key_reservation",
                    %run,
                    %error,
                    "cannot release the idempotency key of a rejected request yet"
                );
                journals.touch(run);
            }
        });
    }
}

impl RunsState {
    /// Returns whether no task on this host is about to write the first record of a run.
    pub(super) fn will_never_start(&self, run: RunId) -> bool {
        let has_ended = self.table.get(run).is_none_or(|summary| summary.status.is_end());
        has_ended && !self.active.contains_key(&run) && !self.reserving.contains(&run)
    }
}
