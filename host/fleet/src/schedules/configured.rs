//! The schedules of the config. Each host has its own config, so they have no record that other hosts would run.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use futures_util::future::join_all;
use jiff::Timestamp;
use kailash_core::{Result, RunId};
use kailash_host_base::{
    clock::is_set,
    config::{Config, MissedPolicy, OverlapPolicy, SchedulePolicies, ScheduleSection},
    metrics::LabelText,
};
use kailash_host_runs::runs::{Request, Runs, SubmitKey, SubmittedRun};
use kailash_nodes_kit::timetable::{DueOccurrence, Timetable, TimetableCursor};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    claims::{ClaimResult, ClusterClaims},
    record::ScheduleDefinition,
    scheduler::{MAX_SLEEP, Schedule, Scheduler, occurrence_key, refused, submitter},
};

/// How long a stopping host tries to release the locks of its schedules.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(super) struct ScheduleLabel {
    schedule: LabelText,
}

/// An entry of `[schedules]`.
pub(super) struct ConfigEntry {
    pub(super) name: String,
    pub(super) definition: ScheduleDefinition,
    workflow: String,
    timetable: Timetable,
    policies: SchedulePolicies,
    skipped: Counter,
}

impl ConfigEntry {
    pub(super) fn all(config: &Config, skips: &Family<ScheduleLabel, Counter>) -> Result<Arc<[Self]>> {
        let entry = |(name, section): (&String, &ScheduleSection)| {
            let (cron, zone) = section.times()?;
            let policies = config.policies_of_schedule(name);
            Ok(Self {
                name: name.clone(),
                definition: ScheduleDefinition {
                    workflow: Some(section.workflow.as_str().into()),
                    input: section.parameters.clone().into(),
                    cron: Some(section.cron.clone()),
                    timezone: Some(section.timezone.clone()),
                    overlap: Some(policies.overlap),
                    missed: Some(policies.missed),
                    ..ScheduleDefinition::default()
                },
                workflow: section.workflow.clone(),
                timetable: Timetable::new(cron, zone),
                policies,
                skipped: skips
                    .get_or_create_owned(&ScheduleLabel { schedule: LabelText(name.as_str().into()) }),
            })
        };
        config.schedules.iter().map(entry).collect()
    }

    fn key(&self, at: Timestamp) -> SubmitKey {
        occurrence_key(&self.workflow, &self.name, &at)
    }

    fn claim_on_host(&self, runs: &Runs, last: &mut Option<Timestamp>, at: Timestamp) -> ClaimResult {
        let now = Timestamp::now().max(at);
        let has_run = |at: &Timestamp| runs.has_key(self.key(*at));
        let previous = last.or_else(|| {
            let same = Some(at).filter(has_run)?;
            self.timetable.first_beyond_repeat_limit(now).filter(has_run).or(Some(same))
        });
        if !self.timetable.should_run(at, previous, now) {
            return ClaimResult::AlreadyClaimed;
        }
        *last = Some(at);
        ClaimResult::Won
    }
}

/// Runs the schedules of the config until `stop`.
pub(super) async fn run_configured(
    scheduler: Arc<Scheduler>,
    entries: Arc<[ConfigEntry]>,
    stop: CancellationToken,
) -> Result<()> {
    let started = Instant::now();
    // Without the runs of the cluster, an open one would be overlooked.
    while entries.iter().any(|entry| !entry.definition.may_overlap())
        && let Some(Err(error)) = stop.run_until_cancelled(scheduler.runs.discover_all()).await
    {
        tracing::debug!(
            target: "kailash::host::schedules::configured",
            %error,
            "schedules wait for the journals of the cluster"
        );
        stop.run_until_cancelled(sleep(MAX_SLEEP)).await;
    }
    join_all(entries.iter().map(|entry| run_entry(&scheduler, entry, started, &stop))).await;
    stop.cancelled().await;
    Ok(())
}

async fn run_entry(scheduler: &Scheduler, entry: &ConfigEntry, started: Instant, stop: &CancellationToken) {
    let claims = scheduler.coordinator.clone().map_or(ClaimStore::Host(None), |coordinator| {
        ClaimStore::Cluster(ClusterClaims::new(coordinator, &entry.name, scheduler.runs.is_in_cluster()))
    });
    let mut schedule =
        ConfigSchedule { scheduler, entry, started, claims, cursor: None, waiting: None, locked_for: None };
    scheduler.run(&mut schedule, stop).await;
    if timeout(UNLOCK_TIMEOUT, schedule.maintain_lock()).await.is_err() {
        tracing::debug!(
            target: "kailash::host::schedules::configured",
            schedule = entry.name,
            "the lock of the schedule was not released; it expires"
        );
    }
}

/// Where the last occurrence of a schedule is recorded.
enum ClaimStore {
    /// In memory. Before the first occurrence in this process, the idempotency keys in the journal serve as the record.
    Host(Option<Timestamp>),
    Cluster(ClusterClaims),
}

struct ConfigSchedule<'s> {
    scheduler: &'s Scheduler,
    entry: &'s ConfigEntry,
    started: Instant,
    claims: ClaimStore,
    /// `None` until the time is known.
    cursor: Option<TimetableCursor>,
    /// The occurrence that waits for the end of a run.
    waiting: Option<DueOccurrence>,
    /// The open run that the cluster lock is held for.
    locked_for: Option<RunId>,
}

