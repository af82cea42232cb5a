//! The `[schedules]` config section: workflows that run on a cron schedule.

use croner::Cron;
use kailash_core::{Error, Map, Result};
use serde::{Deserialize, Serialize};

/// A workflow that runs on a cron schedule. Its key `overlap` is in
/// [`Config::overlapping_schedules`](super::Config::overlapping_schedules).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScheduleSection {
    /// Name of the registered workflow. The schedule runs its newest version.
    pub workflow: String,
    /// Cron pattern: minute, hour, day of the month, month and day of the week. With six fields, the first is the
    /// second.
    pub cron: String,
    /// IANA name of the time zone of the cron pattern.
    #[serde(default = "utc")]
    pub timezone: String,
    /// Input values for the runs: `{name: value}` or `{node: {name: value}}`.
    #[serde(default)]
    pub parameters: Map,
}

pub(super) fn utc() -> String {
    "UTC".to_owned()
}

impl ScheduleSection {
    /// Parses the cron pattern and the time zone.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `schedule.cron` and `schedule.timezone`.
    pub fn times(&self) -> Result<(Cron, jiff::tz::TimeZone)> {
        let cron = super::cron::parse(&self.cron).map_err(|error| {
            Error::invalid("schedule.cron", format!("`{}`: {error}", self.cron))
                .with_hint("`0 6 * * *` is every day at 6:00, and `*/5 * * * *` every five minutes")
        })?;
        let zone = jiff::tz::TimeZone::get(&self.timezone).map_err(|error| {
            Error::invalid("schedule.timezone", error.to_string())
                .with_hint("use a name such as `Europe/Vienna`; `Etc/GMT-2` is always two hours ahead of UTC")
        })?;
        Ok((cron, zone))
    }
}
