//! Durations in configs, and times in items.

use std::{borrow::Cow, time::Duration};

use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp, tz::TimeZone};
use kailash_core::{
    Error, Result, Value,
    comparison::{as_number, display_value},
    time_text::{ParsedTime, parse_zone},
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};

/// A time since 1970, or a duration, in microseconds.
pub(crate) type Micros = i64;

const SECOND: Micros = 1_000_000;
/// A hundred years, which can be added to any time of an item.
const MAX_DURATION: Micros = 100 * 366 * 86_400 * SECOND;

/// A duration in a config: a number of seconds, or text such as `5m` or `1h 30m`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Seconds(pub(crate) Micros);

impl Seconds {
    pub(crate) fn parse(value: &Value) -> Option<Self> {
        let duration = match as_number(value) {
            Some(number) => SignedDuration::try_from_secs_f64(number.as_f64()?).ok()?,
            None => value
                .as_str()?
                .trim()
                .parse::<Span>()
                .ok()?
                .to_duration(SpanRelativeTo::days_are_24_hours())
                .ok()?,
        };
        let micros = Micros::try_from((duration.as_nanos() + 500) / 1000).ok()?;
        (0..=MAX_DURATION).contains(&micros).then_some(Self(micros))
    }

    /// Returns the microseconds of the `parameter`, which must not be zero.
    pub(crate) fn positive(self, parameter: &'static str) -> Result<Micros> {
        let zero = || {
            Error::invalid("config.seconds", format!("`{parameter}` must be greater than 0")).at(parameter)
        };
        (self.0 > 0).then_some(self.0).ok_or_else(zero)
    }
}

impl<'de> Deserialize<'de> for Seconds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        Self::parse(&value).ok_or_else(|| {
            serde::de::Error::custom(format!(
                "{} is not a duration such as 30, `5m` or `1h 30m`",
                display_value(&value)
            ))
        })
    }
}

impl JsonSchema for Seconds {
    fn schema_name() -> Cow<'static, str> {
        "Seconds".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["number", "string"] })
    }
}

/// Returns a duration as a number of seconds, which is whole if it can be.
pub(crate) fn seconds_value(micros: Micros) -> Value {
    if micros % SECOND == 0 {
        (micros / SECOND).into()
    } else {
        SignedDuration::from_micros(micros).as_secs_f64().into()
    }
}

pub(super) fn to_duration(micros: Micros) -> Duration {
    Duration::from_micros(micros.try_into().unwrap_or(0))
}

/// Returns the zone of the parameter `timezone`.
pub(super) fn time_zone(name: Option<&str>) -> Result<TimeZone> {
    name.map_or(Ok(TimeZone::UTC), parse_zone).map_err(|error| error.at("timezone"))
}

/// Reads the time of an item. Text without an offset is in `zone`.
pub(super) fn read_time(value: &Value, zone: &TimeZone) -> Result<Micros> {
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

/// Writes a time as RFC 3339, with the offset of `zone`.
pub(super) fn time_value(micros: Micros, zone: &TimeZone) -> Value {
    let time = Timestamp::from_microsecond(micros).unwrap_or(Timestamp::MAX);
    if *zone == TimeZone::UTC {
        time.to_string()
    } else {
        time.display_with_offset(zone.to_offset(time)).to_string()
    }
    .into()
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn a_duration_is_a_number_or_text_with_units() {
        for (written, micros) in
            [(value!(0.1), 100_000), (value!("5m"), 300 * SECOND), (value!("2 days"), 172_800 * SECOND)]
        {
            assert_eq!(Seconds::parse(&written), Some(Seconds(micros)), "{written:?}");
        }
        for wrong in [Value::from(-1), value!("soon"), value!("1 month"), value!(1e30)] {
            assert_eq!(Seconds::parse(&wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn all_spellings_of_a_time_agree() {
        let vienna = parse_zone("Europe/Vienna").unwrap();
        let spellings = value!([
            "2026-03-02T08:00:00Z",
            "2026-03-02 09:00:00",
            "02.03.2026 09:00",
            1_772_438_400,
            1_772_438_400.0,
            1_772_438_400_000_i64,
            "1772438400000000",
            1_772_438_400_000_000_000_i64
        ]);
        for spelling in spellings.as_list().unwrap() {
            assert_eq!(read_time(spelling, &vienna).unwrap(), 1_772_438_400 * SECOND, "{spelling:?}");
        }
        assert_eq!(time_value(1_772_438_400 * SECOND, &vienna), value!("2026-03-02T09:00:00+01:00"));
        assert_eq!(read_time(&value!("01/02/2026"), &vienna).unwrap_err().code(), "state.time");
    }
}
