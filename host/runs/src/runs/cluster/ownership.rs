//! Ensures one owner per run, with takeover, release and forwarding of requests to the owner.

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus,
    exec::{TAKEN_OVER, Timestamp},
    locks::MutexExt,
    node::BoxFuture,
};
use kailash_edge::coordination::{RunDriver, RunOwner, RunRequest};
use kailash_runtime::{ResumeCondition, RunSignal};

use super::{
    ClusterStorage,
    errors::{NO_QUORUM, no_quorum, owned_elsewhere, owner_unreachable, taken_over},
    remote_runs::{BATCH_DELAY, OWNER_GRACE_MS},
};
use crate::runs::{RunStore, WeakRuns, cancel::StopMode, outcome::OutcomeParts, stopping, unknown};

/// How often a request follows a run that changes its owner.
const MAX_ATTEMPTS: u32 = 30;

impl ClusterStorage {
    /// Makes this host the owner of a run, before the run resumes here.
    pub(super) async fn acquire(&self, run: RunId) -> Result<()> {
        let journals = &self.journals;
        if journals.status(run)?.is_none() {
            // The leader confirms a write before this member has applied it.
            journals.wait_for_own_writes().await?;
        }
        let mut ownership = journals.status(run)?.ok_or_else(|| unknown(run))?;
        if !journals.has_quorum() {
            return Err(no_quorum());
        }
        if ownership.driver == RunOwner::Gone {
            // This member may lag behind, and another host may already own the run.
            journals.catch_up().await?;
            ownership = journals.status(run)?.ok_or_else(|| unknown(run))?;
        }
        if ownership.driver == RunOwner::Here {
            return journals.check_successor(run).map(drop);
        }
        let tail = self.journal.tail(run).await?;
        // After the tail, because a successor is named before the suspension that it is meant for.
        journals.check_successor(run)?;
        let acquired = match (tail.end, &ownership.driver) {
            (Some(_), _) => Err(taken_over("the run has ended on another host")),
            (None, RunOwner::Elsewhere(host)) if tail.wait.is_none() => Err(owned_elsewhere(run, host)),
            _ => journals.drive(run, tail.records, tail.wait.is_some()).await,
        };
        match acquired {
            Err(error) if error.kind() == ErrorKind::Conflict => {
                Err(taken_over("another host is resuming the run").with_retry(Retry::Now))
            }
            Err(error) => Err(error),
            Ok(()) => {
                if ownership.driver == RunOwner::Gone && tail.wait.is_none() {
                    tracing::warn!(
                        target: "kailash::host::runs::cluster::ownership",
                        %run,
                        "took over a run from a dead host"
                    );
                }
                Ok(())
            }
        }
    }

    /// Gives up the ownership of a run that cannot resume here, and marks the run as incompatible.
    pub(super) async fn release(&self, store: &RunStore, run: RunId) {
        let release = async {
            let records = self.journals.status(run)?.map_or(0, |ownership| ownership.records);
            store.state.locked().incompatible.insert(run, records);
            self.journals.leave(run).await
        };
        if let Err(error) = release.await {
            tracing::warn!(
                target: "kailash::host::runs::cluster::ownership",
                %run,
                %error,
                "cannot release a run that this host cannot resume"
            );
        }
    }
}

/// Performs an operation on the owner of a run: calls `local`, or sends `request` to the owner. Returns `None` if
/// another host performed it. If the owner cannot build the run's document, the other members get the request in turn.
///
/// # Errors
/// The error of the operation, local or remote.
pub(in crate::runs) async fn run_on_owner<T>(
    store: &RunStore,
    run: RunId,
    request: RunRequest,
    local: impl Fn() -> BoxFuture<'static, Result<T>>,
) -> Result<Option<T>> {
    let lacks_types = |error: &Error| error.code() == "run.document";
    let refusal = match follow_owner(store, run, &request, local).await {
        Err(error) if lacks_types(&error) => error,
        result => return result,
    };
    let Some(cluster) = store.cluster_storage() else { return Err(refusal) };

    // During an upgrade, only some members have the functions of a new run.
    for member in cluster.journals.other_members() {
        match cluster.journals.ask(member, run, request.clone()).await {
            Err(error) if lacks_types(&error) || error.code() == TAKEN_OVER => {}
            response => return response.map(|()| None),
        }
    }
    Err(refusal)
}

