//! Which windows a time belongs to.

use std::sync::Arc;

use jiff::{
    SignedDuration, Span, Timestamp,
    civil::{DateTime, Time},
    tz::{AmbiguousOffset, TimeZone},
};
use kailash_core::{Error, Result, Value, node::Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
    /// Each window reaches from one of these times of day to the next. They are sorted.
    Borders { times: Arc<[Time]>, zone: TimeZone },
}

/// The setting `calendar`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "expected a unit such as `day`, or a list of times such as `[\"06:00\", \"18:00\"]`"
)]
#[schemars(transform = Role::Data)]
pub(super) enum CalendarConfig {
    Unit(String),
    Borders(Vec<String>),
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
                .with_hint("use hour, day, week, month, year, an equal part of a day such as `8h`, or a list of times")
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
    /// Returns the windows between the `borders` of each day.
    pub(super) fn between(borders: &[String], zone: TimeZone) -> Result<Self> {
        let invalid = |message: String| {
            Error::invalid("window.calendar", message)
                .at("calendar")
                .with_hint("list times of day, as in `[\"06:00\", \"14:00\", \"22:00\"]`")
        };

        let mut times = Vec::with_capacity(borders.len());
        for border in borders {
            let text = if border == "24:00" { "00:00" } else { border };
            let time = Time::strptime("%H:%M", text).or_else(|_| Time::strptime("%H:%M:%S", text));
            times.push(time.map_err(|_| invalid(format!("`{border}` is no time of day")))?);
        }
        times.sort_unstable();
        times.dedup();
        if times.is_empty() {
            return Err(invalid("the list has no time".to_owned()));
        }
        Ok(Self::Borders { times: times.into(), zone })
    }

    /// Returns the first window that ends after `time`, and those that follow it.
    pub(super) fn after(&self, time: Micros) -> impl Iterator<Item = Bounds> {
        let first_after = move |time: Micros| match self {
            Self::Fixed { length, every, offset } => {
                let start = time - length - (time - length - offset).rem_euclid(*every) + every;
                Some((start, start + length))
            }
            _ => self.containing(time).ok()?.next(),
        };
        std::iter::successors(first_after(time), move |(_, end)| first_after(*end))
    }

    /// Returns the windows that contain `time`, the earliest first.
    pub(super) fn containing(&self, time: Micros) -> Result<impl Iterator<Item = Bounds> + use<>> {
        let out_of_range = || Error::invalid("state.time", "the time is outside the calendar");
        let (first, last, every) = match self {
            Self::Fixed { length, every, offset } => {
                let floor = |time: Micros| time - (time - offset).rem_euclid(*every);
                let first = floor(time - length) + every;
                ((first, first + length), floor(time), *every)
            }
            Self::Calendar { unit, zone, offset } => {
                let bounds = calendar_bounds(time, *unit, zone, *offset).ok_or_else(out_of_range)?;
                (bounds, bounds.0, 1)
            }
            Self::Borders { times, zone } => {
                let bounds = border_bounds(time, times, zone).ok_or_else(out_of_range)?;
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
    bounds_around(time, bound)
}

fn border_bounds(time: Micros, times: &[Time], zone: &TimeZone) -> Option<Bounds> {
    let local = zone.to_datetime(Timestamp::from_microsecond(time).ok()?);
    let per_day = i64::try_from(times.len()).ok()?;
    let last_before = i64::try_from(times.partition_point(|border| *border <= local.time())).ok()? - 1;

    bounds_around(time, |count| {
        let number = last_before + count;
        let date = local.date().checked_add(Span::new().days(number.div_euclid(per_day))).ok()?;
        let border = zone.to_ambiguous_timestamp(
            date.to_datetime(times[usize::try_from(number.rem_euclid(per_day)).ok()?]),
        );
        let earlier = border.earlier().ok()?;
        // A border in the hour that the clocks skip is at the moment of their change, so the borders keep their order.
        let is_skipped = matches!(border.offset(), AmbiguousOffset::Gap { .. });
        let moment = if is_skipped { zone.following(earlier).next()?.timestamp() } else { earlier };
        Some(moment.as_microsecond())
    })
}

/// Returns the two neighbours among the bounds that enclose `time`. `bound(0)` is the one that its time of day suggests.
fn bounds_around(time: Micros, bound: impl Fn(i64) -> Option<Micros>) -> Option<Bounds> {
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
