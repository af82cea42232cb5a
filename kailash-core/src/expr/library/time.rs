//! Times. They are RFC 3339 text, so that they pass between nodes and compare like the times in data.

use std::{cell::RefCell, collections::BTreeMap};

use jiff::{
    Timestamp, ZonedDateTime,
    civil::DateTime,
    fmt::{
        strtime::{self, BrokenDownTime, Config, PosixCustom},
        temporal::Pieces,
    },
    tz::TimeZone,
};
use minijinja::{Error, Value, value::Kwargs};

use super::{Arguments, bad_value, bind, durations, numbers, or_default};
use crate::{
    expr::{EvaluationTime, budget, operators::invalid_operation},
    reading::starts_with_date,
    time_text::{ParsedTime, parse_zone},
};

/// The work of reading or writing one time.
const STEPS_PER_TIME: usize = 32;
/// The memory of one entry in [`ZONES`].
const ZONE_ENTRY_BYTES: usize = 128;
/// The maximum length of a format. Each directive may pad its value to 255 characters.
const MAX_FORMAT_BYTES: usize = 1024;

/// The attributes that [`field`] gives times and durations.
pub(in crate::expr) const FIELDS: [&str; 9] =
    ["year", "month", "day", "hour", "minute", "second", "microsecond", "days", "seconds"];

thread_local! {
    /// The named zones of the times that this evaluation has written. Their text has only an offset, which would be
    /// wrong for the midnight before a change of the clocks.
    static ZONES: RefCell<BTreeMap<String, TimeZone>> = const { RefCell::new(BTreeMap::new()) };
}

/// Ends an evaluation.
pub(in crate::expr) fn forget_zones() {
    ZONES.with_borrow_mut(BTreeMap::clear);
}

pub(super) fn time_error(error: impl std::fmt::Display) -> Error {
    invalid_operation(error.to_string())
}

pub(super) fn write(time: &ZonedDateTime) -> Result<Value, Error> {
    budget::spend(STEPS_PER_TIME)?;
    if *time.time_zone() == TimeZone::UTC {
        return Ok(time.timestamp().to_string().into());
    }
    let text = time.timestamp().display_with_offset(time.offset()).to_string();
    if budget::is_active() && time.time_zone().iana_name().is_some() {
        budget::hold(ZONE_ENTRY_BYTES)?;
        ZONES.with_borrow_mut(|zones| zones.insert(text.clone(), time.time_zone().clone()));
    }
    Ok(text.into())
}

/// Reads a time in its own zone. One without an offset is in UTC.
pub(super) fn read(value: &Value) -> Result<ZonedDateTime, Error> {
    ZoneOptions::default().read(value)
}

/// The arguments `timezone` and `fold`.
#[derive(Default)]
pub(super) struct ZoneOptions {
    zone: Option<TimeZone>,
    /// Which of two equal local times is meant: 0 for the first, 1 for the second.
    fold: Option<u8>,
}

impl ZoneOptions {
    pub(super) fn of(options: &Kwargs) -> Result<Self, Error> {
        let name = match options.get::<Option<&Value>>("timezone")? {
            // Home Assistant has the argument `local` in this place.
            Some(local) if matches!(bool::try_from(local.clone()), Ok(false)) => Some("UTC"),
            Some(name) => Some(
                name.as_str().ok_or_else(|| bad_value(name, "is not a time zone such as `Europe/Berlin`"))?,
            ),
            None => None,
        };
        let zone = name.map(parse_zone).transpose();
        Ok(Self { zone: zone.map_err(|error| time_error(error.message()))?, fold: options.get("fold")? })
    }

