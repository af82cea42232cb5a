//! Runs the stored schedules: claims a due one in its record, starts the run, and writes the result back.
//!
//! A claim is one compare-and-set, so one host wins each occurrence. It stays until the run has ended, so runs of a
//! schedule do not overlap. A host that restarts continues its claims, and the others settle those of a lost host.

use std::{
    collections::BTreeMap,
    panic::AssertUnwindSafe,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, RunId, RunStatus, exec::Timestamp};
use kailash_edge::desired::{
    DesiredRecord, DesiredState, Reconciler, RecordKey, Revised, is_stale_write, reconcile,
};
use kailash_host_base::{
    clock::is_set,
    config::{MissedPolicy, OverlapPolicy},
    keys::{Key, KeyRates, Keys},
};
use kailash_host_runs::{cluster::ClusterKeys, runs::SubmitError};
use tokio::{sync::watch, task::JoinSet, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{
    configured::ConfigEntry,
    handover::hand_over,
    machine::{ScheduleRule, jitter},
    record::{KIND, RunClaim, ScheduleOwner, ScheduleRecord},
    scheduler::{MAX_SLEEP, SYNC_POLL_INTERVAL, Schedule, Scheduler, occurrence_key, refused, submitter},
    store::{RevisedRecord, ScheduleStore, unknown},
};

/// How long a host of a cluster that lacks the workflow, or the run to continue, leaves an attempt to the others. It then
/// makes the attempt itself, which records the failure.
const UNFIT_HOST_DELAY: Duration = Duration::from_secs(5);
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
        let decoded = decoded.inspect_err(|error| {
            tracing::warn!(
                target: "kailash::host::schedules::driver",
                record = %source.key,
                %error,
                "a schedule starts no runs"
            );
        });
        Self {
            source: Arc::clone(source),
            schedule: decoded.ok().map(|(rule, record)| (record, rule)),
            absent_since: None,
        }
    }
}

/// Keeps one task for each record, and passes the changes of the record to it.
struct ScheduleReconciler {
    driver: RecordDriver,
    /// An entry of the config hides a record with its name.
    configured: Arc<[ConfigEntry]>,
    records: BTreeMap<RecordKey, watch::Sender<Option<Revised<DesiredRecord>>>>,
    tasks: JoinSet<()>,
}

impl Reconciler for ScheduleReconciler {
    async fn reconcile(&mut self, state: &DesiredState) -> Result<Option<Duration>> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended.map_err(|error| Error::internal(format!("the task of a schedule failed: {error}")))?;
        }
        // A record that was deleted and stored again repeats its revisions.
        let identity = |stored: &Revised<DesiredRecord>| Arc::as_ptr(&stored.value);
        self.records.retain(|key, record| {
            if record.borrow().as_ref().map(identity) != state.get(key).map(identity) {
                record.send_replace(state.get(key).cloned());
            }
            !record.is_closed()
        });
        for (key, stored) in state.iter().filter(|(key, _)| key.kind == KIND) {
            if self.records.contains_key(key)
                || self.configured.iter().any(|entry| key.name == entry.name.as_str())
            {
                continue;
            }
            let (sender, record) = watch::channel(Some(stored.clone()));
            self.records.insert(key.clone(), sender);
            let decoded = DecodedSchedule::new(&stored.value);
            let driver = self.driver.clone();
            let task = async move {
                let stop = CancellationToken::new();
                let mut schedule = StoredSchedule { driver: &driver, record, decoded };
                if AssertUnwindSafe(driver.scheduler.run(&mut schedule, &stop)).catch_unwind().await.is_err()
                {
                    sleep(MAX_SLEEP).await;
                }
                // The name needs another task after a panic, or if it has a new record by now.
                drop(schedule);
                driver.store.wakeup.notify_one();
            };
            self.tasks.spawn(task.boxed());
        }
        Ok(None)
    }
}

struct StoredSchedule<'d> {
    driver: &'d RecordDriver,
    /// `None` once the record is deleted.
    record: watch::Receiver<Option<Revised<DesiredRecord>>>,
    decoded: DecodedSchedule,
}

