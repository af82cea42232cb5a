//! One driver for each run, where the cluster keeps the journals: taking a run over, leaving it to another host, and asking the
//! host that has it.

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus, Text,
    exec::{TAKEN_OVER, Timestamp},
    node::BoxFuture,
};
use kailash_edge::coordination::{RunDriver, RunOwner, RunRequest};
use kailash_runtime::ResumeCondition;

use super::{
    Runs, WeakRuns,
    ended::Told,
    kept::{NO_QUORUM, no_quorum},
    others::{LATER_MS, PACE},
    stopping, unknown,
};

/// How often a run may move while somebody asks for it.
const MOVES: u32 = 30;

impl Runs {
    /// Makes this host the one that drives a run, before it goes on here.
    ///
    /// # Errors
    /// Kind `Conflict`, code [`TAKEN_OVER`], if another host does; kind `Unavailable` without a majority.
    pub(super) async fn take_over(&self, run: RunId) -> Result<()> {
        let Some((kept, journals)) = self.in_cluster() else { return Ok(()) };
        if journals.status(run)?.is_none() {
            // The leader confirms a write before this member has applied it.
            journals.wait_for_own_writes().await?;
        }
        let mut standing = journals.status(run)?.ok_or_else(|| unknown(run))?;
        if !journals.has_quorum() {
            return Err(no_quorum());
        }
        if standing.driver == RunOwner::Gone {
            // As far as this member knows: if it lags, another host may have the run.
            journals.catch_up().await?;
            standing = journals.status(run)?.ok_or_else(|| unknown(run))?;
        }
        if standing.driver == RunOwner::Here {
            return Ok(());
        }
        let tail = kept.journal.tail(run).await?;
        let driven = match (tail.end, &standing.driver) {
            (Some(_), _) => Err(taken_over("the run has ended elsewhere")),
            (None, RunOwner::Elsewhere(host)) if tail.wait.is_none() => Err(elsewhere(run, host)),
            _ => journals.drive(run, tail.records, tail.wait.is_some()).await,
        };
        match driven {
            Err(error) if error.kind() == ErrorKind::Conflict => {
                Err(taken_over("another host lets the run go on").with_retry(Retry::Now))
            }
            Err(error) => Err(error),
            Ok(()) => {
                if standing.driver == RunOwner::Gone && tail.wait.is_none() {
                    tracing::warn!(%run, "a run goes on here whose host is gone");
                }
                Ok(())
            }
        }
    }

    /// Does something with a run where it is driven: `here`, or by asking the host that drives it. None if that one has done it.
    ///
    /// # Errors
    /// What keeps it from happening, here or there.
    pub(super) async fn where_driven<T>(
        &self,
        run: RunId,
        ask: RunRequest,
        here: impl Fn() -> BoxFuture<'static, Result<T>>,
    ) -> Result<Option<T>> {
        let mut moves = 0;
        loop {
            let moved = match here().await {
                Err(error) if error.code() == TAKEN_OVER => error,
                done => return done.map(Some),
            };
            let Some((_, journals)) = self.in_cluster() else { return Err(moved) };
            if moves == MOVES {
                return Err(unreached(format!("run {run} is moving between hosts, and none drives it yet")));
            }
            match journals.relay(run, ask.clone()).await {
                Err(error) if error.code() == TAKEN_OVER => {}
                told => return told.map(|()| None),
            }
            // It is on its way from one host to another.
            moves += 1;
            journals.catch_up().await?;
            self.look_at(run, false).await?;
            tokio::time::sleep(PACE * moves).await;
        }
    }

    /// Whether the cluster keeps the journal of a run that this host does not drive.
    pub(super) fn is_lost(&self, run: RunId) -> Result<bool> {
        let Some((_, journals)) = self.in_cluster() else { return Ok(false) };
        Ok(journals.status(run)?.is_some_and(|standing| standing.driver != RunOwner::Here))
    }

    /// Leaves a run to the others that cannot go on here: they may run another release, or have what it needs.
    pub(super) async fn leave(&self, run: RunId) {
        let Some((_, journals)) = self.in_cluster() else { return };
        let left = async {
            let records = journals.status(run)?.map_or(0, |standing| standing.records);
            self.lock().unfit.insert(run, records);
            journals.leave(run).await
        };
        if let Err(error) = left.await {
            tracing::warn!(%run, %error, "a run that cannot go on here was not left to others");
        }
    }

    /// Lets a run be looked at again that is not driven here after all.
    pub(super) fn left(&self, run: RunId) {
        if let Some((_, journals)) = self.in_cluster() {
            journals.touch(run);
        }
    }

    /// What became of a run here: one that another host drives now only stands still.
    pub(super) fn unless_left(&self, run: RunId, told: Told) -> Told {
        let taken = told.error.as_ref().filter(|error| error.code() == TAKEN_OVER);
        let Some(error) = taken else { return told };
        tracing::warn!(%run, %error, "a run is left to the other hosts");
        let nothing = Told { results: None, errors: Vec::new(), ..told };
        let known = self.in_cluster().is_some_and(
            |(_, journals)| matches!(journals.status(run), Ok(Some(standing)) if standing.records > 0),
        );
        if known {
            // If nobody else takes it, it goes on here.
            let until = Timestamp::from_unix_millis(self.timer_now().unix_millis() + LATER_MS);
            let wait = Some(ResumeCondition { until: Some(until), signals: Vec::new() });
            return Told { status: RunStatus::Suspended, error: None, wait, ..nothing };
        }
        let message =
            "the cluster has not answered whether it keeps the run's journal: the run may go on elsewhere";
        let error = Error::new(ErrorKind::Unavailable, NO_QUORUM, message);
        let hint = "a request with an idempotency key can be repeated";
        Told { status: RunStatus::Failed, error: Some(error.with_hint(hint)), wait: None, ..nothing }
    }
}

impl RunDriver for WeakRuns {
    fn asked(&self, run: RunId, ask: RunRequest) -> BoxFuture<'static, Result<()>> {
        let runs = self.upgrade();
        Box::pin(async move {
            let runs = runs.ok_or_else(stopping)?;
            // After a restart this host is still the run's driver to the others, and may not have read its journal yet.
            runs.learn(run).await?;
            // Never handed on: who asks looks again who drives it.
            if runs.is_elsewhere(run) {
                return Err(taken_over("the run is driven elsewhere by now"));
            }
            match ask {
                RunRequest::Signal { name, value } => runs.signal_here(run, name, value.value()?).await,
                RunRequest::Cancel => runs.cancel_here(run).await.map(drop),
            }
        })
    }
}

/// The host that drives a run cannot confirm a request now.
pub(super) fn unreached(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "run.unreached", message)
}

pub(super) fn taken_over(message: &str) -> Error {
    Error::new(ErrorKind::Conflict, TAKEN_OVER, message).with_retry(Retry::Never)
}

/// What must happen where the run is driven.
pub(super) fn elsewhere(run: RunId, host: &Text) -> Error {
    Error::new(ErrorKind::Conflict, TAKEN_OVER, format!("run {run} is under way on host `{host}`"))
        .with_retry(Retry::Never)
        .with_hint("ask that host")
}
