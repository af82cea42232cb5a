//! [`EdgeScheduler`]: runs functions of an [`EdgeCluster`] by the state machine of a host's schedules.

use std::sync::Mutex;

use kailash_core::{Error, ErrorKind, Result, Text, Value, exec::Timestamp, locks::MutexExt};
use kailash_host_fleet::schedules::machine::{ScheduleProgress, ScheduleRule, jitter};
use serde::Serialize;

use super::EdgeCluster;

/// Calls functions once, at intervals or at cron times, by the clock of its cluster. It has no thread: call
/// [`tick`](Self::tick).
pub struct EdgeScheduler {
    cluster: EdgeCluster,
    jobs: Mutex<JobList>,
}

#[derive(Default)]
struct JobList {
    /// In the order in which they were added.
    jobs: Vec<ScheduledJob>,
    added: u64,
}

struct ScheduledJob {
    id: Text,
    /// Tells this job from a later one with its id.
    number: u64,
    function: Text,
    input: Value,
    rule: ScheduleRule,
    progress: ScheduleProgress,
    is_running: bool,
}

impl ScheduledJob {
    fn is_due(&mut self, now: Timestamp) -> bool {
        self.progress.follow_clock(&self.rule, now);
        !self.is_running && self.progress.due_at().is_some_and(|due| due <= now)
    }
}

/// The counts of an [`EdgeScheduler`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SchedulerSummary {
    /// All jobs.
    pub total_jobs: usize,
    /// The jobs that are [enabled](ScheduleProgress::is_enabled).
    pub enabled_jobs: usize,
    /// The jobs that have reached their `max_runs`.
    pub exhausted_jobs: usize,
    /// The successful runs of all jobs.
    pub total_runs: u64,
}

/// Records the result of a run when dropped, so that a cancelled tick leaves no job running.
struct JobRun<'a> {
    scheduler: &'a EdgeScheduler,
    number: u64,
    result: Option<Result<()>>,
}

impl Drop for JobRun<'_> {
    fn drop(&mut self) {
        let mut list = self.scheduler.jobs.locked();
        let Some(job) = list.jobs.iter_mut().find(|job| job.number == self.number) else { return };
        job.is_running = false;
        let cancelled = || Err(Error::new(ErrorKind::Cancelled, "schedule.lost", "the tick was cancelled"));
        match self.result.take().unwrap_or_else(cancelled) {
            Ok(()) => job.progress.succeed(&job.rule),
            Err(error) => job.progress.fail(&job.rule, self.scheduler.now(), error, jitter()),
        }
    }
}

impl EdgeScheduler {
    /// Creates a scheduler without jobs.
    #[must_use]
    pub fn new(cluster: EdgeCluster) -> Self {
        Self { cluster, jobs: Mutex::default() }
    }

    /// Adds a job that calls `function` with `input`. It replaces a job with the same id.
    pub fn add_job(&self, id: impl Into<Text>, function: impl Into<Text>, input: Value, rule: ScheduleRule) {
        let id = id.into();
        let function = function.into();
        let progress = ScheduleProgress::new(&rule, self.now());
        let mut list = self.jobs.locked();
        list.jobs.retain(|job| job.id != id);
        list.added += 1;
        let number = list.added;
        list.jobs.push(ScheduledJob { id, number, function, input, rule, progress, is_running: false });
    }

    /// Removes a job, and returns whether it existed.
    pub fn remove_job(&self, id: &str) -> bool {
        let jobs = &mut self.jobs.locked().jobs;
        jobs.iter().position(|job| job.id == id).map(|index| jobs.remove(index)).is_some()
    }

    /// Pauses or resumes a job, and returns whether it exists.
    pub fn set_paused(&self, id: &str, paused: bool) -> bool {
        let mut list = self.jobs.locked();
        let Some(job) = list.jobs.iter_mut().find(|job| job.id == id) else { return false };
        job.progress.set_paused(&job.rule, paused, self.now());
        true
    }

    /// Returns the progress of a job.
    #[must_use]
    pub fn job(&self, id: &str) -> Option<ScheduleProgress> {
        self.jobs.locked().jobs.iter().find(|job| job.id == id).map(|job| job.progress.clone())
    }

    /// Returns the ids of the jobs that are due.
    #[must_use]
    pub fn due_jobs(&self) -> Vec<Text> {
        let now = self.now();
        self.jobs.locked().jobs.iter_mut().filter_map(|job| job.is_due(now).then(|| job.id.clone())).collect()
    }

    /// Runs the due jobs in order, and returns how many succeeded. A job tries each node that has its function until
    /// one succeeds. If none does, the job waits as its retry policy says.
    pub async fn tick(&self) -> usize {
        let mut succeeded = 0;
        for id in self.due_jobs() {
            let Some((mut run, function, input)) = self.begin(&id) else { continue };
            let result = self.call(&function, &input).await;
            succeeded += usize::from(result.is_ok());
            run.result = Some(result);
        }
        succeeded
    }

    /// Returns the counts.
    #[must_use]
    pub fn summary(&self) -> SchedulerSummary {
        let jobs = &self.jobs.locked().jobs;
        SchedulerSummary {
            total_jobs: jobs.len(),
            enabled_jobs: jobs.iter().filter(|job| job.progress.is_enabled()).count(),
            exhausted_jobs: jobs.iter().filter(|job| job.progress.exhausted).count(),
            total_runs: jobs.iter().map(|job| job.progress.run_count).sum(),
        }
    }

    /// Starts a run, unless a concurrent tick has.
    fn begin(&self, id: &str) -> Option<(JobRun<'_>, Text, Value)> {
        let now = self.now();
        let mut list = self.jobs.locked();
        let job = list.jobs.iter_mut().find(|job| job.id == id)?;
        job.is_due(now).then(|| {
            job.progress.begin(&job.rule, now);
            job.is_running = true;
            (
                JobRun { scheduler: self, number: job.number, result: None },
                job.function.clone(),
                job.input.clone(),
            )
        })
    }

    async fn call(&self, function: &str, input: &Value) -> Result<()> {
        let mut error =
            Error::missing("function.not_found", format!("no node in service has the function `{function}`"));
        for node in self.cluster.nodes_with(function) {
            match self.cluster.invoke(&node, function, input.clone()).await {
                Ok(_) => return Ok(()),
                Err(failure) => error = failure,
            }
        }
        Err(error)
    }

    fn now(&self) -> Timestamp {
        self.cluster.clock().now()
    }
}