#[async_trait]
impl Schedule for StoredSchedule<'_> {
    async fn advance(&mut self, now: jiff::Timestamp, stop: &CancellationToken) -> Option<Duration> {
        let Some(stored) = self.record.borrow_and_update().clone() else {
            stop.cancel();
            return None;
        };
        if !Arc::ptr_eq(&stored.value, &self.decoded.source) {
            self.decoded = DecodedSchedule::new(&stored.value);
        }
        let (record, rule) = self.decoded.schedule.as_mut()?;
        // Waiting schedules read the clock together, so that each does not wake the host at a moment of its own.
        let until_full_second =
            MAX_SLEEP.saturating_sub(Duration::new(0, now.subsec_nanosecond().unsigned_abs()));
        let now = Timestamp::from_unix_micros(now.as_microsecond());
        // A clock that is not set yet was not set back.
        if is_set(now) {
            record.progress.follow_clock(rule, now);
        }
        // Each host decides this for itself, and the next claim writes it.
        if record.definition.missed == Some(MissedPolicy::Skip) {
            record.progress.skip_missed(rule, now, self.driver.scheduler.up_since(now));
        }
        let remaining = match &record.claim {
            Some(claim) => self.driver.until_settling(claim, &mut self.decoded.absent_since),
            None => self.driver.until_claiming(record, now)?,
        };
        if remaining.is_zero() {
            let name = &stored.value.key.name;
            let known = RevisedRecord { revision: stored.revision, record: record.clone() };
            if let Err(error) = self.driver.run_occurrence(name, known).await
                && !is_stale_write(&error)
                && error.code() != "schedule.unknown"
            {
                tracing::warn!(
                    target: "kailash::host::schedules::driver",
                    schedule = %name,
                    %error,
                    "cannot update a schedule"
                );
                sleep(MAX_SLEEP).await;
            }
        }
        Some(remaining.min(until_full_second))
    }

    async fn changed(&mut self) {
        // The reconciler owns both the sender and this task.
        drop(self.record.changed().await);
    }
}

/// Claims and settles the occurrences of records.
#[derive(Clone)]
pub(super) struct RecordDriver {
    pub(super) scheduler: Arc<Scheduler>,
    pub(super) store: Arc<ScheduleStore>,
    pub(super) keys: Keys,
    pub(super) key_rates: KeyRates,
}

impl RecordDriver {
    /// Runs the stored schedules until `stop`. Without any, it never wakes up.
    pub(super) async fn run(self, configured: Arc<[ConfigEntry]>, stop: CancellationToken) -> Result<()> {
        let mut reconciler = ScheduleReconciler {
            driver: self.clone(),
            configured,
            records: BTreeMap::new(),
            tasks: JoinSet::new(),
        };
        let follow = async {
            // A damaged folder must not stop the schedules of the cluster.
            while self.scheduler.coordinator.is_some()
                && let Err(error) = hand_over(&self.store, &self.scheduler.host).await
            {
                if error.kind() != ErrorKind::Unavailable {
                    tracing::warn!(
                        target: "kailash::host::schedules::driver",
                        %error,
                        "cannot move the schedules of this host to its cluster"
                    );
                    break;
                }
                sleep(SYNC_POLL_INTERVAL).await;
            }
            if self.store.existing().await?.is_none() {
                self.store.wakeup.notified().await;
            }
            reconcile(self.store.open().await?, &mut reconciler, &self.store.wakeup).await
        };
        let ended = stop.run_until_cancelled(follow).await;
        reconciler.tasks.shutdown().await;
        ended.transpose().map(drop)
    }

