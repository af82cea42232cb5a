//! Durations in configs.

use std::{borrow::Cow, time::Duration};

use kailash_core::{
    Error, Result, Value,
    comparison::display_value,
    node::{Role, Setup},
    validate::Issue,
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema, transform::Transform};
use serde::{Deserialize, Deserializer};

/// A time since 1970, or a duration, in microseconds.
pub type Micros = i64;

/// One second.
pub const SECOND: Micros = 1_000_000;
/// A hundred years, which can be added to any time of an item.
const MAX_DURATION: Micros = 100 * 366 * 86_400 * SECOND;

/// A duration in a config: a number of seconds, or text such as `5m` or `1h 30m`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seconds(pub Micros);

impl Seconds {
    /// Returns `None` for a value that is no duration.
    pub fn parse(value: &Value) -> Option<Self> {
        let duration = kailash_core::duration::parse(value)?;
        let micros = Micros::try_from((duration.as_nanos() + 500) / 1000).ok()?;
        (0..=MAX_DURATION).contains(&micros).then_some(Self(micros))
    }

    /// Returns the microseconds of the `parameter`, which must not be zero.
    pub fn positive(self, parameter: &'static str) -> Result<Micros> {
        let zero = || {
            Error::invalid("config.seconds", format!("`{parameter}` must be greater than 0")).at(parameter)
        };
        (self.0 > 0).then_some(self.0).ok_or_else(zero)
    }

    /// Converts the duration.
    pub fn duration(self) -> Duration {
        Duration::from_micros(self.0.unsigned_abs())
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
        let mut schema = json_schema!({ "type": ["number", "string"] });
        Role::Data.transform(&mut schema);
        schema
    }
}

/// One year. A duration up to this length can be added to any instant without overflow.
const MAX_SECONDS: f64 = 365.0 * 86_400.0;

/// Records an issue unless `seconds` is a number greater than zero.
pub fn check_seconds(setup: &mut Setup<'_>, name: &str, seconds: f64) {
    if self::seconds(seconds).is_err() {
        let issue = Issue::error(
            "config.seconds",
            format!("`{name}` must be a number of seconds greater than 0, not {seconds}"),
        );
        setup.issues.push(issue.at(format!("config.{name}")));
    }
}

/// Converts seconds to a duration, capped at one year.
///
/// # Errors
/// Kind `Invalid`, code `config.seconds`.
pub fn seconds(seconds: f64) -> Result<Duration> {
    let capped = if seconds > MAX_SECONDS { MAX_SECONDS } else { seconds };
    let duration = Duration::try_from_secs_f64(capped).ok().filter(|duration| !duration.is_zero());
    duration.ok_or_else(|| {
        Error::invalid(
            "config.seconds",
            format!("expected a number of seconds greater than 0, not {seconds}"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_positive_and_capped_at_one_year() {
        assert_eq!(seconds(0.5).unwrap(), Duration::from_millis(500));
        for long in [1e19, f64::MAX, f64::INFINITY] {
            assert_eq!(seconds(long).unwrap(), Duration::from_secs(365 * 86_400));
        }
        for invalid in [0.0, -1.0, 1e-10, f64::NAN, f64::NEG_INFINITY] {
            assert_eq!(seconds(invalid).unwrap_err().code(), "config.seconds", "{invalid}");
        }
    }
}