    pub(super) fn read(&self, value: &Value) -> Result<ZonedDateTime, Error> {
        budget::spend(STEPS_PER_TIME + value.as_str().map_or(0, str::len))?;
        let text = value.as_str().unwrap_or_default().trim();
        match ParsedTime::detect(text) {
            Some(ParsedTime::Instant(instant)) => Ok(self.instant(instant, zone_of(text))),
            Some(ParsedTime::Local(local)) => self.local(local),
            None if numbers::is_number(value) => {
                let instant =
                    durations::read(value).ok().and_then(|since| Timestamp::from_duration(since).ok());
                instant.map(|instant| self.instant(instant, None)).ok_or_else(|| {
                    bad_value(value, "is too large for seconds since 1970: divide milliseconds by 1000")
                })
            }
            None => Err(bad_value(
                value,
                "is not a time, or is ambiguous: give its format, as in `strptime('%d/%m/%Y')`",
            )),
        }
    }

    fn instant(&self, instant: Timestamp, own_zone: Option<TimeZone>) -> ZonedDateTime {
        ZonedDateTime::new(instant, self.zone.clone().or(own_zone).unwrap_or(TimeZone::UTC))
    }

    fn local(&self, local: DateTime) -> Result<ZonedDateTime, Error> {
        let candidates = self.zone.clone().unwrap_or(TimeZone::UTC).to_ambiguous_timestamp(local);
        let instant = match self.fold {
            None if candidates.is_ambiguous() => {
                return Err(time_error(format!(
                    "the zone repeats or skips {local}: `as_datetime` and `strptime` take `fold=0` for the earlier time, or `fold=1`"
                )));
            }
            None | Some(0) => candidates.earlier(),
            Some(_) => candidates.later(),
        };
        Ok(self.instant(instant.map_err(time_error)?, None))
    }

    fn parse(&self, value: &Value, format: &str) -> Result<ZonedDateTime, Error> {
        let mismatch = |error| bad_value(value, &format!("does not have the format `{format}`: {error}"));
        let text = super::defined(value)?.to_string();
        let text = match text.strip_suffix('Z') {
            Some(local) if format.ends_with("%z") => format!("{local}+0000"),
            _ => text,
        };
        let parts = strtime::parse(format, text.trim()).map_err(mismatch)?;
        match parts.to_timestamp() {
            Ok(instant) => Ok(self.instant(instant, parts.offset().map(TimeZone::fixed))),
            Err(_) => self.local(parts.to_datetime().map_err(mismatch)?),
        }
    }
}

fn zone_of(text: &str) -> Option<TimeZone> {
    let named = ZONES.with_borrow(|zones| zones.get(text).cloned());
    named.or_else(|| Pieces::parse(text).ok()?.to_numeric_offset().map(TimeZone::fixed))
}

fn current(options: &Kwargs) -> Result<ZonedDateTime, Error> {
    let now = EvaluationTime::current()
        .ok_or_else(|| time_error("the current time exists only in a run or a flow"))?;
    let instant = Timestamp::from_microsecond(now.unix_micros()).map_err(time_error)?;
    Ok(ZoneOptions::of(options)?.instant(instant, None))
}

pub(in crate::expr) fn now(arguments: Arguments) -> Result<Value, Error> {
    write(&current(&bind(&["timezone"], arguments)?)?)
}

pub(in crate::expr) fn today_at(arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["time", "timezone"], arguments)?;
    let clock = options.get::<Option<&str>>("time")?.unwrap_or("00:00");
    let local = format!("{} {clock}", current(&options)?.date());
    write(&ZoneOptions::of(&options)?.read(&local.into())?)
}

pub(in crate::expr) fn as_datetime(value: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["timezone", "fold", "default"], arguments)?;
    or_default(ZoneOptions::of(&options)?.read(value).and_then(|time| write(&time)), &options)
}

pub(in crate::expr) fn as_timestamp(value: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["default", "timezone"], arguments)?;
    let time = ZoneOptions::of(&options)?.read(value);
    or_default(time.map(|time| durations::write(time.timestamp().as_duration())), &options)
}

pub(in crate::expr) fn astimezone(value: &Value, zone: &str) -> Result<Value, Error> {
    write(&read(value)?.with_time_zone(parse_zone(zone).map_err(|error| time_error(error.message()))?))
}

