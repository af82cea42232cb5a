//! The one calendar: the hours, days, shifts, weeks, months and years of a time zone.
//!
//! Its periods begin at times of the wall clock, so a period is shorter or longer when the clocks change. As in a
//! schedule, a skipped time counts as the moment of that change, and a repeated time as its first occurrence.

use std::sync::Arc;

use jiff::{
    SignedDuration, Span, Timestamp,
    civil::{Date, DateTime, Time, date},
    tz::{AmbiguousOffset, TimeZone},
};

use crate::duration;

/// A time since 1970, or a duration, in microseconds.
pub type Micros = i64;

const SECOND: Micros = 1_000_000;
const DAY: Micros = 86_400 * SECOND;

/// The time of the wall clock from which lengths count.
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// Divides the time into periods that follow each other without a gap.
#[derive(Clone, Debug)]
pub struct Calendar {
    unit: PeriodUnit,
    zone: TimeZone,
    /// By how much each period begins later on the wall clock than its unit says.
    offset: Micros,
}

#[derive(Clone, Debug)]
enum PeriodUnit {
    /// A length on the wall clock.
    Length(Micros),
    /// From one of these times of day to the next. They are sorted.
    Shifts(Arc<[Time]>),
    /// From Monday to Monday.
    Week,
    /// This many months, counted from January.
    Months(i64),
}

impl Calendar {
    /// Returns the calendar of `hour`, `day`, `week`, `month`, `year`, or an equal part of a day such as `8h`.
    #[must_use]
    pub fn of_unit(name: &str, zone: TimeZone) -> Option<Self> {
        let unit = match name {
            "hour" => PeriodUnit::Length(DAY / 24),
            "day" => PeriodUnit::Length(DAY),
            "week" => PeriodUnit::Week,
            "month" => PeriodUnit::Months(1),
            "year" => PeriodUnit::Months(12),
            _ => {
                let length = Micros::try_from(duration::parse(&name.into())?.as_micros()).ok()?;
                if !is_part_of_day(length) {
                    return None;
                }
                PeriodUnit::Length(length)
            }
        };
        Some(Self { unit, zone, offset: 0 })
    }

    /// Returns the periods of a `length`, or `None` unless that is positive. Whole days and the equal parts of a day follow
    /// the clocks of `zone`. Any other length meets no midnight again, and never changes.
    #[must_use]
    pub fn of_length(length: Micros, zone: TimeZone) -> Option<Self> {
        if length <= 0 {
            return None;
        }

        let zone = if length % DAY == 0 || is_part_of_day(length) { zone } else { TimeZone::UTC };
        Some(Self { unit: PeriodUnit::Length(length), zone, offset: 0 })
    }

    /// Returns the shifts that begin at these times of day, such as `06:00`.
    ///
    /// # Errors
    /// What is wrong with the list.
    pub fn of_shifts<'s>(starts: impl IntoIterator<Item = &'s str>, zone: TimeZone) -> Result<Self, String> {
        let mut times = Vec::new();
        for start in starts {
            let text = if start == "24:00" { "00:00" } else { start };
            let time = Time::strptime("%H:%M", text).or_else(|_| Time::strptime("%H:%M:%S", text));
            times.push(time.map_err(|_| format!("`{start}` is no time of day"))?);
        }
        if times.is_empty() {
            return Err("the list has no time".to_owned());
        }

        times.sort_unstable();
        times.dedup();
        Ok(Self { unit: PeriodUnit::Shifts(times.into()), zone, offset: 0 })
    }

    /// Lets each period begin later on the wall clock, as a day from 06:00 does.
    #[must_use]
    pub fn later_by(self, offset: Micros) -> Self {
        Self { offset: self.offset + offset, ..self }
    }

    /// Moves the periods so that one begins at `time`.
    #[must_use]
    pub fn aligned_to(self, time: Micros) -> Self {
        // A day whose midnight is skipped begins at 01:00, and the other days must not follow it there.
        if self.period_at(time).is_none_or(|(start, _)| start == time) {
            return self;
        }

        let offset = self.wall_time(time).and_then(|wall| micros_between(self.unit.start(wall, 0)?, wall));
        self.later_by(offset.unwrap_or(0))
    }

    /// Returns the start of the period that contains `time`, and its end, which does not belong to it. Returns `None` if
    /// one of them is beyond the year 9999.
    #[must_use]
    pub fn period_at(&self, time: Micros) -> Option<(Micros, Micros)> {
        if let PeriodUnit::Length(length @ ..=DAY) = self.unit
            && let Some(period) = self.even_period_at(time, length)
        {
            return Some(period);
        }

        let wall = self.wall_time(time)?;
        let start_of = |count| self.instant(self.unit.start(wall, count)?);

        // A start in an hour that the clocks skip or repeat is not where the time of day suggests.
        let mut count = 0;
        let mut start = start_of(count)?;
        while start > time {
            count -= 1;
            start = start_of(count)?;
        }
        loop {
            count += 1;
            let end = start_of(count)?;
            if end > time {
                return Some((start, end));
            }
            start = end;
        }
    }

    /// Returns the period of `time` if the clocks change only by whole periods around it, as for quarters of an hour. The
    /// hour that is repeated in autumn then has its periods twice.
    fn even_period_at(&self, time: Micros, length: Micros) -> Option<(Micros, Micros)> {
        /// More than the longest day.
        const REACH: Micros = 2 * DAY;
        let utc_offset = |time| {
            let seconds = self.zone.to_offset(Timestamp::from_microsecond(time).ok()?).seconds();
            Some(Micros::from(seconds) * SECOND)
        };

        let earlier = utc_offset(time - REACH)?;
        if (utc_offset(time + REACH)? - earlier) % length != 0 {
            return None;
        }

        let start = time - (time + earlier - self.offset).rem_euclid(length);
        Some((start, start + length))
    }

    /// Returns what the wall clock shows at `time`, less the offset.
    fn wall_time(&self, time: Micros) -> Option<DateTime> {
        let wall = self.zone.to_datetime(Timestamp::from_microsecond(time).ok()?);
        wall.checked_sub(SignedDuration::from_micros(self.offset)).ok()
    }

    /// The inverse of [`Calendar::wall_time`].
    fn instant(&self, wall: DateTime) -> Option<Micros> {
        let wall = wall.checked_add(SignedDuration::from_micros(self.offset)).ok()?;
        let occurrences = self.zone.to_ambiguous_timestamp(wall);

        let mut instant = occurrences.earlier().ok()?;
        if let AmbiguousOffset::Gap { .. } = occurrences.offset() {
            instant = self.zone.following(instant).next()?.timestamp();
        }
        Some(instant.as_microsecond())
    }
}

