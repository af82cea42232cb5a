//! Workflows that are run by the clock.

use croner::Cron;
use kailash_core::{Error, Map, Result};
use serde::{Deserialize, Serialize};

/// A workflow that is run by the clock. Its key `overlap` is in
/// [`Config::overlapping_schedules`](super::Config::overlapping_schedules).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScheduleSection {
    /// The registered workflow; its newest version is run.
    pub workflow: String,
    /// When: minute, hour, day of the month, month, day of the week, as in cron; with seconds before them if there are six.
    pub cron: String,
    /// The time zone that this is meant in, by its name in the IANA database.
    #[serde(default = "utc")]
    pub timezone: String,
    /// Values for inputs: `{name: value}` or `{node: {name: value}}`.
    #[serde(default)]
    pub parameters: Map,
}

pub(super) fn utc() -> String {
    "UTC".to_owned()
}

impl ScheduleSection {
    /// The pattern and the time zone.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `schedule.cron` and `schedule.timezone`.
    pub fn times(&self) -> Result<(Cron, jiff::tz::TimeZone)> {
        let cron = super::cron::parse(&self.cron).map_err(|error| {
            Error::invalid("schedule.cron", format!("`{}`: {error}", self.cron))
                .with_hint("`0 6 * * *` is every day at 6:00")
        })?;
        let zone = jiff::tz::TimeZone::get(&self.timezone)
            .map_err(|error| Error::invalid("schedule.timezone", error.to_string()))?;
        Ok((cron, zone))
    }
}
