//! The [`ClusterProtocol`] trait: hooks for quorum, key reservation and takeover. No-ops on a single host.

use std::future::Ready;

use futures_util::future::Either;
use kailash_core::{Result, RunId, node::BoxFuture};
use kailash_host_base::config::JournalSection;

use crate::runs::{RunStore, SubmitKey};

/// The result of a step. Only a step that may wait allocates, so a single host never does.
pub(super) type ProtocolFuture<'a, T> = Either<Ready<T>, BoxFuture<'a, T>>;

pub(super) fn ready<'a, T>(value: T) -> ProtocolFuture<'a, T> {
    Either::Left(std::future::ready(value))
}

pub(super) fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> ProtocolFuture<'a, T> {
    Either::Right(Box::pin(future))
}

/// Coordinates the runs of this host with the other hosts. The default methods are those of a [`SingleHost`].
///
/// A method that receives the [`RunStore`] may lock its state, so the caller must not hold that lock.
pub(in crate::runs) trait ClusterProtocol: Sync {
    /// Rejects a new run that cannot be journaled now. Without a quorum, it first waits for one.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `journal.no_quorum`; kind `Limit`, code `journal.full`.
    fn check_writable(&self) -> ProtocolFuture<'_, Result<()>> {
        ready(Ok(()))
    }

    /// Reserves an idempotency key for a run on all hosts. Returns the run that already holds it, if any. The caller
    /// must then call [`Self::end_reservation`], even after an error.
    ///
    /// # Errors
    /// Kind `Conflict`, code `submit.key`, if the key was used for a different request; kind `Unavailable` without a
    /// quorum.
    fn reserve_key<'a>(
        &'a self,
        _store: &'a RunStore,
        _run: RunId,
        _key: SubmitKey,
    ) -> ProtocolFuture<'a, Result<Option<RunId>>> {
        ready(Ok(None))
    }

    /// Completes [`Self::reserve_key`]. Releases the key unless the run has started.
    fn end_reservation(&self, _store: &RunStore, _run: RunId, _has_started: bool) {}

    /// Makes this host the owner of a run, before it resumes the run or writes to its journal.
    ///
    /// # Errors
    /// Kind `Conflict`, code [`TAKEN_OVER`](kailash_core::exec::TAKEN_OVER), if another host owns it; kind
    /// `Unavailable` without a quorum.
    fn take_over(&self, _run: RunId) -> ProtocolFuture<'_, Result<()>> {
        ready(Ok(()))
    }

    /// Returns whether the cluster stores the run's journal and this host does not own the run.
    fn is_lost(&self, _run: RunId) -> Result<bool> {
        Ok(false)
    }

    /// Releases a run that cannot resume here. Other hosts may run another release, or have the resources that it
    /// needs.
    fn release_incompatible<'a>(&'a self, _store: &'a RunStore, _run: RunId) -> ProtocolFuture<'a, ()> {
        ready(())
    }

    /// Requests a background refresh of a run whose table entry may differ from its journal.
    fn request_refresh(&self, _run: RunId) {}

    /// Catches up with the cluster, and refreshes the table entry of a run.
    ///
    /// # Errors
    /// Kind `Unavailable` without a quorum; damaged storage.
    fn refresh_now<'a>(&'a self, _store: &'a RunStore, _run: RunId) -> ProtocolFuture<'a, Result<()>> {
        ready(Ok(()))
    }

    /// Deletes the runs in the cluster that exceed the retention limits. Only the leader does so.
    fn trim<'a>(
        &'a self,
        _store: &'a RunStore,
        _section: &'a JournalSection,
    ) -> ProtocolFuture<'a, Result<()>> {
        ready(Ok(()))
    }
}

/// A host with a local journal or with none. It owns all of its runs.
pub(super) struct SingleHost;

impl ClusterProtocol for SingleHost {}
