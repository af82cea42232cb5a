//! The `[schedules]` config section: workflows that run on a cron schedule.

use croner::Cron;
use kailash_core::{Map, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Config;

/// A workflow that runs on a cron schedule. [`Config::policies_of_schedule`] has its keys `overlap` and `missed`.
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
        kailash_nodes_kit::cron::parse_times(&self.cron, &self.timezone)
    }
}

/// What a schedule does with a time at which its previous run has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OverlapPolicy {
    /// The time gets no run.
    Skip,
    /// The latest of these times gets a run when the previous one has ended.
    Wait,
    /// The time gets a run at once.
    Allow,
}

/// What a schedule does with the times at which no host was up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MissedPolicy {
    /// They get no run.
    Skip,
    /// The latest of them gets a run.
    Latest,
}

/// The policies of a schedule of the config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchedulePolicies {
    /// `skip` by default.
    pub overlap: OverlapPolicy,
    /// `skip` by default.
    pub missed: MissedPolicy,
}

impl Default for SchedulePolicies {
    fn default() -> Self {
        Self { overlap: OverlapPolicy::Skip, missed: MissedPolicy::Skip }
    }
}

impl Config {
    /// Returns the policies of the schedule `name`.
    #[must_use]
    pub fn policies_of_schedule(&self, name: &str) -> SchedulePolicies {
        let mut policies = self.schedule_policies.get(name).copied().unwrap_or_default();
        if self.overlapping_schedules.contains(name) {
            policies.overlap = OverlapPolicy::Allow;
        }
        policies
    }
}
