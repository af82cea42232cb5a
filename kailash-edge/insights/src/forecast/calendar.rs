//! Local time, weekdays and holidays.

use std::collections::BTreeSet;

use jiff::{
    Span, Timestamp, ZonedDateTime,
    civil::{Date, date},
    tz::TimeZone,
};

use super::{DAY, SECOND};

const THURSDAY: i64 = 3;
const SATURDAY: i64 = 5;
const SUNDAY: i64 = 6;

/// The time zone and the holidays that a series follows. The default is UTC without holidays.
#[derive(Clone, Debug)]
pub struct Calendar {
    zone: TimeZone,
    /// Days since 1970.
    holidays: BTreeSet<i64>,
}

impl Default for Calendar {
    fn default() -> Self {
        Self::new(TimeZone::UTC)
    }
}

impl Calendar {
    /// Creates a calendar with working days from Monday to Friday in `zone`.
    #[must_use]
    pub fn new(zone: TimeZone) -> Self {
        Self { zone, holidays: BTreeSet::new() }
    }

    /// Adds past and future holidays, which count as Sundays.
    #[must_use]
    pub fn with_holidays(mut self, dates: impl IntoIterator<Item = Date>) -> Self {
        let days = dates.into_iter().map(|day| day.duration_since(date(1970, 1, 1)).as_hours() / 24);
        self.holidays.extend(days);
        self
    }

    /// Returns what local clocks show at `at`, in microseconds since their 1970.
    pub(super) fn local(&self, at: i64) -> i64 {
        let offset = Timestamp::from_microsecond(at).map_or(0, |time| self.zone.to_offset(time).seconds());
        at + i64::from(offset) * SECOND
    }

    /// Returns the time `count` steps after `at`. Steps of whole days keep the local time of day.
    pub(super) fn advance(&self, at: i64, step: i64, count: i64) -> i64 {
        let by_days = || {
            let start = ZonedDateTime::new(Timestamp::from_microsecond(at).ok()?, self.zone.clone());
            let days = Span::new().try_days(step / DAY * count).ok()?;
            Some(start.checked_add(days).ok()?.timestamp().as_microsecond())
        };
        (step % DAY == 0).then(by_days).flatten().unwrap_or(at + step * count)
    }

    /// Returns the weekday of a local time, from 0 for Monday.
    pub(super) fn weekday(&self, local: i64) -> i64 {
        if self.is_holiday(local) { SUNDAY } else { (local.div_euclid(DAY) + THURSDAY).rem_euclid(7) }
    }

    pub(super) fn is_holiday(&self, local: i64) -> bool {
        self.holidays.contains(&local.div_euclid(DAY))
    }

    pub(super) fn is_working_day(&self, local: i64) -> bool {
        self.weekday(local) < SATURDAY
    }
}
