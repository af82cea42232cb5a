//! Computes when a schedule is due, on a clock that may jump. Does no I/O.

use std::time::Duration;

use croner::Cron;
use jiff::{SignedDuration, Timestamp, tz::TimeZone};

/// How far the clock must be set back before a schedule with fixed times of day repeats occurrences, as in Vixie cron.
const FIXED_REPEAT_LIMIT: SignedDuration = SignedDuration::from_hours(3);
/// The same limit for a schedule with an interval. After a smaller correction, the schedule pauses.
pub const INTERVAL_REPEAT_LIMIT: SignedDuration = SignedDuration::from_secs(10);

/// 2026-01-01T00:00:00Z, in microseconds. This software was released after that date.
const EARLIEST_VALID_MICROS: i64 = 1_767_225_600_000_000;

/// Returns whether `time` is plausible. A device without a real-time clock starts in 1970, or in the year of its
/// firmware.
#[must_use]
pub fn is_set(time: kailash_core::exec::Timestamp) -> bool {
    time.unix_micros() >= EARLIEST_VALID_MICROS
}

/// The occurrences of a schedule, or of a `Timer`.
#[derive(Clone)]
pub struct Timetable {
    cron: Cron,
    zone: TimeZone,
    /// How far the clock must be set back before occurrences are repeated.
    pub repeat_limit: SignedDuration,
}

impl Timetable {
    /// Creates the timetable of a pattern in a time zone.
    #[must_use]
    pub fn new(cron: Cron, zone: TimeZone) -> Self {
        let fields: Vec<&str> = cron.as_str().split_whitespace().collect();
        let time_fields = if fields.len() == 5 { 2 } else { 3 };
        let has_interval = fields.iter().take(time_fields).any(|field| field.contains(['*', '/']));
        let repeat_limit = if has_interval { INTERVAL_REPEAT_LIMIT } else { FIXED_REPEAT_LIMIT };
        Self { cron, zone, repeat_limit }
    }

    /// Returns the first occurrence after `after`.
    #[must_use]
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        let after = after.to_zoned_datetime(self.zone.clone());
        self.cron.find_next_occurrence(&after, false).ok().map(|next| next.timestamp())
    }

    /// Returns the last occurrence up to `now`.
    #[must_use]
    pub fn latest(&self, now: Timestamp) -> Option<Timestamp> {
        let now = Timestamp::from_second(now.as_second()).ok()?.to_zoned_datetime(self.zone.clone());
        self.cron.find_previous_occurrence(&now, true).ok().map(|latest| latest.timestamp())
    }

    /// Returns whether the occurrence `at` should still run at `now`, if `last` is the last claimed one.
    #[must_use]
    pub fn should_run(&self, at: Timestamp, last: Option<Timestamp>, now: Timestamp) -> bool {
        last.is_none_or(|last| at > last || last.duration_since(now) >= self.repeat_limit)
    }

    /// Returns the first occurrence beyond the repeat limit after `now`. If it has already run, the clock was set back
    /// beyond the limit.
    #[must_use]
    pub fn first_beyond_repeat_limit(&self, now: Timestamp) -> Option<Timestamp> {
        self.next(now.checked_add(self.repeat_limit).ok()?)
    }
}

/// An occurrence that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DueOccurrence {
    /// Its time.
    pub at: Timestamp,
    /// The first of the earlier occurrences that were missed and are skipped.
    pub missed_from: Option<Timestamp>,
}

/// The position of a schedule in its timetable.
pub struct TimetableCursor {
    checked: Timestamp,
    next: Option<Timestamp>,
}

impl TimetableCursor {
    /// Starts at `now`, so that only later occurrences become due.
    #[must_use]
    pub fn new(timetable: &Timetable, now: Timestamp) -> Self {
        Self { checked: now, next: timetable.next(now) }
    }

    /// Advances to `now` in constant time. If several occurrences have passed, only the last is due.
    pub fn advance(
        &mut self,
        timetable: &Timetable,
        now: Timestamp,
        uptime: Duration,
    ) -> Option<DueOccurrence> {
        let before = std::mem::replace(&mut self.checked, now);
        if now < before {
            self.next = timetable.next(now);
            return None;
        }
        let first = self.next.filter(|next| *next <= now)?;
        self.next = timetable.next(now);
        let is_only = timetable.next(first).is_none_or(|second| second > now);
        let at = if is_only { first } else { timetable.latest(now).unwrap_or(first) };
        // When the clock is first set, occurrences from before the start of the host appear to have just passed.
        let was_set =
            |time: Timestamp| is_set(kailash_core::exec::Timestamp::from_unix_micros(time.as_microsecond()));
        if !was_set(before) && was_set(now) && now.duration_since(at).unsigned_abs() > uptime {
            return None;
        }
        Some(DueOccurrence { at, missed_from: (at != first).then_some(first) })
    }

