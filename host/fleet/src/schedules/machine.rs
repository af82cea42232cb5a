//! The state machine of a schedule with retries and a run limit. Does no I/O; the caller supplies the time.
//!
//! ```text
//! waiting ──due──> begin ──succeed──> waiting for the next occurrence, or ended
//!                      └───fail─────> waiting for a retry; after the last attempt as above
//! ```

use std::{ops::RangeInclusive, time::Duration};

use kailash_core::{
    Error, Map, Result, Retry, Text,
    exec::{Backoff, Jitter, RetryPolicy, Timestamp},
};
use kailash_host_base::config::ScheduleSection;
use kailash_host_runs::runs::BriefError;
use kailash_nodes_kit::timetable::{INTERVAL_REPEAT_LIMIT, Timetable};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The retry policy of a schedule that sets none.
pub const DEFAULT_RETRY: RetryPolicy = RetryPolicy {
    max_attempts: 5,
    delay_ms: 1000,
    max_delay_ms: 300_000,
    backoff: Backoff::Exponential,
    jitter: Jitter::Equal,
};
const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(3660 * 86_400);
const MAX_CRON_BYTES: usize = 256;
const MAX_ERROR_CHARS: usize = 500;

/// When a schedule is due, how often it runs, and how it retries.
#[derive(Clone)]
pub struct ScheduleRule {
    timing: ScheduleTiming,
    max_runs: Option<u64>,
    retry: RetryPolicy,
}

#[derive(Clone)]
enum ScheduleTiming {
    Once(Timestamp),
    Interval(Duration),
    Cron(Box<Timetable>),
}

impl ScheduleRule {
    fn new(timing: ScheduleTiming) -> Self {
        Self { timing, max_runs: None, retry: DEFAULT_RETRY }
    }

    /// Creates a rule for one run at `at`, or at once if that has passed.
    #[must_use]
    pub fn once(at: Timestamp) -> Self {
        Self::new(ScheduleTiming::Once(at))
    }

    /// Creates a rule that is due at once, and then `every` after the start of each run.
    ///
    /// # Errors
    /// Kind `Invalid`, code `schedule.invalid`, outside of 1 ms to ten years.
    pub fn interval(every: Duration) -> Result<Self> {
        if !INTERVALS.contains(&every) {
            return Err(invalid(format!("the interval is {every:?}, must be 1 ms to ten years")));
        }
        Ok(Self::new(ScheduleTiming::Interval(every)))
    }

    /// Creates a rule for the times of a cron pattern in an IANA time zone.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `schedule.cron` and `schedule.timezone`.
    pub fn cron(pattern: &str, timezone: &str) -> Result<Self> {
        if pattern.len() > MAX_CRON_BYTES {
            let message =
                format!("the pattern has {} bytes, and the limit is {MAX_CRON_BYTES}", pattern.len());
            return Err(Error::invalid("schedule.cron", message)
                .with_fixed_limit("use ranges and steps in place of lists"));
        }
        let cron = pattern.to_owned();
        let timezone = timezone.to_owned();
        let (cron, zone) =
            ScheduleSection { workflow: String::new(), cron, timezone, parameters: Map::new() }.times()?;
        Ok(Self::new(ScheduleTiming::Cron(Box::new(Timetable::new(cron, zone)))))
    }

    /// Ends the schedule after `max_runs` successful runs.
    #[must_use]
    pub fn with_max_runs(self, max_runs: Option<u64>) -> Self {
        Self { max_runs, ..self }
    }

    /// Replaces the default policy: five attempts, with delays that double from 1 s.
    ///
    /// # Errors
    /// As [`RetryPolicy::validate`].
    pub fn with_retry(self, retry: RetryPolicy) -> Result<Self> {
        retry.validate().map(|()| Self { retry, ..self })
    }

    /// Returns the time that a run which starts at `now` is for. An interval has no times of its own.
    pub(super) fn latest(&self, now: Timestamp) -> Option<Timestamp> {
        let timetable = match &self.timing {
            ScheduleTiming::Once(at) => return Some(*at),
            ScheduleTiming::Interval(_) => return None,
            ScheduleTiming::Cron(timetable) => timetable,
        };
        let latest = timetable.latest(jiff::Timestamp::from_microsecond(now.unix_micros()).ok()?)?;
        Some(Timestamp::from_unix_micros(latest.as_microsecond()))
    }

