//! The time that one block covers: a day, or a month whose days were joined.

use std::{fmt, ops::Range, str::FromStr};

use jiff::{
    Timestamp,
    civil::Date,
    tz::{Offset, TimeZone},
};

use super::sample::{DAY, Micros};

/// A day or a month in UTC. Its days count from 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Period {
    pub(super) first_day: i64,
    pub(super) last_day: i64,
}

impl Period {
    pub(super) fn day(day: i64) -> Self {
        Self { first_day: day, last_day: day }
    }

    /// Returns the month in which it lies.
    pub(super) fn month(self) -> Self {
        let date = self.first_date();
        let first_day = self.first_day - i64::from(date.day() - 1);
        Self { first_day, last_day: first_day + i64::from(date.days_in_month() - 1) }
    }

    pub(super) fn days(self) -> usize {
        (self.last_day - self.first_day + 1) as usize
    }

    pub(super) fn times(self) -> Range<Micros> {
        self.first_day * DAY..(self.last_day + 1) * DAY
    }

    pub(super) fn contains(self, other: Self) -> bool {
        self.first_day <= other.first_day && other.last_day <= self.last_day
    }

    pub(super) fn overlaps(self, range: &Range<Micros>) -> bool {
        self.times().start < range.end && range.start < self.times().end
    }

    fn first_date(self) -> Date {
        let start = Timestamp::from_microsecond(self.first_day.saturating_mul(DAY));
        Offset::UTC.to_datetime(start.unwrap_or(Timestamp::MAX)).date()
    }
}

/// Writes `2027-01-04`, or `2027-01`.
impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pattern = if self.days() == 1 { "%Y-%m-%d" } else { "%Y-%m" };
        write!(f, "{}", self.first_date().strftime(pattern))
    }
}

impl FromStr for Period {
    type Err = jiff::Error;

    fn from_str(text: &str) -> Result<Self, jiff::Error> {
        if text.len() == "2027-01".len() {
            return Ok(format!("{text}-01").parse::<Self>()?.month());
        }

        let start = TimeZone::UTC.to_timestamp(text.parse::<Date>()?.at(0, 0, 0, 0))?;
        Ok(Self::day(start.as_microsecond() / DAY))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn month_has_the_days_of_the_calendar() {
        let day: Period = "2028-02-29".parse().unwrap();

        assert_eq!(day.to_string(), "2028-02-29");
        assert_eq!(day.month().to_string(), "2028-02");
        assert_eq!(day.month().days(), 29);
        assert_eq!("2028-02".parse::<Period>().unwrap(), day.month());
    }
}
