//! Starts runs on schedules, once per occurrence across all hosts of a cluster.
//!
//! `timetable` decides when a cron time is due. In a cluster, the clock is the cluster time. Schedules have two sources:
//!
//! | source | state | one host is picked by | missed occurrences |
//! |---|---|---|---|
//! | the config (this file) | none but the last claim | `claims`, as in release 0.1.0 | are skipped |
//! | the API (`stored`, `driver`) | a `record` of the desired state, advanced by `machine` | a write of the record | make one run |

mod claims;
mod driver;
mod handover;
pub(crate) mod machine;
mod record;
mod service;
mod stored;
mod timetable;

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use jiff::Timestamp;
use kailash_core::{Error, Map, Result, RunId, exec::Priority};
use kailash_edge::coordination::Coordinator;
use prometheus_client::metrics::counter::Counter;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::{
    claims::ClusterClaims,
    timetable::{DueOccurrence, Timetable, TimetableCursor},
};
pub(crate) use self::{
    record::ScheduleDefinition,
    stored::{ListedSchedule, Schedules},
};
use super::{
    Cluster, Metrics,
    caller_params::{self, InputRights},
    config::{Config, ScheduleSection},
    runs::{Request, Runs, SubmitKey, SubmittedRun, Submitter},
    workflows::{Version, Workflows},
};

/// The longest time between two readings of the clock, which may jump.
const MAX_SLEEP: Duration = Duration::from_secs(1);
/// The shortest time between two readings of the clock.
const MIN_SLEEP: Duration = Duration::from_millis(1);
/// How often a host that has just started checks whether it knows the cluster time.
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a stopping host tries to release the locks of its schedules.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts the scheduled runs of a host.
#[derive(Clone)]
pub(super) struct CronScheduler {
    schedules: Vec<Schedule>,
    runs: Runs,
    workflows: Workflows,
    /// Coordinates with the hosts that have the same schedules.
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

/// The result of claiming an occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClaimResult {
    /// This host handles the occurrence.
    Won,
    /// This host handles the occurrence, and another host has an open run of the schedule.
    Overlaps,
    /// The occurrence was handled earlier, or by another host.
    AlreadyClaimed,
}

/// Where the last occurrence of a schedule is recorded.
enum ClaimStore {
    /// In memory. Before the first occurrence in this process, the idempotency keys in the journal serve as the record.
    Host(Option<Timestamp>),
    Cluster(ClusterClaims),
}

impl CronScheduler {
    /// Creates the scheduler for the schedules of `config`.
    ///
    /// # Errors
    /// As [`ScheduleSection::times`].
    pub(super) fn new(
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
            && let Some(Err(error)) = stop.run_until_cancelled(self.runs.discover_all()).await
        {
            tracing::debug!(%error, "schedules wait for the journals of the cluster");
            stop.run_until_cancelled(sleep(MAX_SLEEP)).await;
        }
        join_all(self.schedules.iter().map(|schedule| self.run_schedule(schedule, started, &stop))).await;
        stop.cancelled().await;
        Ok(())
    }

    fn now(&self) -> Option<Timestamp> {
        self.coordinator.as_ref().map_or_else(|| Some(Timestamp::now()), cluster_time)
    }

