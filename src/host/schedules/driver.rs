//! Runs the stored schedules: claims a due one in its record, starts the run, and writes the result back.
//!
//! A claim is one compare-and-set, so one host wins each occurrence. It stays until the run has ended, so runs of a
//! schedule do not overlap. A host that restarts continues its claims, and the others settle those of a lost host.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, RunId, RunStatus, Text, exec::Timestamp};
use kailash_edge::desired::{DesiredRecord, DesiredState, Reconciler, is_stale_write, reconcile};
use tokio::{task::JoinSet, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{
    MAX_SLEEP, MIN_SLEEP, SYNC_POLL_INTERVAL,
    machine::{ScheduleRule, jitter},
    record::{KIND, RunClaim, ScheduleOwner, ScheduleRecord},
    stored::{Schedules, unknown},
};
use crate::host::{
    clock::is_set,
    keys::Key,
    runs::{SubmitError, SubmitKey, Submitter},
};

/// How long a host of a cluster that cannot run the workflow leaves an occurrence to the others. It then records the failure.
const MISSING_WORKFLOW_DELAY: Duration = Duration::from_secs(5);
/// How long a claim outlasts the presence of its host. It covers a restart.
const LOST_HOST_DELAY: Duration = Duration::from_secs(30);

/// A record, decoded once for each change.
struct DecodedSchedule {
    source: Arc<DesiredRecord>,
    /// `None` if this release cannot read it.
    schedule: Option<(ScheduleRecord, ScheduleRule)>,
    /// Since when the host of its claim is absent.
    absent_since: Option<Instant>,
}

impl DecodedSchedule {
    fn new(source: &Arc<DesiredRecord>) -> Self {
        let decoded =
            ScheduleRecord::decode(source).and_then(|record| Ok((record.definition.rule()?, record)));
        let decoded = decoded
            .inspect_err(|error| tracing::warn!(record = %source.key, %error, "a schedule starts no runs"));
        Self {
            source: Arc::clone(source),
            schedule: decoded.ok().map(|(rule, record)| (record, rule)),
            absent_since: None,
        }
    }
}

struct ScheduleReconciler {
    schedules: Schedules,
    decoded: HashMap<Text, DecodedSchedule>,
    /// The schedules that have a task. The task holds a second reference until it ends.
    busy: HashMap<Text, Arc<()>>,
    tasks: JoinSet<()>,
}

impl Reconciler for ScheduleReconciler {
    async fn reconcile(&mut self, state: &DesiredState) -> Result<Option<Duration>> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended.map_err(|error| Error::internal(format!("the task of a schedule failed: {error}")))?;
        }
        self.busy.retain(|_, task| Arc::strong_count(task) > 1);
        self.decoded.retain(|_, decoded| {
            state.get(&decoded.source.key).is_some_and(|stored| Arc::ptr_eq(&stored.value, &decoded.source))
        });
        let mut delay = None;
        for (key, stored) in state.iter().filter(|(key, _)| key.kind == KIND) {
            if self.busy.contains_key(&key.name) || self.schedules.is_configured(&key.name) {
                continue;
            }
            let Some(now) = self.schedules.synced_now() else { return Ok(Some(SYNC_POLL_INTERVAL)) };
            let decoded =
                self.decoded.entry(key.name.clone()).or_insert_with(|| DecodedSchedule::new(&stored.value));
            let Some((record, rule)) = &mut decoded.schedule else { continue };
            // A clock that is not set yet was not set back.
            if is_set(now) {
                record.progress.follow_clock(rule, now);
            }
            let remaining = match &record.claim {
                Some(claim) => Some(self.schedules.until_settling(claim, &mut decoded.absent_since)),
                None => self.schedules.until_claiming(record, now),
            };
            if remaining != Some(Duration::ZERO) {
                delay = delay.into_iter().chain(remaining).min();
                continue;
            }
            let schedules = self.schedules.clone();
            let name = key.name.clone();
            let known = (stored.revision, record.clone());
            let task = Arc::clone(self.busy.entry(name.clone()).or_default());
            self.tasks.spawn(
                async move {
                    if let Err(error) = schedules.run_occurrence(&name, known).await
                        && !is_stale_write(&error)
                        && error.code() != "schedule.unknown"
                    {
                        tracing::warn!(schedule = %name, %error, "cannot update a schedule");
                        sleep(MAX_SLEEP).await;
                    }
                    // The change that made a write stale may not have arrived yet.
                    sleep(MIN_SLEEP).await;
                    drop(task);
                    schedules.0.wakeup.notify_one();
                }
                .boxed(),
            );
        }
        Ok(delay.map(|delay| delay.clamp(MIN_SLEEP, MAX_SLEEP)))
    }
}

