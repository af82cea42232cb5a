//! Runs that begin by the clock: each time once, whichever hosts of the cluster are there.
//!
//! ```text
//! every host: when is it time? ──> entry `schedule/NAME` of the replicated map: this time, if it was an earlier one
//!                                        └─ whoever has changed it begins the run
//! ```
//! A host that was told of no cluster asks nobody. Times at which no host was there are left out.

use std::time::Duration;

use croner::Cron;
use jiff::{Timestamp, ZonedDateTime, tz::TimeZone};
use kailash_core::{Error, Result, Value, exec::Priority};
use kailash_edge::coordinate::{
    Consistency, Coordinator,
    state::{Command, Encoded, Expect},
};
use tokio_util::sync::CancellationToken;

use super::{
    Cluster,
    caller_params::{self, InputRights},
    config::{Config, ScheduleSection},
    runs::{Request, Runs, SubmitKey, Submitter},
    workflows::Workflows,
};

/// How long the clock is not looked at, at most: somebody may set it.
const NAP: Duration = Duration::from_secs(20);

/// The runs that a host begins by the clock.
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
    cron: Cron,
    zone: TimeZone,
}

impl Schedule {
    /// The first time behind `after`, if there is one.
    fn next(&self, after: Timestamp) -> Option<Timestamp> {
        let after: ZonedDateTime = after.to_zoned_datetime(self.zone.clone());
        self.cron.find_next_occurrence(&after, false).ok().map(|next| next.timestamp())
    }
}

impl Schedules {
    /// The schedules of `config`.
    ///
    /// # Errors
    /// As [`ScheduleSection::times`].
    pub(super) fn of(config: &Config, cluster: &Cluster, runs: &Runs, workflows: &Workflows) -> Result<Self> {
        let schedule = |(name, section): (&String, &ScheduleSection)| {
            let (cron, zone) = section.times()?;
            Ok(Schedule { name: name.clone(), section: section.clone(), cron, zone })
        };
        let schedules = config.schedules.iter().map(schedule).collect::<Result<_>>()?;
        let coordinator = cluster.coordination().begun().cloned();
        Ok(Self { schedules, runs: runs.clone(), workflows: workflows.clone(), coordinator })
    }

    /// Begins runs until `stop`.
    pub(super) async fn run(self, stop: CancellationToken) -> Result<()> {
        let mut last = Timestamp::now();
        while !self.schedules.is_empty() {
            let next = self.schedules.iter().filter_map(|schedule| schedule.next(last)).min();
            let wait = next.and_then(|next| Duration::try_from(next.duration_since(Timestamp::now())).ok());
            let wait = next.map_or(NAP, |_| wait.unwrap_or_default().min(NAP));
            if stop.run_until_cancelled(tokio::time::sleep(wait)).await.is_none() {
                return Ok(());
            }
            let now = Timestamp::now();
            for schedule in &self.schedules {
                // Of several times that have passed, because the clock was set or the host stood still, the last counts.
                let due = std::iter::successors(schedule.next(last), |at| schedule.next(*at));
                if let Some(at) = due.take_while(|at| *at <= now).last() {
                    self.begin_logged(schedule, at).await;
                }
            }
            last = now.max(last);
        }
        stop.cancelled().await;
        Ok(())
    }

    async fn begin_logged(&self, schedule: &Schedule, at: Timestamp) {
        match self.begin(schedule, at).await {
            Ok(true) => tracing::info!(schedule = schedule.name, %at, "a run began by the clock"),
            Ok(false) => tracing::debug!(schedule = schedule.name, %at, "another host has begun the run"),
            Err(error) => tracing::error!(schedule = schedule.name, %at, %error, "no run began"),
        }
    }

    /// Begins the run of a time, unless another host does.
    async fn begin(&self, schedule: &Schedule, at: Timestamp) -> Result<bool> {
        if let Some(coordinator) = &self.coordinator
            && !claim(coordinator, &schedule.name, at).await?
        {
            return Ok(false);
        }
        let ScheduleSection { workflow, parameters, .. } = &schedule.section;
        let version = self.workflows.newest(workflow)?;
        let placed = |error: Error| error.at(format!("schedules.{}", schedule.name));
        let params = caller_params::params(&version.workflow, parameters.clone(), InputRights::All)
            .map_err(|issues| placed(issues.into()))?;
        let key = format!("schedule/{}/{at}", schedule.name);
        let request = Request {
            workflow: version.workflow,
            version: version.number,
            params,
            priority: Priority::default(),
            key: Some(SubmitKey::new(workflow, &key, &[])),
            listened: false,
            parent: None,
        };
        self.runs
            .submit_as(request, Submitter::internal(format!("schedule {}", schedule.name)))
            .await
            .map_err(|refused| placed(Error::invalid("schedule.refused", refused.to_string())))?;
        Ok(true)
    }
}

/// Whether this host is to begin the run of schedule `name` at `at`: one host is.
async fn claim(coordinator: &Coordinator, name: &str, at: Timestamp) -> Result<bool> {
    let key = format!("schedule/{name}");
    let before = coordinator.get(&key, Consistency::Linearizable).await?.value;
    let expect = match &before {
        Some(entry) if entry.value.value()?.as_i64() >= Some(at.as_millisecond()) => return Ok(false),
        Some(entry) => Expect::Version(entry.version),
        None => Expect::Absent,
    };
    let value = Encoded::of(&Value::from(at.as_millisecond()))?;
    let put = Command::Put { key: key.into(), value, expect, ttl: None, fence: None };
    match coordinator.propose(put).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == kailash_core::ErrorKind::Conflict => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Map;

    use super::*;

    fn schedule(cron: &str, timezone: &str) -> Schedule {
        let section = ScheduleSection {
            workflow: "w".into(),
            cron: cron.into(),
            timezone: timezone.into(),
            parameters: Map::new(),
        };
        let (cron, zone) = section.times().unwrap();
        Schedule { name: "s".into(), section, cron, zone }
    }

    fn next(schedule: &Schedule, after: &str) -> String {
        schedule.next(after.parse().unwrap()).unwrap().to_string()
    }

    #[test]
    fn a_time_is_meant_in_its_zone_also_when_clocks_are_changed() {
        let daily = schedule("30 6 * * *", "Europe/Vienna");
        assert_eq!(next(&daily, "2026-01-10T00:00:00Z"), "2026-01-10T05:30:00Z");
        assert_eq!(next(&daily, "2026-07-10T00:00:00Z"), "2026-07-10T04:30:00Z");
        assert_eq!(next(&daily, "2026-07-10T04:30:00Z"), "2026-07-11T04:30:00Z", "never the same twice");
        assert_eq!(next(&schedule("*/10 * * * * *", "UTC"), "2026-01-01T00:00:01Z"), "2026-01-01T00:00:10Z");
    }

    #[test]
    fn what_is_no_time_is_refused_with_a_hint() {
        let section = |cron: &str, timezone: &str| ScheduleSection {
            workflow: "w".into(),
            cron: cron.into(),
            timezone: timezone.into(),
            parameters: Map::new(),
        };
        assert_eq!(section("often", "UTC").times().unwrap_err().code(), "schedule.cron");
        assert_eq!(section("0 6 * * *", "Mars").times().unwrap_err().code(), "schedule.timezone");
    }
}