    /// Starts the runs of one schedule until `stop`.
    async fn run_schedule(&self, schedule: &Schedule, started: Instant, stop: &CancellationToken) {
        let mut cursor = None;
        let mut claims = match self.coordinator.clone() {
            Some(coordinator) => ClaimStore::Cluster(ClusterClaims::new(
                coordinator,
                &schedule.name,
                self.runs.is_in_cluster(),
            )),
            None => ClaimStore::Host(None),
        };
        while !stop.is_cancelled() {
            let Some(now) = self.now() else {
                stop.run_until_cancelled(sleep(SYNC_POLL_INTERVAL)).await;
                continue;
            };
            let timetable = &schedule.timetable;
            let uptime = started.elapsed();
            let cursor = cursor.get_or_insert_with(|| {
                TimetableCursor::new(timetable, now.checked_sub(uptime).unwrap_or(now))
            });
            // A stopping host would claim the occurrence and then reject its run.
            if let Some(due) = cursor.advance(timetable, now, uptime).filter(|_| !self.runs.is_draining())
                && let Err(error) = self.start_occurrence(schedule, &mut claims, due).await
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
                    Some(run) => self.runs.wait_until_done(run).await,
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

    /// Synchronizes the cluster lock with the runs of the schedule. Returns the open run that the lock is held for.
    async fn maintain_lock(&self, schedule: &Schedule, claims: &mut ClaimStore) -> Option<RunId> {
        let (ClaimStore::Cluster(claims), false) = (claims, schedule.overlap) else { return None };
        let open = self.runs.open_scheduled(&schedule.name);
        if let Err(error) = claims.maintain_lock(open.is_some()).await {
            tracing::debug!(schedule = schedule.name, %error, "cannot update the lock of the schedule");
        }
        open
    }

    /// Checks that this host has `workflow` and may run it. Otherwise it must leave the occurrences to other hosts.
    fn check_runnable(&self, workflow: &str) -> Result<()> {
        self.runs.check_place(&self.workflows.newest(workflow)?.workflow)
    }

    async fn start_occurrence(
        &self,
        schedule: &Schedule,
        claims: &mut ClaimStore,
        due: DueOccurrence,
    ) -> Result<()> {
        let name = schedule.name.as_str();
        let at = due.at;
        self.check_runnable(&schedule.section.workflow)?;
        let claim = match claims {
            ClaimStore::Host(last) => self.claim_on_host(schedule, last, at),
            ClaimStore::Cluster(claims) => claims.claim(&schedule.timetable, at, !schedule.overlap).await?,
        };
        if claim == ClaimResult::AlreadyClaimed {
            tracing::debug!(schedule = name, %at, "the occurrence was already handled");
            return Ok(());
        }
        if let Some(from) = due.missed_from {
            tracing::warn!(schedule = name, %from, before = %at, "missed scheduled runs: the clock jumped, or the host was stalled");
        }
        let open = self.runs.open_scheduled(name).filter(|_| !schedule.overlap);
        if open.is_some() || claim == ClaimResult::Overlaps {
            schedule.skipped.inc();
            let run = open.map(tracing::field::display);
            tracing::warn!(schedule = name, %at, run, "skipped a scheduled run: the previous run has not ended");
            return Ok(());
        }
        // After the clock was set back, the key belongs to the run of the first pass.
        if self.submit(schedule, Some(occurrence_key(schedule, at))).await?.repeated {
            self.submit(schedule, None).await?;
        }
        // Scripts match this line of 0.1.0, so its wording stays.
        tracing::info!(schedule = name, %at, "a run began by the clock");
        Ok(())
    }

    fn claim_on_host(&self, schedule: &Schedule, last: &mut Option<Timestamp>, at: Timestamp) -> ClaimResult {
        let timetable = &schedule.timetable;
        let now = Timestamp::now().max(at);
        let has_run = |at: &Timestamp| self.runs.has_key(occurrence_key(schedule, *at));
        let previous = last.or_else(|| {
            let same = Some(at).filter(has_run)?;
            timetable.first_beyond_repeat_limit(now).filter(has_run).or(Some(same))
        });
        if !timetable.should_run(at, previous, now) {
            return ClaimResult::AlreadyClaimed;
        }
        *last = Some(at);
        ClaimResult::Won
    }

    async fn submit(&self, schedule: &Schedule, key: Option<SubmitKey>) -> Result<SubmittedRun> {
        let ScheduleSection { workflow, parameters, .. } = &schedule.section;
        let version = self.workflows.newest(workflow)?;
        let with_location = |error: Error| error.at(format!("schedules.{}", schedule.name));
        let request =
            workflow_request(version, parameters.clone(), InputRights::All).map_err(with_location)?;
        let request = Request { key, ..request };
        let submitted = self.runs.submit_as(request, Submitter::schedule(&schedule.name)).await;
        let submitted = submitted
            .map_err(|error| with_location(Error::invalid("schedule.refused", error.to_string())))?;
        self.runs.add_scheduled(&schedule.name, submitted.run);
        Ok(submitted)
    }
}

fn workflow_request(version: Version, inputs: Map, rights: InputRights) -> Result<Request> {
    Ok(Request {
        params: caller_params::params(&version.workflow, inputs, rights)?,
        workflow: version.workflow,
        version: version.number,
        priority: Priority::default(),
        key: None,
        listened: false,
        parent: None,
    })
}

fn occurrence_key(schedule: &Schedule, at: Timestamp) -> SubmitKey {
    SubmitKey::new(&schedule.section.workflow, &format!("schedule/{}/{at}", schedule.name), &[])
}

fn cluster_time(coordinator: &Coordinator) -> Option<Timestamp> {
    Timestamp::from_microsecond(coordinator.time()?.wall.unix_micros()).ok()
}