fn format_argument(options: &Kwargs) -> Result<&str, Error> {
    let format: &str = options.get("format")?;
    if format.len() > MAX_FORMAT_BYTES || !format.contains('%') {
        let complaint =
            format!("is not a format such as `%Y-%m-%d %H:%M`, of up to {MAX_FORMAT_BYTES} bytes");
        return Err(bad_value(&format.into(), &complaint));
    }
    Ok(format)
}

pub(in crate::expr) fn strptime(value: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["format", "timezone", "fold", "default"], arguments)?;
    let zone = ZoneOptions::of(&options)?;
    let format = format_argument(&options)?;
    // Python's `%z` also reads an offset with a colon.
    let time = zone
        .parse(value, format)
        .or_else(|error| zone.parse(value, &format.replace("%z", "%:z")).or(Err(error)));
    or_default(time.and_then(|time| write(&time)), &options)
}

pub(in crate::expr) fn strftime(value: &Value, arguments: Arguments) -> Result<String, Error> {
    let options = bind(&["format", "timezone"], arguments)?;
    let time = ZoneOptions::of(&options)?.read(value)?;
    // Python's `%f` always has six digits.
    let parts: Vec<_> =
        format_argument(&options)?.split("%%").map(|part| part.replace("%f", "%6f")).collect();
    let config = Config::new().custom(PosixCustom::new());
    BrokenDownTime::from(&time).to_string_with_config(&config, parts.join("%%")).map_err(time_error)
}

/// Returns a method that computes `part` of a time.
pub(in crate::expr) fn part<T>(part: fn(&ZonedDateTime) -> T) -> impl Fn(&Value) -> Result<T, Error> {
    move |value| Ok(part(&read(value)?))
}

/// `time.replace(hour=0)`.
pub(in crate::expr) fn replace(value: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["year", "month", "day", "hour", "minute", "second", "microsecond"], arguments)?;
    let time = read(value)?;
    let part = |name, own| options.get::<Option<i8>>(name).map(|given| given.unwrap_or(own));
    let nanos = options.get::<Option<i32>>("microsecond")?.map(|micros| micros.saturating_mul(1000));
    let replaced = time
        .with()
        .year(options.get::<Option<i16>>("year")?.unwrap_or(time.year()))
        .month(part("month", time.month())?)
        .day(part("day", time.day())?)
        .hour(part("hour", time.hour())?)
        .minute(part("minute", time.minute())?)
        .second(part("second", time.second())?)
        .subsec_nanosecond(nanos.unwrap_or(time.subsec_nanosecond()));
    write(&replaced.build().map_err(time_error)?)
}

/// Whether `value` starts like `2026-03-02`. Operators and attributes take no other text for a time.
pub(super) fn is_iso(value: &Value) -> bool {
    value.as_str().is_some_and(starts_with_date)
}

/// `value.name`, for one of [`FIELDS`].
pub(in crate::expr) fn field(value: &Value, name: &str) -> Result<Value, Error> {
    const SECONDS_PER_DAY: i128 = 86_400;
    let seconds = || numbers::rounding(f64::floor)(value);
    Ok(match name {
        "days" if value.is_number() => seconds()?.div_euclid(SECONDS_PER_DAY).into(),
        "seconds" if value.is_number() => seconds()?.rem_euclid(SECONDS_PER_DAY).into(),
        _ if !is_iso(value) => value.get_attr(name)?,
        "year" => read(value)?.year().into(),
        "month" => read(value)?.month().into(),
        "day" => read(value)?.day().into(),
        "hour" => read(value)?.hour().into(),
        "minute" => read(value)?.minute().into(),
        "second" => read(value)?.second().into(),
        "microsecond" => (read(value)?.subsec_nanosecond() / 1000).into(),
        _ => Value::UNDEFINED,
    })
}
