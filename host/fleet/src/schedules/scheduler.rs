//! [`Scheduler`]: wakes each schedule when it is due, and submits its runs.

use std::{
    fmt::Display,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use jiff::Timestamp;
use kailash_core::{
    Error, ErrorKind, Result, SyncBox, Text,
    exec::{self, Priority},
};
use kailash_edge::coordination::Coordinator;
use kailash_host_base::{
    caller_params::{self, InputRights},
    keys::{Key, Restrictions},
};
use kailash_host_runs::{
    cluster::Cluster,
    runs::{Request, RunOccasion, Runs, SubmitError, SubmitKey, Submitter},
    workflows::Workflows,
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::record::{ScheduleDefinition, ScheduleOwner, ScheduleTarget};
use crate::functions::Functions;

/// The longest time between two readings of the clock, which may jump.
pub(super) const MAX_SLEEP: Duration = Duration::from_secs(1);
/// The shortest time between two readings of the clock.
const MIN_SLEEP: Duration = Duration::from_millis(1);
/// How often a host that has just started checks whether it knows the cluster time.
pub(super) const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A schedule of either source.
#[async_trait]
pub(super) trait Schedule: Send {
    /// Handles the occurrence that is due at `now`, if any. Returns the time until the next call, or `None` if only a
    /// change can make the schedule due. A schedule that no longer exists cancels `stop`.
    async fn advance(&mut self, now: Timestamp, stop: &CancellationToken) -> Option<Duration>;

    /// Waits for a reason to advance earlier.
    async fn changed(&mut self);
}

/// Starts the scheduled runs of a host.
pub struct Scheduler {
    pub(super) host: Text,
    pub(super) runs: Runs,
    /// Coordinates with the hosts that have the same schedules.
    pub(super) coordinator: Option<Coordinator>,
    pub(super) workflows: Workflows,
    functions: SyncBox<Functions>,
    started: Instant,
}

impl Scheduler {
    /// Creates the scheduler of the host with the id `host`.
    pub fn new(
        host: &str,
        cluster: &Cluster,
        runs: &Runs,
        workflows: &Workflows,
        functions: &Functions,
    ) -> Self {
        Self {
            host: host.into(),
            runs: runs.clone(),
            coordinator: cluster.coordination().if_started().cloned(),
            workflows: workflows.clone(),
            functions: SyncBox::new(functions.clone()),
            started: Instant::now(),
        }
    }

    /// Advances `schedule` until `stop`, which interrupts no occurrence.
    pub(super) async fn run(&self, schedule: &mut dyn Schedule, stop: &CancellationToken) {
        while !stop.is_cancelled() {
            let Some(now) = self.synced_now() else {
                stop.run_until_cancelled(sleep(SYNC_POLL_INTERVAL)).await;
                continue;
            };
            let remaining = schedule.advance(now, stop).await;
            let pause = remaining.map_or(Duration::MAX, |remaining| remaining.clamp(MIN_SLEEP, MAX_SLEEP));
            let changed = async {
                sleep(MIN_SLEEP).await;
                schedule.changed().await;
            };
            stop.run_until_cancelled(timeout(pause, changed)).await;
        }
    }

    /// Returns the cluster time, or the wall clock of a single host.
    pub(super) fn synced_now(&self) -> Option<Timestamp> {
        self.coordinator.as_ref().map_or_else(|| Some(Timestamp::now()), cluster_time)
    }

    /// Returns the time for records. Until the cluster time is known, that is the wall clock.
    pub(super) fn now(&self) -> exec::Timestamp {
        exec::Timestamp::from_unix_micros(self.synced_now().unwrap_or_else(Timestamp::now).as_microsecond())
    }

    /// Returns when this host started, by a clock that shows `now`.
    pub(super) fn up_since(&self, now: exec::Timestamp) -> exec::Timestamp {
        let uptime = i64::try_from(self.started.elapsed().as_micros()).unwrap_or(i64::MAX);
        exec::Timestamp::from_unix_micros(now.unix_micros().saturating_sub(uptime))
    }

    /// Returns whether another host of the cluster is up.
    pub(super) fn is_present(&self, host: &str) -> bool {
        self.coordinator.as_ref().is_some_and(|coordinator| {
            let members = coordinator.status().members;
            let mut named = members.iter().filter(|member| member.host == host);
            named.any(|member| !matches!(coordinator.lifecycle(member.id), Ok(None)))
        })
    }

    /// Checks that this host has `workflow` and may run it. Otherwise it must leave the occurrences to other hosts.
    pub(super) fn check_runnable(&self, workflow: &str) -> Result<()> {
        self.runs.check_place(&self.workflows.newest(workflow)?.workflow)
    }

    /// Builds the request for a run, with the rights of the schedule's owner.
    pub(super) async fn request(
        &self,
        definition: &ScheduleDefinition,
        owner: Option<&ScheduleOwner>,
    ) -> Result<Request> {
        let target = definition.target()?;
        if owner.is_some_and(|owner| !allows_target(&owner.restrictions, definition)) {
            let (ScheduleTarget::Workflow(name) | ScheduleTarget::Function(name)) = target;
            return Err(Error::new(
                ErrorKind::Denied,
                "key.workflow",
                format!("the API key does not list `{name}`"),
            ));
        }
        let workflow = match target {
            ScheduleTarget::Function(name) => {
                return self.functions.run_request(name, definition.input.clone()).await;
            }
            ScheduleTarget::Workflow(name) => name,
        };
        let inputs = definition.inputs()?;
        let version = self.workflows.newest(workflow)?;
        let rights = owner.map_or(InputRights::All, |owner| owner.rights);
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
}

/// Returns the submitter of a run of the schedule `name` for `time`, within the limits of `key`.
pub(super) fn submitter(name: &str, time: Option<exec::Timestamp>, key: Option<Arc<Key>>) -> Submitter {
    let occasion = time.map_or(RunOccasion::Now, RunOccasion::For);
    Submitter { key, occasion, ..Submitter::schedule(name) }
}

pub(super) fn refused(error: &SubmitError) -> Error {
    Error::invalid("schedule.refused", error.to_string())
}

/// A function belongs to no workflow, so a key that lists its workflows may not use one.
pub(super) fn allows_target(restrictions: &Restrictions, definition: &ScheduleDefinition) -> bool {
    definition
        .workflow
        .as_ref()
        .map_or(restrictions.workflows.is_none(), |name| restrictions.allow_workflow(name))
}

/// Returns the idempotency key of an occurrence.
pub(super) fn occurrence_key(workflow: &str, name: &str, at: &dyn Display) -> SubmitKey {
    SubmitKey::new(workflow, &format!("schedule/{name}/{at}"), &[])
}

pub(super) fn cluster_time(coordinator: &Coordinator) -> Option<Timestamp> {
    Timestamp::from_microsecond(coordinator.time()?.wall.unix_micros()).ok()
}