    /// Returns the time until this host should try to claim the schedule.
    fn until_claiming(&self, record: &ScheduleRecord, now: Timestamp) -> Option<Duration> {
        let scheduler = &self.scheduler;
        let due = record.progress.due_at()?;
        if due > now {
            return Some(due.saturating_since(now));
        }
        // Only the host that stores a key notices its revocation.
        let home =
            record.owner.as_ref().map(|owner| &owner.host).filter(|host| **host != self.scheduler.host);
        if scheduler.runs.is_draining() || home.is_some_and(|host| self.scheduler.is_present(host)) {
            return Some(MAX_SLEEP);
        }
        if scheduler.coordinator.is_some() && self.is_unfit_for(record) {
            return Some(due.after(UNFIT_HOST_DELAY).saturating_since(now));
        }
        Some(Duration::ZERO)
    }

    /// Returns whether this host lacks the workflow of the next attempt, or the run that it continues.
    fn is_unfit_for(&self, record: &ScheduleRecord) -> bool {
        let scheduler = &self.scheduler;
        record.definition.workflow.as_ref().is_some_and(|name| scheduler.check_runnable(name).is_err())
            || record.run_to_continue().is_some_and(|run| scheduler.runs.summary(run).is_err())
    }

    /// Returns the time until this host should look after an open claim.
    fn until_settling(&self, claim: &RunClaim, absent_since: &mut Option<Instant>) -> Duration {
        if claim.host == self.scheduler.host || self.scheduler.coordinator.is_none() {
            return Duration::ZERO;
        }
        if self.scheduler.is_present(&claim.host) {
            *absent_since = None;
            return MAX_SLEEP;
        }
        LOST_HOST_DELAY.saturating_sub(absent_since.get_or_insert_with(Instant::now).elapsed())
    }

    /// Takes a schedule from its claim to the end of the run. After an error, the next call continues.
    async fn run_occurrence(&self, name: &str, known: RevisedRecord) -> Result<()> {
        let mut known = match known.record.claim.as_ref().map(|claim| claim.at) {
            // This host may just have settled the claim.
            Some(at) => Some(self.store.read(name).await?).filter(|read| has_claim(&read.record, at)),
            None => Some(self.claim(name, known).await?),
        }
        .ok_or_else(|| unknown(name))?;
        let Some(claim) = known.record.claim.clone() else { return Ok(()) };
        let started = match claim.run {
            Some(run) => Ok(run),
            None if claim.host == self.scheduler.host && !claim.is_replaced => {
                self.submit(name, &known.record, claim.at).await
            }
            None => Err(lost(&claim)),
        };
        if let (Ok(&run), None) = (started.as_ref(), claim.run) {
            let note_run = |record: &mut ScheduleRecord| {
                let own =
                    record.claim.as_mut().filter(|own| own.at == claim.at).ok_or_else(|| unknown(name))?;
                own.run = Some(run);
                record.last_run_id = Some(run);
                Ok(())
            };
            known = self.store.update(name, Some(known), note_run).await?;
        }
        // A key that is gone does not come back, so a retry is of no use.
        let is_key_gone = started.as_ref().is_err_and(|error| error.code() == "schedule.key");
        let run = started.as_ref().ok().copied();
        let result = match started {
            Ok(_) if known.record.definition.may_overlap() => Ok(()),
            Ok(run) => self.wait_for_end(run, &claim).await?,
            Err(error) => Err(error),
        };
        if let Err(error) = &result {
            tracing::warn!(
                target: "kailash::host::schedules::driver",
                schedule = name,
                code = error.code(),
                "a scheduled run failed"
            );
        }
        let settle = |record: &mut ScheduleRecord| {
            let own = record.claim.take_if(|own| own.at == claim.at).ok_or_else(|| unknown(name))?;
            let rule = record.definition.rule()?;
            let skips = record.definition.overlap == Some(OverlapPolicy::Skip);
            let progress = &mut record.progress;
            if run.is_none() && !progress.is_retrying() {
                // The next attempt must not continue the run of an earlier occurrence.
                record.last_run_id = None;
            }

            match &result {
                _ if own.is_replaced => {
                    progress.resolve_overlap_after_change(&rule, self.scheduler.now(), skips);
                }
                Ok(()) => {
                    if let Some(time) = run.and_then(|run| self.scheduler.runs.time_of(run)) {
                        progress.plan_after(&rule, time);
                    }
                    progress.succeed(&rule);
                    progress.resolve_overlap(&rule, self.scheduler.now(), skips);
                }
                Err(error) => progress.fail(&rule, self.scheduler.now(), error.clone(), jitter()),
            }
            progress.paused |= is_key_gone && !own.is_replaced;
            Ok(())
        };
        self.store.update(name, Some(known), settle).await.map(drop)
    }

