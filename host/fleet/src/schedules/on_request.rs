//! What an operator asks of a schedule: its times, a run now, and the runs of past times.

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, Retry, RunId, exec::Timestamp};
use kailash_host_base::keys::Key;
use kailash_host_runs::runs::{RunOccasion, Submitter};

use super::{
    machine::invalid,
    stored::{ListedSchedule, Schedules, check_owner, limited},
};

/// The run that answers a request.
pub struct RequestedRun {
    /// The id of the run.
    pub run: RunId,
    /// False if the time already had this run.
    pub is_new: bool,
}

impl ListedSchedule {
    /// Returns up to `limit` coming times, if every run succeeds in time.
    pub fn next_times(&self, limit: usize) -> Vec<Timestamp> {
        let (first, remaining) = match self {
            Self::Config { next_run, .. } => (*next_run, None),
            Self::Stored(record) => {
                let remaining =
                    record.definition.max_runs.map(|max| max.get().saturating_sub(record.progress.run_count));
                (record.progress.due_at(), remaining.and_then(|remaining| usize::try_from(remaining).ok()))
            }
        };
        let Ok(rule) = self.definition().rule() else { return Vec::new() };
        std::iter::successors(first, |time| rule.next(*time))
            .take(limit.min(remaining.unwrap_or(limit)))
            .collect()
    }

    /// Returns up to `limit` times of the cron pattern from `since` on.
    ///
    /// # Errors
    /// Code `schedule.invalid` without a pattern.
    pub fn times_since(&self, since: Timestamp, limit: usize) -> Result<Vec<Timestamp>> {
        if self.definition().cron.is_none() {
            return Err(invalid("only a schedule with `cron` has times in the past"));
        }
        let rule = self.definition().rule()?;
        let first = rule.next(Timestamp::from_unix_micros(since.unix_micros().saturating_sub(1)));
        Ok(std::iter::successors(first, |time| rule.next(*time)).take(limit).collect())
    }
}

impl Schedules {
    /// Starts a run of the schedule `name` for a past `time`, or for now. A time that has a run which has not failed
    /// gets no other, and a failed run gets a retry, which repeats none of its side effects.
    ///
    /// The run counts neither as a success nor as a failure of the schedule, and is not repeated.
    pub async fn run(&self, name: &str, time: Option<Timestamp>, caller: Submitter) -> Result<RequestedRun> {
        let key: Option<&Key> = caller.key.as_deref();
        let schedule = self.get(name, key).await?;
        let owner = match &schedule {
            ListedSchedule::Stored(record) => {
                check_owner(name, record, key).map(|()| record.owner.as_ref())?
            }
            ListedSchedule::Config { .. } if limited(key).is_none() => None,
            ListedSchedule::Config { .. } => {
                let message = format!("the schedule `{name}` comes from the config of the host");
                let error = Error::new(ErrorKind::Denied, "schedule.owner", message);
                return Err(error.with_hint("use a key with the scope `manage`"));
            }
        };
        let scheduler = &self.0.scheduler;
        if time.is_some_and(|time| time > scheduler.now()) {
            return Err(invalid("a run cannot be for a time in the future").at("time"));
        }
        let request = scheduler.request(schedule.definition(), owner).await?;
        // Two requests for one time must not both find it without a run.
        let _turn = self.0.requests.lock().await;
        if let Some(run) = time.and_then(|time| scheduler.runs.scheduled_for(name, time)) {
            return Ok(RequestedRun { run, is_new: false });
        }
        let is_claimed = matches!(&schedule, ListedSchedule::Stored(record) if record.running_on().is_some());
        let open = scheduler.runs.open_scheduled(name);
        if !schedule.definition().may_overlap() && (open.is_some() || is_claimed && time.is_none()) {
            let message = format!("the schedule `{name}` has a run that has not ended");
            let error = Error::new(ErrorKind::Conflict, "schedule.running", message).with_retry(Retry::Now);
            return Err(error.with_hint(format!("`kailash runs list --trigger 'schedule {name}'` shows it")));
        }
        let occasion = time.map_or(RunOccasion::Now, RunOccasion::For);
        let submitter = Submitter { route: Submitter::schedule(name).route, occasion, ..caller };
        let failed = time.and_then(|time| scheduler.runs.failed_for(name, time, request.workflow.name()));
        let submitted = match failed {
            Some(run) => {
                let retry = scheduler.runs.retry_as(run, request, submitter).boxed().await;
                retry.map_err(|error| with_way_out(error.into(), run))?
            }
            None => scheduler.runs.submit_as(request, submitter).await?,
        };

        scheduler.runs.add_scheduled(name, submitted.run);
        submitted.recorded().await?;
        Ok(RequestedRun { run: submitted.run, is_new: true })
    }
}

/// Names the command that gets past a refused retry of `run`. A request to a schedule has no options for that.
fn with_way_out(error: Error, run: RunId) -> Error {
    match error.code() {
        "retry.in_doubt" => error.with_hint(format!(
            "check the system that the node writes to; `kailash runs retry {run} --repeat NODE` runs it again"
        )),
        "retry.journal" => error.with_hint(format!(
            "check what it has done; after `kailash runs remove {run}`, its time runs from the first node"
        )),
        _ => error,
    }
}
