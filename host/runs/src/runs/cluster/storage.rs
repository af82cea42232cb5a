//! The journals of all hosts, stored in the cluster, and the [`ClusterProtocol`] on top of them.

use std::sync::Arc;

use kailash_core::{Error, Result, RunId, locks::MutexExt};
use kailash_edge::coordination::{Coordinator, Journals, RunOwner};
use kailash_host_base::config::JournalSection;
use kailash_runtime::Journal;

use super::{
    errors::no_quorum,
    protocol::{ClusterProtocol, ProtocolFuture, boxed, ready},
};
use crate::runs::{RunStore, SubmitKey};

/// The journals of all hosts.
pub(in crate::runs) struct ClusterStorage {
    pub(in crate::runs) coordinator: Coordinator,
    /// The replicated store, with the owner of each run.
    pub(super) journals: Journals,
    /// Reads and writes the records of runs in `journals`.
    pub(super) journal: Journal,
}

impl ClusterStorage {
    /// Stores at most `max_bytes` of journals in the cluster of `coordinator`.
    pub(in crate::runs) fn new(coordinator: Coordinator, max_bytes: u64) -> Self {
        let journals = Journals::new(coordinator.clone(), max_bytes);
        let journal = Journal::new(Arc::new(journals.clone()), Arc::new(journals.clone()));
        Self { coordinator, journals, journal }
    }

    pub(in crate::runs) fn journal(&self) -> Journal {
        self.journal.clone()
    }

    /// Waits out an election, if this member has no quorum.
    pub(super) async fn wait_for_quorum(&self) -> Result<()> {
        if !self.journals.has_quorum() && self.journals.catch_up().await.is_err() {
            return Err(no_quorum());
        }
        Ok(())
    }

    /// Returns the error that permanently prevents writes, if any.
    pub(in crate::runs) fn fatal_error(&self) -> Option<Error> {
        self.journals.fatal_error()
    }
}

impl ClusterProtocol for ClusterStorage {
    fn check_writable(&self) -> ProtocolFuture<'_, Result<()>> {
        if self.journals.has_quorum() {
            return ready(self.journals.check_new());
        }
        boxed(async move {
            self.wait_for_quorum().await?;
            self.journals.check_new()
        })
    }

    fn reserve_key<'a>(
        &'a self,
        store: &'a RunStore,
        run: RunId,
        key: SubmitKey,
    ) -> ProtocolFuture<'a, Result<Option<RunId>>> {
        boxed(self.reserve(store, run, key))
    }

    fn end_reservation(&self, store: &RunStore, run: RunId, has_started: bool) {
        store.state.locked().reserving.remove(&run);
        if !has_started {
            self.release_key(run);
        }
    }

    fn take_over(&self, run: RunId) -> ProtocolFuture<'_, Result<()>> {
        boxed(self.acquire(run))
    }

    fn is_lost(&self, run: RunId) -> Result<bool> {
        Ok(self.journals.status(run)?.is_some_and(|ownership| ownership.driver != RunOwner::Here))
    }

    fn release_incompatible<'a>(&'a self, store: &'a RunStore, run: RunId) -> ProtocolFuture<'a, ()> {
        boxed(self.release(store, run))
    }

    fn request_refresh(&self, run: RunId) {
        self.journals.touch(run);
    }

    fn refresh_now<'a>(&'a self, store: &'a RunStore, run: RunId) -> ProtocolFuture<'a, Result<()>> {
        boxed(async move {
            self.journals.catch_up().await?;
            self.refresh(store, run, false).await
        })
    }

    fn trim<'a>(
        &'a self,
        store: &'a RunStore,
        section: &'a JournalSection,
    ) -> ProtocolFuture<'a, Result<()>> {
        if self.journals.is_leader() { boxed(self.delete_old_runs(store, section)) } else { ready(Ok(())) }
    }
}