    /// Returns the time from `now` to the next occurrence.
    #[must_use]
    pub fn remaining(&self, now: Timestamp) -> Option<Duration> {
        self.next.map(|next| Duration::try_from(next.duration_since(now)).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::calendar::Calendar;

    use super::*;

    fn timetable(cron: &str, zone: &str) -> Timetable {
        Timetable::new(cron.parse().unwrap(), TimeZone::get(zone).unwrap())
    }

    /// Parses a time of day on 2027-01-10, or a full timestamp.
    fn time(text: &str) -> Timestamp {
        text.parse().or_else(|_| format!("2027-01-10T{text}Z").parse()).unwrap()
    }

    /// Asserts which occurrences run when the clock shows `readings` in order.
    #[track_caller]
    fn assert_runs(cron: &str, readings: &[&str], expected: &[&str]) {
        let timetable = timetable(cron, "UTC");
        let mut cursor = TimetableCursor::new(&timetable, time(readings[0]));
        let mut runs = Vec::new();
        for now in readings.iter().copied().map(time) {
            let due = cursor.advance(&timetable, now, Duration::from_secs(60));
            let due = due.filter(|due| timetable.should_run(due.at, runs.last().copied(), now));
            runs.extend(due.map(|due| due.at));
        }
        assert_eq!(runs, expected.iter().copied().map(time).collect::<Vec<_>>(), "{cron} at {readings:?}");
    }

    #[test]
    fn occurrences_follow_the_time_zone_across_daylight_saving_changes() {
        let daily = timetable("30 6 * * *", "Europe/Vienna");
        let next = |after| daily.next(time(after)).unwrap().to_string();
        assert_eq!(next("2026-01-10T00:00:00Z"), "2026-01-10T05:30:00Z");
        assert_eq!(next("2026-07-10T00:00:00Z"), "2026-07-10T04:30:00Z");
        assert_eq!(next("2026-07-10T04:30:00Z"), "2026-07-11T04:30:00Z", "never the same twice");
        assert_runs("*/10 * * * * *", &["00:00:01.5", "00:00:10.2"], &["00:00:10"]);
    }

    #[test]
    fn daily_occurrences_are_the_borders_of_the_calendars_days() {
        const HOUR: i64 = 3_600_000_000;
        // Santiago skips a midnight, and Havana also repeats one.
        for zone in ["Europe/Vienna", "Asia/Kathmandu", "America/Santiago", "America/Havana"] {
            for (cron, offset) in [("0 0 * * *", 0), ("30 2 * * *", 5 * HOUR / 2)] {
                let days = Calendar::of_unit("day", TimeZone::get(zone).unwrap()).unwrap().later_by(offset);
                let daily = timetable(cron, zone);

                let mut after = time("2026-01-01T12:00:00Z");
                for _ in 0..365 {
                    let (_, end) = days.period_at(after.as_microsecond()).unwrap();
                    after = daily.next(after).unwrap();
                    assert_eq!(Timestamp::from_microsecond(end).unwrap(), after, "{cron} in {zone}");
                }
            }
        }
    }

    #[test]
    fn an_interval_follows_the_new_time_when_the_clock_is_set_back() {
        let readings = ["12:00:00", "12:00:02", "11:00:03", "11:00:04", "11:00:06"];
        assert_runs("*/2 * * * * *", &readings, &["12:00:02", "11:00:04", "11:00:06"]);
        let ahead_and_back = ["12:00:00", "13:00:01", "12:00:03", "12:00:04"];
        assert_runs("*/2 * * * * *", &ahead_and_back, &["13:00:00", "12:00:04"]);
    }

    #[test]
    fn a_small_correction_repeats_no_occurrence() {
        let readings = ["12:00:01", "12:00:02", "12:00:04", "12:00:01", "12:00:02", "12:00:04", "12:00:06"];
        assert_runs("*/2 * * * * *", &readings, &["12:00:02", "12:00:04", "12:00:06"]);
        assert_runs("@hourly", &["11:59:59", "12:00:00", "11:30:00", "12:00:00"], &["12:00:00"]);
        let twice = ["05:59:00", "06:00:00", "06:05:00", "05:50:00", "06:00:00", "06:05:00"];
        assert_runs("0,5 6 * * *", &twice, &["06:00:00", "06:05:00"]);
    }

    #[test]
    fn a_daily_time_runs_once_however_the_clock_is_corrected() {
        for readings in [
            &["05:59:59", "06:00:00", "05:59:57", "06:00:00"][..],
            &["05:59:59", "06:00:01", "05:20:00", "06:00:01"],
            &["05:59:59", "05:40:00", "06:00:00"],
            &["05:58:00", "06:07:00"],
            &["05:30:00", "06:30:00", "05:30:10", "06:00:00"],
            &["05:59:59", "06:00:00", "2026-01-10T07:00:00Z", "06:00:20"],
        ] {
            assert_runs("0 6 * * *", readings, &["06:00:00"]);
        }
    }

    #[test]
    fn a_jump_from_1970_runs_at_most_one_missed_occurrence() {
        let boot = "1970-01-01T00:05:01Z";
        assert_runs("*/5 * * * * *", &[boot, "15:00:07.5", "15:00:10"], &["15:00:05", "15:00:10"]);
        assert_runs("0 6 * * *", &[boot, "06:00:30"], &["06:00:00"]);
        assert_runs("0 6 * * *", &[boot, "15:00:00"], &[]);
    }
}
