//! `Timer` with `cron`: emits the times of a pattern, by the rules of the schedules of a host.

use std::time::Duration;

use async_trait::async_trait;
use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use kailash_core::{
    Error, Result, Value,
    exec::Monotonic,
    node::{Backpressure, Context, Emit, Item, MAIN_PORT, Progress, Source, StageState},
    value,
};
use kailash_nodes_kit::{
    cron::parse_times,
    pull::within_pull,
    timetable::{DueOccurrence, Timetable, TimetableCursor, is_set},
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::keyed::time_value;

/// The state keys: the number of ticks so far, the pattern with its zone, and the time up to which that is handled.
pub(super) const TICKS_KEY: &str = "ticks";
const PATTERN_KEY: &str = "pattern";
const HANDLED_KEY: &str = "handled";

/// The longest sleep. The clock may be set during it, which is noticed only afterwards.
const MAX_SLEEP: Duration = Duration::from_secs(10);
/// A time counts as missed once it is this long ago. It exceeds a sleep, and the pause of a flow that is being changed.
const MAX_DELAY: SignedDuration = SignedDuration::from_secs(60);
/// The most missed times that are made up for.
const MAX_MISSED: usize = 1000;

/// What becomes of the times that a timer has missed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum MissedTimes {
    /// They get no tick.
    Skip,
    /// The latest of them gets a tick at once.
    #[default]
    Latest,
    /// Each of the latest 1,000 gets a tick, the oldest first.
    All,
}

/// The settings of a timer with `cron`.
#[derive(Clone)]
pub(super) struct CronTimes {
    timetable: Timetable,
    zone: TimeZone,
    /// The pattern and the zone as they are written.
    pattern: Value,
    missed: MissedTimes,
}

impl CronTimes {
    pub(super) fn new(pattern: &str, zone_name: &str, missed: MissedTimes) -> Result<Self> {
        let (cron, zone) = parse_times(pattern, zone_name).map_err(|error| {
            let setting = if error.code() == "schedule.timezone" { "timezone" } else { "cron" };
            error.at(setting)
        })?;
        Ok(Self {
            timetable: Timetable::new(cron, zone.clone()),
            zone,
            pattern: value!([pattern, zone_name]),
            missed,
        })
    }

    /// Returns the times that get a tick when `due` has become due at `now`, and the first of those that get none.
    fn select(&self, due: DueOccurrence, now: Timestamp) -> (Vec<Timestamp>, Option<Timestamp>) {
        let first = due.missed_from.unwrap_or(due.at);
        match self.missed {
            MissedTimes::Skip if is_late(due.at, now) => (Vec::new(), Some(first)),
            // A clock that was not set has missed nothing.
            MissedTimes::All if is_plausible(first) => {
                let before = |time: &Timestamp| self.timetable.latest(*time - SignedDuration::from_secs(1));
                let earlier = std::iter::successors(Some(due.at), before);
                let mut times: Vec<Timestamp> =
                    earlier.take_while(|time| *time >= first).take(MAX_MISSED).collect();
                times.reverse();
                let dropped = Some(first).filter(|first| times.first() != Some(first));
                (times, dropped)
            }
            _ => (vec![due.at], due.missed_from),
        }
    }

    fn text(&self, time: Timestamp) -> Value {
        time_value(time.as_microsecond(), &self.zone)
    }
}

/// Returns whether `time` can come from a clock that has been set.
fn is_plausible(time: Timestamp) -> bool {
    is_set(kailash_core::exec::Timestamp::from_unix_micros(time.as_microsecond()))
}

fn is_late(time: Timestamp, now: Timestamp) -> bool {
    now.duration_since(time) > MAX_DELAY
}

pub(super) struct CronSource {
    times: CronTimes,
    count: Option<u64>,
    opened_at: Monotonic,
    /// Made by the first pull, before which the flow has restored the state.
    cursor: Option<TimetableCursor>,
    was_clock_set: bool,
    state: StageState,
}

impl CronSource {
    pub(super) fn new(times: CronTimes, count: Option<u64>, cx: &Context) -> Self {
        Self {
            times,
            count,
            opened_at: cx.clock().monotonic(),
            cursor: None,
            was_clock_set: false,
            state: StageState::default(),
        }
    }

    fn handled(&self) -> Option<Timestamp> {
        Timestamp::from_microsecond(self.state.get(HANDLED_KEY)?.as_i64()?).ok()
    }

    /// Continues after the last time that was handled. Another pattern has missed nothing yet.
    fn resume(&mut self, now: Timestamp) -> TimetableCursor {
        if self.state.get(PATTERN_KEY) != Some(&self.times.pattern) {
            self.state.set(PATTERN_KEY, self.times.pattern.clone());
            self.state.set(HANDLED_KEY, now.as_microsecond());
        }
        TimetableCursor::new(&self.times.timetable, self.handled().unwrap_or(now))
    }