impl Schedules {
    /// Runs the stored schedules until `stop`. Without any, it never wakes up.
    pub(super) async fn run(self, stop: CancellationToken) -> Result<()> {
        let (decoded, busy, tasks) = Default::default();
        let mut reconciler = ScheduleReconciler { schedules: self.clone(), decoded, busy, tasks };
        let follow = async {
            // A damaged folder must not stop the schedules of the cluster.
            while let Err(error) = self.hand_over().await {
                if error.kind() != ErrorKind::Unavailable {
                    tracing::warn!(%error, "cannot move the schedules of this host to its cluster");
                    break;
                }
                sleep(SYNC_POLL_INTERVAL).await;
            }
            if self.existing_store().await?.is_none() {
                self.0.wakeup.notified().await;
            }
            reconcile(self.open_store().await?, &mut reconciler, &self.0.wakeup).await
        };
        let ended = stop.run_until_cancelled(follow).await;
        reconciler.tasks.shutdown().await;
        ended.transpose().map(drop)
    }

    /// Returns the time until this host should try to claim the schedule.
    fn until_claiming(&self, record: &ScheduleRecord, now: Timestamp) -> Option<Duration> {
        let scheduler = &self.0.scheduler;
        let due = record.progress.due_at()?;
        if due > now {
            return Some(due.saturating_since(now));
        }
        // Only the host that stores a key notices its revocation.
        let home = record.owner.as_ref().map(|owner| &owner.host).filter(|host| **host != self.0.host);
        if scheduler.runs.is_draining() || home.is_some_and(|host| self.is_present(host)) {
            return Some(MAX_SLEEP);
        }
        let cannot_run = scheduler.coordinator.is_some()
            && record
                .definition
                .workflow
                .as_ref()
                .is_some_and(|name| scheduler.check_runnable(name).is_err());
        Some(if cannot_run { due.after(MISSING_WORKFLOW_DELAY) } else { due }.saturating_since(now))
    }

    /// Returns the time until this host should look after an open claim.
    fn until_settling(&self, claim: &RunClaim, absent_since: &mut Option<Instant>) -> Duration {
        if claim.host == self.0.host || self.0.scheduler.coordinator.is_none() {
            return Duration::ZERO;
        }
        if self.is_present(&claim.host) {
            *absent_since = None;
            return MAX_SLEEP;
        }
        LOST_HOST_DELAY.saturating_sub(absent_since.get_or_insert_with(Instant::now).elapsed())
    }

    /// Returns whether another host of the cluster is up.
    fn is_present(&self, host: &str) -> bool {
        self.0.scheduler.coordinator.as_ref().is_some_and(|coordinator| {
            let members = coordinator.status().members;
            let mut named = members.iter().filter(|member| member.host == host);
            named.any(|member| !matches!(coordinator.lifecycle(member.id), Ok(None)))
        })
    }

    /// Takes a schedule from its claim to the end of the run. After an error, the next call continues.
    async fn run_occurrence(&self, name: &str, known: (u64, ScheduleRecord)) -> Result<()> {
        let mut known = match known.1.claim.as_ref().map(|claim| claim.at) {
            // This host may just have settled the claim.
            Some(at) => Some(self.read(name).await?).filter(|(_, record)| has_claim(record, at)),
            None => Some(self.claim(name, known).await?),
        }
        .ok_or_else(|| unknown(name))?;
        let Some(claim) = known.1.claim.clone() else { return Ok(()) };
        let started = match claim.run {
            Some(run) => Ok(run),
            None if claim.host == self.0.host && !claim.is_replaced => {
                self.submit(name, &known.1, claim.at).await
            }
            None => Err(lost(&claim)),
        };
        if let (Ok(&run), None) = (started.as_ref(), claim.run) {
            let note_run = |record: &mut ScheduleRecord| {
                let own =
                    record.claim.as_mut().filter(|own| own.at == claim.at).ok_or_else(|| unknown(name))?;
                (own.run, record.last_run_id) = (Some(run), Some(run));
                Ok(())
            };
            known = self.update(name, Some(known), note_run).await?;
        }
        // A key that is gone does not come back, so a retry is of no use.
        let is_key_gone = started.as_ref().is_err_and(|error| error.code() == "schedule.key");
        let result = match started {
            Ok(run) => self.wait_for_end(run, &claim).await?,
            Err(error) => Err(error),
        };
        if let Err(error) = &result {
            tracing::warn!(schedule = name, code = error.code(), "a scheduled run failed");
        }
        let settle = |record: &mut ScheduleRecord| {
            let own = record.claim.take_if(|own| own.at == claim.at).ok_or_else(|| unknown(name))?;
            let rule = record.definition.rule()?;
            let progress = &mut record.progress;
            match &result {
                _ if own.is_replaced => {}
                Ok(()) => progress.succeed(&rule),
                Err(error) => progress.fail(&rule, self.now(), error.clone(), jitter()),
            }
            progress.paused |= is_key_gone && !own.is_replaced;
            Ok(())
        };
        self.update(name, Some(known), settle).await.map(drop)
    }

