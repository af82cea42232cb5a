//! Reads the time of an item.

use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use kailash_core::{
    Error, Result, Value,
    comparison::{as_number, display_value},
    time_text::ParsedTime,
};

use crate::seconds::Micros;

/// Reads the time of an item. Text without an offset is in `zone`.
pub fn read_time(value: &Value, zone: &TimeZone) -> Result<Micros> {
    let from_text = |text: &str| match text
        .parse()
        .map(ParsedTime::Instant)
        .ok()
        .or_else(|| ParsedTime::detect(text.trim()))?
    {
        ParsedTime::Instant(time) => Some(time),
        ParsedTime::Local(time) => zone.to_timestamp(time).ok(),
    };
    let time = value.as_str().and_then(from_text).or_else(|| from_number(&as_number(value)?));
    time.map(Timestamp::as_microsecond).ok_or_else(|| {
        Error::invalid("state.time", format!("{} is not a time", display_value(value)))
            .with_hint("use RFC 3339 or a number since 1970, or convert it in `time` with `strptime`")
    })
}

/// Tells the unit by the size: 10^11 seconds are in the year 5138, and as many milliseconds in 1973.
fn from_number(number: &Value) -> Option<Timestamp> {
    let magnitude = number.as_f64()?.abs();
    let nanos_per_unit = [(1e11, 1_000_000_000), (1e14, 1_000_000), (1e17, 1000)];
    let unit: i32 =
        nanos_per_unit.into_iter().find(|(limit, _)| magnitude < *limit).map_or(1, |(_, nanos)| nanos);
    let micros = match (number.as_i64(), unit) {
        (Some(nanos), 1) => nanos.div_euclid(1000),
        (Some(whole), _) => whole * i64::from(unit / 1000),
        // A double has no more than microseconds for the present time.
        (None, _) => {
            let time = SignedDuration::try_from_secs_f64(number.as_f64()? * f64::from(unit) / 1e9).ok()?;
            Micros::try_from((time.as_nanos() + 500).div_euclid(1000)).ok()?
        }
    };
    Timestamp::from_microsecond(micros).ok()
}