    /// Returns the occurrence that follows a run at `now`.
    pub(super) fn next(&self, now: Timestamp) -> Option<Timestamp> {
        match &self.timing {
            ScheduleTiming::Once(_) => None,
            ScheduleTiming::Interval(every) => Some(now.after(*every)),
            ScheduleTiming::Cron(timetable) => {
                let next = timetable.next(jiff::Timestamp::from_microsecond(now.unix_micros()).ok()?)?;
                Some(Timestamp::from_unix_micros(next.as_microsecond()))
            }
        }
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::invalid("schedule.invalid", message)
}

/// How far a schedule has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScheduleProgress {
    /// When the next run or retry is due. `None` if there is no further one.
    pub next_run: Option<Timestamp>,
    /// When the last run started.
    pub last_run: Option<Timestamp>,
    /// The number of successful runs.
    pub run_count: u64,
    /// The number of failed runs since the last success.
    pub failures: u32,
    /// The error of the last run, if it failed.
    pub last_error: Option<ScheduleFailure>,
    /// Whether the schedule is paused.
    pub paused: bool,
    /// Whether it has reached `max_runs`.
    pub exhausted: bool,
    /// The number of retries of the current occurrence.
    retries: u32,
    /// When `next_run` was computed.
    planned_at: Timestamp,
}

/// The error of a scheduled run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ScheduleFailure {
    /// The stable code.
    pub code: Text,
    /// The start of the message.
    pub message: String,
}

impl From<&Error> for ScheduleFailure {
    fn from(error: &Error) -> Self {
        Self { code: error.code().into(), message: error.message().chars().take(MAX_ERROR_CHARS).collect() }
    }
}

impl From<BriefError> for ScheduleFailure {
    fn from(BriefError { code, message }: BriefError) -> Self {
        Self { code, message }
    }
}

impl ScheduleProgress {
    #[doc(hidden)]
    pub fn new(rule: &ScheduleRule, now: Timestamp) -> Self {
        let first = match rule.timing {
            ScheduleTiming::Once(at) => Some(at),
            ScheduleTiming::Interval(_) => Some(now),
            ScheduleTiming::Cron(_) => rule.next(now),
        };
        let exhausted = rule.max_runs == Some(0);
        Self {
            next_run: first.filter(|_| !exhausted),
            last_run: None,
            run_count: 0,
            failures: 0,
            last_error: None,
            paused: false,
            exhausted,
            retries: 0,
            planned_at: now,
        }
    }