    async fn claim(
        &self,
        name: &str,
        (revision, mut record): (u64, ScheduleRecord),
    ) -> Result<(u64, ScheduleRecord)> {
        if let Some(owner) = &record.owner {
            self.0.key_rates.wait_for_turn(&owner.key, &owner.restrictions).await;
        }
        let at = self.now();
        record.progress.begin(&record.definition.rule()?, at);
        record.claim = Some(RunClaim { host: self.0.host.clone(), at, run: None, is_replaced: false });
        Ok((self.open_store().await?.put(&record.encode(name)?, Some(revision)).await?, record))
    }

    /// Starts the run of the claim made at `at`. Its idempotency key finds a run that started just before a crash.
    async fn submit(&self, name: &str, record: &ScheduleRecord, at: Timestamp) -> Result<RunId> {
        let key = record.owner.as_ref().map(|owner| self.key_of(owner)).transpose()?;
        let mut request = self.request(&record.definition, record.owner.as_ref()).await?;
        request.key = Some(SubmitKey::new(request.workflow.name(), &format!("schedule/{name}/{at}"), &[]));
        let submitter = Submitter { key, ..Submitter::schedule(name) };
        let submitted =
            self.0.scheduler.runs.submit_as(request, submitter).await.map_err(|error| match error {
                SubmitError::Host(error) => error,
                other => Error::invalid("schedule.refused", other.to_string()),
            })?;
        submitted.recorded().await?;
        Ok(submitted.run)
    }

    fn key_of(&self, owner: &ScheduleOwner) -> Result<Arc<Key>> {
        // A host that has left the cluster, or that has another id now, would never report a revocation.
        let is_elsewhere = owner.host != self.0.host
            && self.0.scheduler.coordinator.as_ref().is_some_and(|coordinator| {
                coordinator.status().members.iter().any(|member| member.host == owner.host.as_str())
            });
        let is_revoked = !is_elsewhere && !self.0.keys.list()?.iter().any(|key| key.id == owner.key);
        if is_revoked || owner.restrictions.is_expired(self.now()) {
            let message =
                format!("the API key {} that created the schedule was revoked or has expired", owner.key);
            return Err(Error::new(ErrorKind::Denied, "schedule.key", message));
        }
        Ok(Arc::new(Key::stand_in(&owner.key, owner.restrictions.clone(), self.now())))
    }

    /// Returns the result of a run when it has ended. The outer error means that the journals are unavailable.
    async fn wait_for_end(&self, run: RunId, claim: &RunClaim) -> Result<Result<()>> {
        let runs = &self.0.scheduler.runs;
        if let Err(error) = runs.discover(run).await
            && error.kind() != ErrorKind::Missing
        {
            return Err(error);
        }
        loop {
            runs.wait_until_done(run).await;
            match runs.summary(run).map(|summary| summary.status) {
                Err(_) => return Ok(Err(lost(claim))),
                Ok(RunStatus::Completed) => return Ok(Ok(())),
                Ok(status) if status.is_end() => {
                    let error = runs.load_outcome(run).await.ok().and_then(|outcome| outcome.error.clone());
                    return Ok(Err(error.unwrap_or_else(|| lost(claim))));
                }
                Ok(_) => sleep(SYNC_POLL_INTERVAL).await,
            }
        }
    }
}

fn has_claim(record: &ScheduleRecord, at: Timestamp) -> bool {
    record.claim.as_ref().is_some_and(|claim| claim.at == at)
}

/// The run may have had its effect, so the error has the kind that is not retried.
fn lost(claim: &RunClaim) -> Error {
    let message = format!("the result of the run that `{}` claimed at {} is unknown", claim.host, claim.at);
    Error::new(ErrorKind::Cancelled, "schedule.lost", message)
}
