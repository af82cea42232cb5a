//! Runs that start by the clock: each time once, whichever hosts of the cluster are there.
//!
//! `timetable` decides when a time is due. In a cluster the clock is the cluster time, and `claims` picks the host that
//! starts the run. Times at which no host was there are left out.

mod claims;
mod timetable;

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use jiff::Timestamp;
use kailash_core::{Error, Result, RunId, exec::Priority};
use kailash_edge::coordination::Coordinator;
use prometheus_client::metrics::counter::Counter;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::{
    claims::ClusterClaims,
    timetable::{Cursor, Due, Timetable},
};
use super::{
    Cluster, Metrics,
    caller_params::{self, InputRights},
    config::{Config, ScheduleSection},
    runs::{Request, Runs, SubmitKey, Submitted, Submitter},
    workflows::Workflows,
};

/// The longest time between two readings of the clock, which may jump.
const MAX_SLEEP: Duration = Duration::from_secs(1);
/// The shortest one.
const MIN_SLEEP: Duration = Duration::from_millis(1);
/// How often a host that has just started checks whether it knows the cluster time.
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a host that stops tries to release the locks of its schedules.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The runs that a host starts by the clock.
#[derive(Clone)]
pub(super) struct Schedules {
    schedules: Vec<Schedule>,
    runs: Runs,
    workflows: Workflows,
    /// The hosts that have the same schedules.
    coordinator: Option<Coordinator>,
}

#[derive(Clone)]
struct Schedule {
    name: String,
    section: ScheduleSection,
    timetable: Timetable,
    overlap: bool,
    skipped: Counter,
}

/// The result of asking for a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    /// This host handles it.
    Won,
    /// This host handles it, and another host has an open run of the schedule.
    Overlaps,
    /// It was handled before, or by another host.
    Taken,
}

/// Where the last time of a schedule is recorded.
enum Claims {
    /// In memory; before the first time of this process, in the idempotency keys of the journal.
    Host(Option<Timestamp>),
    Cluster(ClusterClaims),
}

impl Schedules {
    /// The schedules of `config`.
    ///
    /// # Errors
    /// As [`ScheduleSection::times`].
    pub(super) fn of(
        config: &Config,
        cluster: &Cluster,
        runs: &Runs,
        workflows: &Workflows,
        metrics: &Metrics,
    ) -> Result<Self> {
        let schedule = |(name, section): (&String, &ScheduleSection)| {
            let (cron, zone) = section.times()?;
            Ok(Schedule {
                name: name.clone(),
                section: section.clone(),
                timetable: Timetable::new(cron, zone),
                overlap: config.overlapping_schedules.contains(name),
                skipped: metrics.schedule_skips(name),
            })
        };
        let schedules = config.schedules.iter().map(schedule).collect::<Result<_>>()?;
        let coordinator = cluster.coordination().if_started().cloned();
        Ok(Self { schedules, runs: runs.clone(), workflows: workflows.clone(), coordinator })
    }

    /// Starts runs until `stop`.
    pub(super) async fn run(self, stop: CancellationToken) -> Result<()> {
        let started = Instant::now();
        // Without the runs of the cluster, an open one would be overlooked.
        while self.schedules.iter().any(|schedule| !schedule.overlap)
            && let Some(Err(error)) = stop.run_until_cancelled(self.runs.learn_all()).await
        {
            tracing::debug!(%error, "schedules wait for the journals of the cluster");
            stop.run_until_cancelled(sleep(MAX_SLEEP)).await;
        }
        join_all(self.schedules.iter().map(|schedule| self.follow(schedule, started, &stop))).await;
        stop.cancelled().await;
        Ok(())
    }

    fn now(&self) -> Option<Timestamp> {
        self.coordinator.as_ref().map_or_else(|| Some(Timestamp::now()), cluster_time)
    }

    /// Starts the runs of one schedule until `stop`.
    async fn follow(&self, schedule: &Schedule, started: Instant, stop: &CancellationToken) {
        let mut cursor = None;
        let mut claims = match self.coordinator.clone() {
            Some(coordinator) => {
                Claims::Cluster(ClusterClaims::new(coordinator, &schedule.name, self.runs.is_in_cluster()))
            }
            None => Claims::Host(None),
        };
        while !stop.is_cancelled() {
            let Some(now) = self.now() else {
                stop.run_until_cancelled(sleep(SYNC_POLL_INTERVAL)).await;
                continue;
            };
            let (timetable, uptime) = (&schedule.timetable, started.elapsed());
            let cursor =
                cursor.get_or_insert_with(|| Cursor::new(timetable, now.checked_sub(uptime).unwrap_or(now)));
            // A host that is stopping would take the time from the others and reject its run.
            if let Some(due) = cursor.advance(timetable, now, uptime).filter(|_| !self.runs.is_draining())
                && let Err(error) = self.handle(schedule, &mut claims, due).await
            {
                tracing::error!(schedule = schedule.name, at = %due.at, %error, "cannot start a scheduled run");
            }
            let Some(locked_for) = stop.run_until_cancelled(self.maintain_lock(schedule, &mut claims)).await
            else {
                break;
            };
            let remaining = self.now().and_then(|now| cursor.remaining(now));
            let pause = remaining.unwrap_or(MAX_SLEEP).clamp(MIN_SLEEP, MAX_SLEEP);
            // The end of the run releases the lock at once.
            let run_ends = async {
                sleep(MIN_SLEEP).await;
                match locked_for {
                    Some(run) => self.runs.over(run).await,
                    None => std::future::pending().await,
                }
            };
            stop.run_until_cancelled(timeout(pause, run_ends)).await;
        }
        if timeout(UNLOCK_TIMEOUT, self.maintain_lock(schedule, &mut claims)).await.is_err() {
            tracing::debug!(
                schedule = schedule.name,
                "the lock of the schedule was not released; it expires"
            );
        }
    }

