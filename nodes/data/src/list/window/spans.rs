//! Which windows a time belongs to.

use jiff::tz::TimeZone;
use kailash_core::{Error, Result, calendar::Calendar, node::Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::keyed::Micros;

/// The start of a window, and its end, which does not belong to it.
pub(super) type Bounds = (Micros, Micros);

/// Windows whose bounds do not depend on the items.
#[derive(Clone, Debug)]
pub(super) enum Spans {
    /// A window of `length` starts at each multiple of `every` after 1970 plus `offset`.
    Fixed { length: Micros, every: Micros, offset: Micros },
    /// The periods of a calendar.
    Calendar(Calendar),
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

impl CalendarConfig {
    /// Returns the windows in `zone`, which begin later by `offset`.
    pub(super) fn spans(&self, zone: TimeZone, offset: Micros) -> Result<Spans> {
        let invalid = |message: String| Error::invalid("window.calendar", message).at("calendar");

        let calendar = match self {
            Self::Unit(name) => Calendar::of_unit(name, zone).ok_or_else(|| {
                invalid(format!("`{name}` is no unit of the calendar"))
                    .with_hint("use hour, day, week, month, year, an equal part of a day such as `8h`, or a list of times")
            }),
            Self::Borders(borders) => Calendar::of_shifts(borders.iter().map(String::as_str), zone).map_err(|message| {
                invalid(message).with_hint("list times of day, as in `[\"06:00\", \"14:00\", \"22:00\"]`")
            }),
        };
        Ok(Spans::Calendar(calendar?.later_by(offset)))
    }
}

impl Spans {
    /// Returns the first window that ends after `time`, and those that follow it.
    pub(super) fn after(&self, time: Micros) -> impl Iterator<Item = Bounds> {
        let first_after = move |time: Micros| match self {
            Self::Fixed { length, every, offset } => {
                let start = time - length - (time - length - offset).rem_euclid(*every) + every;
                Some((start, start + length))
            }
            Self::Calendar(calendar) => calendar.period_at(time),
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
            Self::Calendar(calendar) => {
                let bounds = calendar.period_at(time).ok_or_else(out_of_range)?;
                (bounds, bounds.0, 1)
            }
        };
        let windows =
            std::iter::successors(Some(first), move |(start, end)| Some((start + every, end + every)));
        Ok(windows.take_while(move |(start, _)| *start <= last))
    }
}