    async fn claim(&self, name: &str, known: RevisedRecord) -> Result<RevisedRecord> {
        let mut record = known.record;
        if let Some(owner) = &record.owner {
            self.key_rates.wait_for_turn(&owner.key, &owner.restrictions).await;
        }
        let at = self.scheduler.now();
        record.progress.begin(&record.definition.rule()?, at);
        record.claim =
            Some(RunClaim { host: self.scheduler.host.clone(), at, run: None, is_replaced: false });
        let revision = self.store.open().await?.put(&record.encode(name)?, Some(known.revision)).await?;
        Ok(RevisedRecord { revision, record })
    }

    /// Starts the run of the claim made at `at`. Its idempotency key finds a run that started just before a crash.
    async fn submit(&self, name: &str, record: &ScheduleRecord, at: Timestamp) -> Result<RunId> {
        let key = match &record.owner {
            Some(owner) => Some(self.key_of(owner).await?),
            None => None,
        };
        let mut request = self.scheduler.request(&record.definition, record.owner.as_ref()).await?;
        let submitter = submitter(name, record.definition.rule()?.latest(at), key);

        let runs = &self.scheduler.runs;
        if let Some(failed) = self.failed_run(record).await? {
            return runs.attempt_again(failed, request, submitter).boxed().await.map_err(refusal);
        }

        request.key = Some(occurrence_key(request.workflow.name(), name, &at));
        let submitted = runs.submit_as(request, submitter).await.map_err(refusal)?;
        submitted.recorded().await?;
        Ok(submitted.run)
    }

    /// Returns the run that a further attempt continues, once this host has seen its end.
    async fn failed_run(&self, record: &ScheduleRecord) -> Result<Option<RunId>> {
        let Some(run) = record.run_to_continue() else { return Ok(None) };
        let runs = &self.scheduler.runs;
        runs.discover(run).await?;
        runs.wait_until_done(run).await;

        // The previous release left the run of an earlier occurrence in the record when an attempt could not start.
        let status = runs.summary(run).map(|summary| summary.status);
        Ok(Some(run).filter(|_| !matches!(status, Ok(RunStatus::Completed | RunStatus::Cancelled))))
    }

    async fn key_of(&self, owner: &ScheduleOwner) -> Result<Arc<Key>> {
        // A host that has left the cluster, or that has another id now, would never report a revocation.
        let is_elsewhere = owner.host != self.scheduler.host
            && self.scheduler.coordinator.as_ref().is_some_and(|coordinator| {
                coordinator.status().members.iter().any(|member| member.host == owner.host.as_str())
            });
        let of_cluster = match &self.scheduler.coordinator {
            Some(coordinator) => ClusterKeys::is_revoked(coordinator, &owner.key).await?,
            None => None,
        };
        let is_revoked = match of_cluster {
            Some(is_revoked) => is_revoked,
            None => !is_elsewhere && !self.keys.list()?.iter().any(|key| key.id == owner.key),
        };
        if is_revoked || owner.restrictions.is_expired(self.scheduler.now()) {
            let message =
                format!("the API key {} that created the schedule was revoked or has expired", owner.key);
            return Err(Error::new(ErrorKind::Denied, "schedule.key", message));
        }
        Ok(Arc::new(Key::stand_in(&owner.key, owner.restrictions.clone(), self.scheduler.now())))
    }

    /// Returns the result of a run when it has ended. The outer error means that the journals are unavailable.
    async fn wait_for_end(&self, run: RunId, claim: &RunClaim) -> Result<Result<()>> {
        let runs = &self.scheduler.runs;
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

fn refusal(error: SubmitError) -> Error {
    match error {
        SubmitError::Host(error) => error,
        other => refused(&other),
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