impl PeriodUnit {
    /// Returns the start of the period that comes `count` periods after that of `wall`.
    fn start(&self, wall: DateTime, count: i64) -> Option<DateTime> {
        let day = wall.date();
        let on_later_day =
            |days: i64, time| Some(day.checked_add(Span::new().days(days)).ok()?.to_datetime(time));

        match self {
            Self::Length(length) => {
                let number = micros_between(EPOCH, wall)?.div_euclid(*length) + count;
                EPOCH.checked_add(SignedDuration::from_micros(number * length)).ok()
            }
            Self::Shifts(starts) => {
                let per_day = starts.len() as i64;
                let number = starts.partition_point(|start| *start <= wall.time()) as i64 - 1 + count;
                on_later_day(number.div_euclid(per_day), starts[number.rem_euclid(per_day) as usize])
            }
            Self::Week => {
                on_later_day(7 * count - i64::from(day.weekday().to_monday_zero_offset()), Time::midnight())
            }
            Self::Months(months) => {
                let month = 12 * i64::from(day.year()) + i64::from(day.month()) - 1;
                let first = (month.div_euclid(*months) + count) * months;
                let year = first.div_euclid(12).try_into().ok()?;
                Some(Date::new(year, first.rem_euclid(12) as i8 + 1, 1).ok()?.to_datetime(Time::midnight()))
            }
        }
    }
}

fn is_part_of_day(length: Micros) -> bool {
    // Clocks change by whole seconds, so a part of a second never needs the slow search around such a change.
    let whole = if length < SECOND { SECOND } else { DAY };
    length > 0 && whole % length == 0
}

fn micros_between(earlier: DateTime, later: DateTime) -> Option<Micros> {
    later.duration_since(earlier).as_micros().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zone(name: &str) -> TimeZone {
        TimeZone::get(name).unwrap()
    }

    fn at(text: &str) -> Micros {
        text.parse::<Timestamp>().unwrap().as_microsecond()
    }

    #[test]
    fn periods_begin_at_the_times_of_the_wall_clock() {
        for (unit, name, start, end) in [
            ("day", "Europe/Vienna", "2026-03-29T00:00+01:00", "2026-03-30T00:00+02:00"),
            ("day", "America/Havana", "2026-11-01T00:00-04:00", "2026-11-02T00:00-05:00"),
            ("hour", "Europe/Vienna", "2026-10-25T02:00+01:00", "2026-10-25T03:00+01:00"),
            ("hour", "Asia/Kathmandu", "2026-03-02T08:00+05:45", "2026-03-02T09:00+05:45"),
            ("8h", "Europe/Vienna", "2026-10-25T00:00+02:00", "2026-10-25T08:00+01:00"),
            ("week", "Europe/Vienna", "2026-03-23T00:00+01:00", "2026-03-30T00:00+02:00"),
            ("month", "Asia/Kolkata", "2026-12-01T00:00+05:30", "2027-01-01T00:00+05:30"),
            ("year", "America/Los_Angeles", "2026-01-01T00:00-08:00", "2027-01-01T00:00-08:00"),
        ] {
            let calendar = Calendar::of_unit(unit, zone(name)).unwrap();
            for time in [at(start), at(end) - 1] {
                assert_eq!(calendar.period_at(time), Some((at(start), at(end))), "{unit} in {name}");
            }
        }
    }

    #[test]
    fn whole_days_follow_the_clocks_and_an_odd_length_does_not() {
        let start = at("2026-03-28T22:00+01:00");
        for (length, end) in [(2 * DAY, "2026-03-30T22:00+02:00"), (DAY / 24 * 5, "2026-03-29T04:00+02:00")] {
            let calendar = Calendar::of_length(length, zone("Europe/Vienna")).unwrap().aligned_to(start);
            assert_eq!(calendar.period_at(start), Some((start, at(end))));
        }
    }

    #[test]
    fn day_without_a_midnight_does_not_move_the_later_ones() {
        let start = at("2026-09-06T01:00-03:00");
        let calendar = Calendar::of_length(DAY, zone("America/Santiago")).unwrap().aligned_to(start);

        assert_eq!(calendar.period_at(start), Some((start, at("2026-09-07T00:00-03:00"))));
    }
}