#[async_trait]
impl Schedule for ConfigSchedule<'_> {
    async fn advance(&mut self, now: Timestamp, stop: &CancellationToken) -> Option<Duration> {
        let timetable = &self.entry.timetable;
        let uptime = self.started.elapsed();
        if self.cursor.is_none() {
            let Some(start) = stop.run_until_cancelled(self.first_time(now)).await? else {
                return Some(MAX_SLEEP);
            };
            self.cursor = Some(TimetableCursor::new(timetable, start));
        }
        let due = self.cursor.as_mut()?.advance(timetable, now, uptime).or(self.waiting.take());
        // A stopping host would claim the occurrence and then reject its run.
        if let Some(due) = due.filter(|_| !self.scheduler.runs.is_draining())
            && let Err(error) = self.start_occurrence(due).await
        {
            tracing::error!(
                target: "kailash::host::schedules::configured",
                schedule = self.entry.name,
                at = %due.at,
                %error,
                "cannot start a scheduled run"
            );
        }
        self.locked_for = stop.run_until_cancelled(self.maintain_lock()).await?;
        let remaining = self.scheduler.synced_now().and_then(|now| self.cursor.as_ref()?.remaining(now));
        remaining.or(Some(MAX_SLEEP))
    }

    /// The end of the run releases the lock at once.
    async fn changed(&mut self) {
        match self.locked_for {
            Some(run) => self.scheduler.runs.wait_until_done(run).await,
            None => std::future::pending().await,
        }
    }
}

impl ConfigSchedule<'_> {
    /// Returns the time after which occurrences are due, or `None` while that is unknown.
    async fn first_time(&self, now: Timestamp) -> Option<Timestamp> {
        let start = now.checked_sub(self.started.elapsed()).unwrap_or(now);
        if self.entry.policies.missed == MissedPolicy::Skip {
            return Some(start);
        }
        if !is_set(kailash_core::exec::Timestamp::from_unix_micros(now.as_microsecond())) {
            return None;
        }
        let last = match &self.claims {
            ClaimStore::Host(_) => {
                let last = self.scheduler.runs.last_scheduled_time(&self.entry.name);
                last.and_then(|last| Timestamp::from_microsecond(last.unix_micros()).ok())
            }
            ClaimStore::Cluster(claims) => claims.last().await.ok()?.1,
        };
        // A schedule without an earlier run is new, and has missed nothing.
        Some(last.map_or(start, |last| last.min(start)))
    }

    /// Synchronizes the cluster lock with the runs of the schedule. Returns the open run that the lock is held for.
    async fn maintain_lock(&mut self) -> Option<RunId> {
        let entry = self.entry;
        let (ClaimStore::Cluster(claims), false) = (&mut self.claims, entry.definition.may_overlap()) else {
            return None;
        };
        let open = self.scheduler.runs.open_scheduled(&entry.name);
        if let Err(error) = claims.maintain_lock(open.is_some()).await {
            tracing::debug!(
                target: "kailash::host::schedules::configured",
                schedule = entry.name,
                %error,
                "cannot update the lock of the schedule"
            );
        }
        open
    }

    async fn start_occurrence(&mut self, due: DueOccurrence) -> Result<()> {
        let entry = self.entry;
        let name = entry.name.as_str();
        let at = due.at;
        self.scheduler.check_runnable(&entry.workflow)?;
        let overlap = entry.policies.overlap;
        if overlap == OverlapPolicy::Wait && self.scheduler.runs.open_scheduled(name).is_some() {
            self.waiting = Some(due);
            return Ok(());
        }
        let claim = match &mut self.claims {
            ClaimStore::Host(last) => entry.claim_on_host(&self.scheduler.runs, last, at),
            ClaimStore::Cluster(claims) => claims.claim(&entry.timetable, at, overlap).await?,
        };
        if claim == ClaimResult::Overlaps && overlap == OverlapPolicy::Wait {
            self.waiting = Some(due);
            return Ok(());
        }
        if claim == ClaimResult::AlreadyClaimed {
            tracing::debug!(
                target: "kailash::host::schedules::configured",
                schedule = name,
                %at,
                "the occurrence was already handled"
            );
            return Ok(());
        }
        if let Some(from) = due.missed_from {
            tracing::warn!(
                target: "kailash::host::schedules::configured",
                schedule = name,
                %from,
                before = %at,
                "missed scheduled runs: the clock jumped, or the host was stalled or down"
            );
        }
        let open = self.scheduler.runs.open_scheduled(name).filter(|_| overlap == OverlapPolicy::Skip);
        if open.is_some() || claim == ClaimResult::Overlaps {
            entry.skipped.inc();
            let run = open.map(tracing::field::display);
            tracing::warn!(
                target: "kailash::host::schedules::configured",
                schedule = name,
                %at,
                run,
                "skipped a scheduled run: the previous run has not ended"
            );
            return Ok(());
        }
        // After the clock was set back, the key belongs to the run of the first pass.
        if self.submit(at, Some(entry.key(at))).await?.repeated {
            self.submit(at, None).await?;
        }
        // Scripts match this line of 0.1.0, so its wording stays.
        tracing::info!(target: "kailash::host::schedules", schedule = name, %at, "a run began by the clock");
        Ok(())
    }

    async fn submit(&self, at: Timestamp, key: Option<SubmitKey>) -> Result<SubmittedRun> {
        let time = kailash_core::exec::Timestamp::from_unix_micros(at.as_microsecond());
        let ConfigEntry { name, definition, .. } = self.entry;
        let submit = async {
            let request = self.scheduler.request(definition, None).await?;
            let submitter = submitter(name, Some(time), None);
            self.scheduler
                .runs
                .submit_as(Request { key, ..request }, submitter)
                .await
                .map_err(|error| refused(&error))
        };
        let submitted = submit.await.map_err(|error| error.at(format!("schedules.{name}")))?;
        self.scheduler.runs.add_scheduled(name, submitted.run);
        Ok(submitted)
    }
}