    /// Keeps the cluster's lock in step with the runs of the schedule. Returns the open run that it is held for.
    async fn maintain_lock(&self, schedule: &Schedule, claims: &mut Claims) -> Option<RunId> {
        let (Claims::Cluster(claims), false) = (claims, schedule.overlap) else { return None };
        let open = self.runs.open_scheduled(&schedule.name);
        if let Err(error) = claims.maintain_lock(open.is_some()).await {
            tracing::debug!(schedule = schedule.name, %error, "cannot update the lock of the schedule");
        }
        open
    }

    async fn handle(&self, schedule: &Schedule, claims: &mut Claims, due: Due) -> Result<()> {
        let (name, at) = (schedule.name.as_str(), due.at);
        // A host that left the workflow out must not take the time from those that have it.
        self.workflows.newest(&schedule.section.workflow)?;
        let claim = match claims {
            Claims::Host(last) => self.claim_on_host(schedule, last, at),
            Claims::Cluster(claims) => claims.claim(&schedule.timetable, at, !schedule.overlap).await?,
        };
        if claim == Claim::Taken {
            tracing::debug!(schedule = name, %at, "the time was handled already");
            return Ok(());
        }
        if let Some(from) = due.missed_from {
            tracing::warn!(schedule = name, %from, before = %at, "this host missed times: the clock jumped, or it was held up");
        }
        let open = self.runs.open_scheduled(name).filter(|_| !schedule.overlap);
        if open.is_some() || claim == Claim::Overlaps {
            schedule.skipped.inc();
            let run = open.map(tracing::field::display);
            tracing::warn!(schedule = name, %at, run, "a time was skipped: the previous run has not ended");
            return Ok(());
        }
        // After the clock was set back, the key belongs to the run of the first pass.
        if self.submit(schedule, Some(key(schedule, at))).await?.repeated {
            self.submit(schedule, None).await?;
        }
        tracing::info!(schedule = name, %at, "a run began by the clock");
        Ok(())
    }

    fn claim_on_host(&self, schedule: &Schedule, last: &mut Option<Timestamp>, at: Timestamp) -> Claim {
        let (timetable, now) = (&schedule.timetable, Timestamp::now().max(at));
        let has_run = |at: &Timestamp| self.runs.knows_key(key(schedule, *at));
        let known = last.or_else(|| {
            let same = Some(at).filter(has_run)?;
            timetable.first_beyond_repeat_limit(now).filter(has_run).or(Some(same))
        });
        if !timetable.admits(at, known, now) {
            return Claim::Taken;
        }
        *last = Some(at);
        Claim::Won
    }

    async fn submit(&self, schedule: &Schedule, key: Option<SubmitKey>) -> Result<Submitted> {
        let ScheduleSection { workflow, parameters, .. } = &schedule.section;
        let version = self.workflows.newest(workflow)?;
        let placed = |error: Error| error.at(format!("schedules.{}", schedule.name));
        let params = caller_params::params(&version.workflow, parameters.clone(), InputRights::All)
            .map_err(|issues| placed(issues.into()))?;
        let request = Request {
            workflow: version.workflow,
            version: version.number,
            params,
            priority: Priority::default(),
            key,
            listened: false,
            parent: None,
        };
        let submitted = self.runs.submit_as(request, Submitter::schedule(&schedule.name)).await;
        let submitted =
            submitted.map_err(|refused| placed(Error::invalid("schedule.refused", refused.to_string())))?;
        self.runs.add_scheduled(&schedule.name, submitted.run);
        Ok(submitted)
    }
}

fn key(schedule: &Schedule, at: Timestamp) -> SubmitKey {
    SubmitKey::new(&schedule.section.workflow, &format!("schedule/{}/{at}", schedule.name), &[])
}

fn cluster_time(coordinator: &Coordinator) -> Option<Timestamp> {
    Timestamp::from_microsecond(coordinator.time()?.wall.unix_micros()).ok()
}