    /// Returns false if the schedule is paused or has no further occurrence. Reaching `max_runs` does not disable it.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.paused && (self.next_run.is_some() || self.exhausted)
    }

    /// Returns whether the next run is a further attempt.
    pub(super) fn is_retrying(&self) -> bool {
        self.retries > 0
    }

    /// Returns when the schedule is due. However many occurrences were missed, they make one run.
    #[doc(hidden)]
    pub fn due_at(&self) -> Option<Timestamp> {
        self.next_run.filter(|_| !self.paused)
    }

    /// Plans again if the clock was set far back, by the limits of the timetable. Returns whether it did.
    #[doc(hidden)]
    pub fn follow_clock(&mut self, rule: &ScheduleRule, now: Timestamp) -> bool {
        let limit = match &rule.timing {
            ScheduleTiming::Once(_) => return false,
            ScheduleTiming::Interval(_) => INTERVAL_REPEAT_LIMIT,
            ScheduleTiming::Cron(timetable) => timetable.repeat_limit,
        };
        let is_set_back =
            self.next_run.is_some() && self.planned_at.saturating_since(now) >= limit.unsigned_abs();
        if is_set_back {
            self.next_run = rule.next(now);
            self.planned_at = now;
        }
        is_set_back
    }

    #[doc(hidden)]
    pub fn begin(&mut self, rule: &ScheduleRule, now: Timestamp) {
        self.next_run = rule.next(now);
        self.last_run = Some(now);
        self.planned_at = now;
    }

    #[doc(hidden)]
    pub fn succeed(&mut self, rule: &ScheduleRule) {
        self.run_count += 1;
        self.failures = 0;
        self.retries = 0;
        self.last_error = None;
        self.exhausted = rule.max_runs.is_some_and(|max_runs| self.run_count >= max_runs);
        self.next_run = self.next_run.filter(|_| !self.exhausted);
    }

    /// Records a failed run. Every error but a cancellation is retried, because a later deployment may mend its cause.
    /// `random` is uniform in [0, 1).
    #[doc(hidden)]
    pub fn fail(&mut self, rule: &ScheduleRule, now: Timestamp, error: Error, random: f64) {
        self.failures = self.failures.saturating_add(1);
        self.last_error = Some((&error).into());
        match rule.retry.next_delay(self.retries + 1, &error.with_retry(Retry::Now), random) {
            Some(delay) => (self.next_run, self.retries) = (Some(now.after(delay)), self.retries + 1),
            None => (self.next_run, self.retries) = (rule.next(now), 0),
        }
        self.planned_at = now;
    }

    /// Notes that the present attempt is for `time`. A time of the cron pattern that has passed between the attempts then
    /// counts like one that passed during a run.
    pub(super) fn plan_after(&mut self, rule: &ScheduleRule, time: Timestamp) {
        if self.is_retrying() && matches!(rule.timing, ScheduleTiming::Cron(_)) {
            self.next_run = rule.next(time);
        }
    }

    /// Applies the policy for overlap after a successful run. A time that has passed is dropped, or becomes due `now`.
    pub(super) fn resolve_overlap(&mut self, rule: &ScheduleRule, now: Timestamp, skips: bool) {
        if self.next_run.is_some_and(|next| next <= now) {
            self.next_run = if skips { rule.next(now) } else { Some(now) };
            self.planned_at = now;
        }
    }

    /// Applies the policy for overlap after the run of a former definition. Only the times of a cron pattern can be
    /// dropped: an interval, a single time and a retry still owe their run.
    pub(super) fn resolve_overlap_after_change(&mut self, rule: &ScheduleRule, now: Timestamp, skips: bool) {
        if matches!(rule.timing, ScheduleTiming::Cron(_)) && self.retries == 0 {
            self.resolve_overlap(rule, now, skips);
        }
    }

    /// Drops the due times if all of them lie before `up_since`, when this host started. Returns whether it did.
    pub(super) fn skip_missed(&mut self, rule: &ScheduleRule, now: Timestamp, up_since: Timestamp) -> bool {
        let is_missed = self.retries == 0
            && self.due_at().is_some_and(|due| due < up_since)
            && rule.latest(now).is_some_and(|latest| latest < up_since);
        if is_missed {
            self.next_run = rule.next(now);
            self.planned_at = now;
        }
        is_missed
    }

    /// Pauses or resumes. A cron schedule skips the times that passed during the pause.
    #[doc(hidden)]
    pub fn set_paused(&mut self, rule: &ScheduleRule, paused: bool, now: Timestamp) {
        let was_missed = self.paused && self.next_run.is_some_and(|next| next <= now);
        if !paused && was_missed && matches!(rule.timing, ScheduleTiming::Cron(_)) {
            self.next_run = rule.next(now);
            self.planned_at = now;
            self.retries = 0;
        }
        self.paused = paused;
    }
}

/// Returns a number in [0, 1) for the jitter of a retry.
pub fn jitter() -> f64 {
    getrandom::u32().map_or(0.5, |random| f64::from(random) / (f64::from(u32::MAX) + 1.0))
}

