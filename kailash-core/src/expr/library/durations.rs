//! Durations, which are numbers of seconds, and arithmetic on times.

use jiff::{
    RoundMode, SignedDuration, Span, SpanRelativeTo, ToSpan, Unit, ZonedDateTime, ZonedDateTimeRound,
    civil::Time,
};
use minijinja::{Error, Value};

use super::{
    Arguments, bad_value, bind, numbers,
    time::{self, ZoneOptions, time_error},
};

/// The parameters of Python's `timedelta`, in its order, with their seconds.
const UNITS: [(&str, f64); 7] = [
    ("days", 86_400.0),
    ("seconds", 1.0),
    ("microseconds", 1e-6),
    ("milliseconds", 1e-3),
    ("minutes", 60.0),
    ("hours", 3600.0),
    ("weeks", 604_800.0),
];

/// Reads seconds. A double has no more than microseconds for the present time, so finer digits are noise.
pub(super) fn read(seconds: &Value) -> Result<SignedDuration, Error> {
    let exact = SignedDuration::try_from_secs_f64(numbers::real(seconds)?);
    exact.and_then(|exact| exact.round(Unit::Microsecond)).map_err(time_error)
}

pub(super) fn write(duration: SignedDuration) -> Value {
    if duration.subsec_nanos() == 0 { duration.as_secs().into() } else { duration.as_secs_f64().into() }
}

/// Reads `1h 30m`, `PT90M`, `01:30:00` or a unit alone, such as `hour`.
fn span(text: &str) -> Result<Span, Error> {
    let span = text.trim().parse().or_else(|_| format!("1 {text}").parse());
    span.map_err(|_| bad_value(&text.into(), "is not a duration such as `15m`, `2 days` or `01:30:00`"))
}

pub(in crate::expr) fn timedelta(arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&UNITS.map(|(name, _)| name), arguments)?;
    let mut total = 0.0;
    for (name, seconds) in UNITS.into_iter().filter(|(name, _)| options.has(name)) {
        total += seconds * numbers::real(options.get(name)?)?;
    }
    read(&total.into()).map(write)
}

pub(in crate::expr) fn duration(value: &Value) -> Result<Value, Error> {
    let Some(text) = value.as_str().filter(|_| !numbers::is_number(value)) else {
        return read(value).map(write);
    };
    let duration = span(text)?.to_duration(SpanRelativeTo::days_are_24_hours());
    duration
        .map(write)
        .map_err(|_| bad_value(value, "has no fixed length: use `add_time` for months and years"))
}

pub(in crate::expr) fn format_duration(seconds: &Value) -> Result<String, Error> {
    Ok(format!("{:#}", read(seconds)?))
}

/// Adds by the calendar, so that a day is not always 24 hours.
pub(in crate::expr) fn add_time(value: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["duration", "timezone"], arguments)?;
    let start = ZoneOptions::of(&options)?.read(value)?;
    time::write(&start.checked_add(span(options.get("duration")?)?).map_err(time_error)?)
}

/// Returns a filter that rounds a time in `mode`.
pub(in crate::expr) fn rounding(mode: RoundMode) -> impl Fn(&Value, Arguments) -> Result<Value, Error> {
    move |value, arguments| {
        let options = bind(&["unit", "timezone"], arguments)?;
        let unit: &str = options.get("unit")?;
        let rounded = round(&ZoneOptions::of(&options)?.read(value)?, span(unit)?, mode).ok_or_else(|| {
            bad_value(&unit.into(), "does not divide a minute, an hour or a day; `floor_time` also takes `week`, `month` and `year`")
        })?;
        time::write(&rounded)
    }
}

fn round(time: &ZonedDateTime, step: Span, mode: RoundMode) -> Option<ZonedDateTime> {
    let is_floor_to = |unit: Span| mode == RoundMode::Floor && step.fieldwise() == unit;
    let first_day = if is_floor_to(1.year()) {
        time.first_of_year()
    } else if is_floor_to(1.month()) {
        time.first_of_month()
    } else if is_floor_to(1.week()) {
        time.checked_sub(time.weekday().to_monday_zero_offset().days())
    } else {
        let millis =
            i64::try_from(step.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.as_millis()).ok()?;
        let units = [
            (Unit::Day, 86_400_000),
            (Unit::Hour, 3_600_000),
            (Unit::Minute, 60_000),
            (Unit::Second, 1000),
            (Unit::Millisecond, 1),
        ];
        let (unit, length) = units.into_iter().find(|(_, length)| millis % length == 0)?;
        return time
            .round(ZonedDateTimeRound::new().smallest(unit).increment(millis / length).mode(mode))
            .ok();
    };
    first_day.and_then(|day| day.start_of_day()).ok()
}

/// `a + b`, if one of them is a time.
pub(in crate::expr) fn sum(a: &Value, b: &Value) -> Option<Result<Value, Error>> {
    let (start, seconds) = [(a, b), (b, a)].into_iter().find(|(start, _)| time::is_iso(start))?;
    Some(shift(start, seconds, 1))
}

/// `a - b`, if `a` is a time.
pub(in crate::expr) fn difference(a: &Value, b: &Value) -> Option<Result<Value, Error>> {
    time::is_iso(a).then(|| match time::is_iso(b) {
        true => Ok(write(time::read(a)?.duration_since(&time::read(b)?))),
        false => shift(a, b, -1),
    })
}

fn shift(start: &Value, seconds: &Value, sign: i32) -> Result<Value, Error> {
    let end = time::read(start)?.checked_add(read(seconds)?.saturating_mul(sign)).map_err(time_error)?;
    if start.len() != Some("2026-03-02".len()) {
        return time::write(&end);
    }
    // `date + 1` is more likely meant as a day than as a second.
    if end.time() != Time::midnight() {
        return Err(bad_value(
            start,
            "is a date: move it by `timedelta(days=1)`, or convert it with `as_datetime`",
        ));
    }
    Ok(end.date().to_string().into())
}