    /// Returns the ticks for `due`, and records them.
    fn ticks_for(&mut self, due: DueOccurrence, now: Timestamp, cx: &Context) -> Vec<Item> {
        let handled = self.handled();
        let (times, dropped) = self.times.select(due, now);
        if let Some(first) = dropped.filter(|first| self.times.timetable.should_run(*first, handled, now)) {
            cx.warn("timer.missed", 1, || {
                let first = self.times.text(first);
                let message =
                    format!("missed times from {} on get no tick", first.as_str().unwrap_or_default());
                Error::invalid("timer.missed", message).with_hint("`missed` chooses which of them get one")
            });
        }

        let mut tick = self.ticks();
        let mut items = Vec::new();
        for time in times {
            if self.times.timetable.should_run(time, handled, now)
                && self.count.is_none_or(|count| tick < count)
            {
                tick += 1;
                items.push(
                    value!({"tick": tick, "at": (self.times.text(time)), "late": (is_late(time, now))})
                        .into(),
                );
            }
        }

        if self.times.timetable.should_run(due.at, handled, now) {
            // The last real time must outlast a start in 1970, because the missed times follow from it.
            if is_plausible(due.at) || !handled.is_some_and(is_plausible) {
                self.state.set(HANDLED_KEY, due.at.as_microsecond());
            }
            self.state.set(TICKS_KEY, tick);
        }
        items
    }

    fn ticks(&self) -> u64 {
        self.state.get(TICKS_KEY).and_then(Value::as_u64).unwrap_or(0)
    }
}

#[async_trait]
impl Source for CronSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.count.is_some_and(|count| self.ticks() >= count) {
            return Ok(Progress::End);
        }

        let now = Timestamp::from_microsecond(cx.clock().now().unix_micros()).unwrap_or_default();
        let was_clock_set = std::mem::replace(&mut self.was_clock_set, is_plausible(now));
        if !was_clock_set && self.was_clock_set && self.handled().is_some_and(is_plausible) {
            self.cursor = None;
        }

        let mut cursor = self.cursor.take().unwrap_or_else(|| self.resume(now));
        let due = cursor.advance(
            &self.times.timetable,
            now,
            cx.clock().monotonic().saturating_since(self.opened_at),
        );
        let remaining = cursor.remaining(now);
        self.cursor = Some(cursor);

        match (due, remaining) {
            (Some(due), _) => out.emit(MAIN_PORT, self.ticks_for(due, now, cx)).await?,
            (None, Some(remaining)) => {
                within_pull(out, tokio::time::sleep(remaining.min(MAX_SLEEP))).await;
            }
            (None, None) => return Ok(Progress::End),
        }
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

#[cfg(test)]
mod tests {
    use kailash_nodes_kit::testing::FlowOutput;

    use super::*;
    use crate::keyed::testing::{NOW, context_at};

    const HOUR: i64 = 3600;

    /// Starts a timer for the shifts of Vienna at each of `hours` of 1 January 2030 in UTC, with the state of the start
    /// before. Returns the time of day and `late` of its ticks.
    async fn ticks(missed: MissedTimes, hours: &[i64]) -> Vec<String> {
        let times = CronTimes::new("0 6,14,22 * * *", "Europe/Vienna", missed).unwrap();
        let mut state = StageState::default();
        let mut out = FlowOutput::default();
        for hour in hours {
            let cx = context_at(NOW + hour * HOUR);
            let mut source = CronSource { state, ..CronSource::new(times.clone(), None, &cx) };
            source.pull(&cx, &mut out).await.unwrap();
            state = source.state;
        }

        let describe = |tick: &Value| {
            let at = tick.get("at").and_then(Value::as_str).unwrap();
            format!("{}{}", &at[11..], if tick.get("late").unwrap().is_truthy() { " late" } else { "" })
        };
        out.items.iter().map(describe).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn each_time_gets_one_tick_across_restarts_and_a_clock_that_is_set_back() {
        assert_eq!(
            ticks(MissedTimes::Skip, &[0, 5, 5, 4, 5, 13]).await,
            ["06:00:00+01:00", "14:00:00+01:00"]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn missed_times_follow_the_setting() {
        assert!(ticks(MissedTimes::Skip, &[0, 15, 16]).await.is_empty());
        assert_eq!(ticks(MissedTimes::Latest, &[0, 15, 16]).await, ["14:00:00+01:00 late"]);
        assert_eq!(
            ticks(MissedTimes::All, &[0, 15, 16]).await,
            ["06:00:00+01:00 late", "14:00:00+01:00 late"]
        );
        assert_eq!(ticks(MissedTimes::All, &[0, 24_000]).await.len(), MAX_MISSED);
    }

    #[tokio::test(start_paused = true)]
    async fn start_in_1970_does_not_hide_the_missed_times() {
        let times = CronTimes::new("0 6,14,22 * * *", "UTC", MissedTimes::All).unwrap();
        let mut source = CronSource::new(times, None, &context_at(NOW));
        let mut out = FlowOutput::default();

        for second in [NOW, 0, 7 * HOUR, NOW + 15 * HOUR] {
            source.pull(&context_at(second), &mut out).await.unwrap();
        }

        let times: Vec<&str> = out.items.iter().filter_map(|tick| tick.get("at")?.as_str()).collect();
        assert_eq!(times, ["1970-01-01T06:00:00Z", "2030-01-01T06:00:00Z", "2030-01-01T14:00:00Z"]);
    }

    #[tokio::test(start_paused = true)]
    async fn first_start_has_missed_nothing() {
        assert!(ticks(MissedTimes::All, &[15]).await.is_empty());
    }
}