#[cfg(test)]
mod tests {
    use kailash_core::ErrorKind;

    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_unix_millis(1_800_000_000_000 + seconds * 1000)
    }

    /// Fails `count` runs when they are due, and returns their times in seconds.
    fn failing_runs(rule: ScheduleRule, count: usize) -> Vec<u64> {
        let retry = RetryPolicy { delay_ms: 2000, jitter: Jitter::None, ..RetryPolicy::default() };
        let rule = rule.with_retry(retry).unwrap();
        let mut progress = ScheduleProgress::new(&rule, at(0));
        let run = || {
            let now = progress.due_at()?;
            progress.begin(&rule, now);
            progress.fail(&rule, now, Error::invalid("test.broken", "broken"), 0.0);
            Some(now.saturating_since(at(0)).as_secs())
        };
        std::iter::from_fn(run).take(count).collect()
    }

    #[test]
    fn failures_back_off_until_the_last_attempt_of_an_occurrence() {
        assert_eq!(failing_runs(ScheduleRule::once(at(5)), 9), [5, 7, 11]);
        assert_eq!(failing_runs(ScheduleRule::cron("* * * * *", "UTC").unwrap(), 5), [60, 62, 66, 120, 122]);
    }

    #[test]
    fn time_during_a_run_is_skipped_or_waits_and_is_not_missed() {
        let rule = ScheduleRule::cron("* * * * *", "UTC").unwrap();
        for (skips, due) in [(true, 180), (false, 130)] {
            let mut progress = ScheduleProgress::new(&rule, at(0));
            progress.begin(&rule, at(60));
            progress.succeed(&rule);
            progress.resolve_overlap(&rule, at(130), skips);
            assert!(!progress.skip_missed(&rule, at(130), at(125)));
            assert_eq!(progress.due_at(), Some(at(due)));
        }
    }

    #[test]
    fn time_between_two_attempts_is_skipped_or_waits() {
        let rule = ScheduleRule::cron("* * * * *", "UTC").unwrap();
        for (skips, due) in [(true, 180), (false, 130)] {
            let mut progress = ScheduleProgress::new(&rule, at(0));
            progress.begin(&rule, at(60));
            progress.fail(&rule, at(119), Error::invalid("test.broken", "broken"), 0.0);
            progress.begin(&rule, at(121));

            progress.plan_after(&rule, at(60));
            progress.succeed(&rule);
            progress.resolve_overlap(&rule, at(130), skips);

            assert_eq!(progress.due_at(), Some(at(due)));
        }
    }

    #[test]
    fn run_of_a_former_definition_skips_only_the_times_of_a_cron_pattern() {
        let cron = ScheduleRule::cron("* * * * *", "UTC").unwrap();
        let interval = ScheduleRule::interval(Duration::from_secs(3600)).unwrap();
        for (rule, due) in [(cron, 180), (interval, 0), (ScheduleRule::once(at(60)), 60)] {
            let mut progress = ScheduleProgress::new(&rule, at(0));
            progress.resolve_overlap_after_change(&rule, at(130), true);
            assert_eq!(progress.due_at(), Some(at(due)));
        }
    }

    #[test]
    fn times_before_the_start_of_the_host_are_missed() {
        let rule = ScheduleRule::cron("* * * * *", "UTC").unwrap();
        let mut progress = ScheduleProgress::new(&rule, at(0));
        assert!(!progress.skip_missed(&rule, at(601), at(590)), "the host was up at the latest time");
        assert!(progress.skip_missed(&rule, at(611), at(610)));
        assert_eq!(progress.due_at(), Some(at(660)));
    }

    #[test]
    fn cancelled_run_is_not_retried() {
        let rule = ScheduleRule::once(at(0));
        let mut progress = ScheduleProgress::new(&rule, at(0));
        progress.begin(&rule, at(0));
        progress.fail(&rule, at(1), Error::new(ErrorKind::Cancelled, "run.cancelled", "cancelled"), 0.0);
        assert_eq!((progress.due_at(), progress.failures), (None, 1));
    }

    #[test]
    fn cron_skips_a_pause_and_follows_a_clock_that_is_set_far_back() {
        let rule = ScheduleRule::cron("* * * * *", "UTC").unwrap();
        let mut progress = ScheduleProgress::new(&rule, at(0));
        progress.set_paused(&rule, true, at(1));
        assert_eq!(progress.due_at(), None);
        progress.set_paused(&rule, false, at(601));
        assert!(!progress.follow_clock(&rule, at(595)));
        assert_eq!(progress.due_at(), Some(at(660)));
        assert!(progress.follow_clock(&rule, at(70)));
        assert_eq!(progress.due_at(), Some(at(120)));
    }
}
