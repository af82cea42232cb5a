//! Which windows a time belongs to.

use jiff::{
    SignedDuration, Span, Timestamp,
    civil::{DateTime, Time},
    tz::TimeZone,
};
use kailash_core::{Error, Result, Value};

use crate::keyed::{Micros, Seconds};

const DAY: Micros = 86_400_000_000;
const SECOND: Micros = 1_000_000;

/// The start of a window, and its end, which does not belong to it.
pub(super) type Bounds = (Micros, Micros);

/// Windows whose bounds do not depend on the items.
#[derive(Clone, Debug)]
pub(super) enum Spans {
    /// A window of `length` starts at each multiple of `every` after 1970 plus `offset`.
    Fixed { length: Micros, every: Micros, offset: Micros },
    /// The bounds are times of day in `zone`, so a window is shorter or longer when the clocks change.
    Calendar { unit: CalendarUnit, zone: TimeZone, offset: SignedDuration },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum CalendarUnit {
    /// A day, or an equal part of one.
    PartOfDay(Micros),
    Week,
    Month,
    Year,
}

impl CalendarUnit {
    pub(super) fn parse(text: &str) -> Result<Self> {
        // Clocks change by whole seconds, so a part of a second never needs the slow search around such a change.
        let divides = |part: Micros| part > 0 && (if part < SECOND { SECOND } else { DAY }) % part == 0;
        let part = || Seconds::parse(&Value::from(text)).filter(|part| divides(part.0));
        let unit = match text {
            "hour" => Some(Self::PartOfDay(DAY / 24)),
            "day" => Some(Self::PartOfDay(DAY)),
            "week" => Some(Self::Week),
            "month" => Some(Self::Month),
            "year" => Some(Self::Year),
            _ => part().map(|part| Self::PartOfDay(part.0)),
        };
        unit.ok_or_else(|| {
            Error::invalid("window.calendar", format!("`{text}` is no unit of the calendar"))
                .at("calendar")
                .with_hint("use hour, day, week, month, year, or an equal part of a day such as `8h`")
        })
    }

    fn floor(self, time: DateTime) -> Option<DateTime> {
        let date = time.date();
        let midnight = |date: jiff::civil::Date| date.to_datetime(Time::midnight());
        match self {
            Self::PartOfDay(part) => {
                let since_midnight =
                    Micros::try_from(time.duration_since(midnight(date)).as_micros()).ok()?;
                midnight(date).checked_add(SignedDuration::from_micros(since_midnight / part * part)).ok()
            }
            Self::Week => {
                date.checked_sub(Span::new().days(date.weekday().to_monday_zero_offset())).ok().map(midnight)
            }
            Self::Month => Some(midnight(date.first_of_month())),
            Self::Year => Some(midnight(date.first_of_year())),
        }
    }

    fn add(self, start: DateTime, count: i64) -> Option<DateTime> {
        match self {
            Self::PartOfDay(part) => start.checked_add(SignedDuration::from_micros(part * count)),
            Self::Week => start.checked_add(Span::new().weeks(count)),
            Self::Month => start.checked_add(Span::new().months(count)),
            Self::Year => start.checked_add(Span::new().years(count)),
        }
        .ok()
    }
}

impl Spans {
    /// Returns the windows that contain `time`, the earliest first.
    pub(super) fn containing(&self, time: Micros) -> Result<impl Iterator<Item = Bounds> + use<>> {
        let (first, last, every) = match self {
            Self::Fixed { length, every, offset } => {
                let floor = |time: Micros| time - (time - offset).rem_euclid(*every);
                let first = floor(time - length) + every;
                ((first, first + length), floor(time), *every)
            }
            Self::Calendar { unit, zone, offset } => {
                let out_of_range = || Error::invalid("state.time", "the time is outside the calendar");
                let bounds = calendar_bounds(time, *unit, zone, *offset).ok_or_else(out_of_range)?;
                (bounds, bounds.0, 1)
            }
        };
        let windows =
            std::iter::successors(Some(first), move |(start, end)| Some((start + every, end + every)));
        Ok(windows.take_while(move |(start, _)| *start <= last))
    }
}

fn calendar_bounds(
    time: Micros,
    unit: CalendarUnit,
    zone: &TimeZone,
    offset: SignedDuration,
) -> Option<Bounds> {
    if let CalendarUnit::PartOfDay(part) = unit
        && let Some(bounds) = even_bounds(time, part, zone, offset)
    {
        return Some(bounds);
    }

    let local = zone.to_datetime(Timestamp::from_microsecond(time).ok()?);
    let floor = unit.floor(local.checked_sub(offset).ok()?)?;
    let bound = |count| {
        Some(zone.to_timestamp(unit.add(floor, count)?.checked_add(offset).ok()?).ok()?.as_microsecond())
    };
    // A bound in an hour that the clocks skip or repeat is not where the time of day suggests.
    let mut count = 0;
    while bound(count)? > time {
        count -= 1;
    }
    while bound(count + 1)? <= time {
        count += 1;
    }
    Some((bound(count)?, bound(count + 1)?))
}

/// Returns the window of `time` if the clocks change only by whole windows around it, as for quarters of an hour. The
/// hour that is repeated in autumn then has its windows twice.
fn even_bounds(time: Micros, part: Micros, zone: &TimeZone, offset: SignedDuration) -> Option<Bounds> {
    let utc_offset = |time| {
        let seconds = zone.to_offset(Timestamp::from_microsecond(time).ok()?).seconds();
        Some(Micros::from(seconds) * 1_000_000)
    };
    let earlier = utc_offset(time - DAY)?;
    if (utc_offset(time + DAY)? - earlier) % part != 0 {
        return None;
    }

    let start = time - (time + earlier - Micros::try_from(offset.as_micros()).ok()?).rem_euclid(part);
    Some((start, start + part))
}