/// Calls `local`, or sends `request` to the owner of the run. Waits out a change of that owner or of the cluster's
/// leader, as at each upgrade.
async fn follow_owner<T>(
    store: &RunStore,
    run: RunId,
    request: &RunRequest,
    local: impl Fn() -> BoxFuture<'static, Result<T>>,
) -> Result<Option<T>> {
    let Some(cluster) = store.cluster_storage() else { return local().await.map(Some) };

    for attempt in 1..=MAX_ATTEMPTS {
        let mut error = match local().await {
            Ok(result) => return Ok(Some(result)),
            Err(error) => error,
        };
        if error.code() == TAKEN_OVER {
            let Err(refusal) = cluster.journals.relay(run, request.clone()).await else { return Ok(None) };
            error = refusal;
        }
        // Both are refusals before the first write, so the request can be repeated.
        if ![TAKEN_OVER, NO_QUORUM].contains(&error.code()) {
            return Err(error);
        }

        cluster.wait_for_quorum().await?;
        store.cluster().refresh_now(store, run).await?;
        tokio::time::sleep(BATCH_DELAY * attempt).await;
    }
    Err(owner_unreachable(format!("run {run} is moving between hosts, and none drives it yet")))
}

/// Adjusts the local outcome of a run. A run that another host took over counts as suspended, not failed.
pub(in crate::runs) fn adjust_for_takeover(
    store: &RunStore,
    run: RunId,
    parts: OutcomeParts,
) -> OutcomeParts {
    let takeover = parts.error.as_ref().filter(|error| error.code() == TAKEN_OVER);
    let Some(error) = takeover else { return parts };
    tracing::warn!(target: "kailash::host::runs::cluster::ownership", %run, %error, "a run is left to the other hosts");
    let empty = OutcomeParts { results: None, errors: Vec::new(), ..parts };
    let is_journaled = store.cluster_storage().is_some_and(
        |cluster| matches!(cluster.journals.status(run), Ok(Some(ownership)) if ownership.records > 0),
    );
    if is_journaled {
        // If no other host takes it over, it resumes here.
        let until = Timestamp::from_unix_millis(store.timer_now().unix_millis() + OWNER_GRACE_MS);
        let wait = Some(ResumeCondition { until: Some(until), signals: Vec::new() });
        return OutcomeParts { status: RunStatus::Suspended, error: None, wait, ..empty };
    }
    let message = "the cluster has not confirmed the run's journal: the run may resume on another host";
    let error = Error::new(ErrorKind::Unavailable, NO_QUORUM, message);
    let hint = "a request with an idempotency key can be repeated";
    OutcomeParts { status: RunStatus::Failed, error: Some(error.with_hint(hint)), wait: None, ..empty }
}

impl RunDriver for WeakRuns {
    fn asked(&self, run: RunId, request: RunRequest) -> BoxFuture<'static, Result<()>> {
        let runs = self.upgrade();
        Box::pin(async move {
            let runs = runs.ok_or_else(stopping)?;
            // After a restart, peers still consider this host the owner, and it may not have read the run's journal
            // yet.
            runs.discover(run).await?;
            // Never forward again: the requesting host looks up the owner itself.
            if runs.0.store.is_remote(run) {
                return Err(taken_over("another host now drives the run"));
            }
            match request {
                RunRequest::Signal { name, value, key } => {
                    let signal = RunSignal::new(name, value.value()?).with_key(key);
                    runs.0.signals.signal_locally(run, signal).await
                }
                RunRequest::Cancel => runs.0.canceller.stop_locally(run, StopMode::Cancel).await.map(drop),
                RunRequest::Terminate => {
                    runs.0.canceller.stop_locally(run, StopMode::Terminate).await.map(drop)
                }
            }
        })
    }
}
