//! A schedule as a caller defines it, and its record in the desired state.

use std::{num::NonZeroU64, time::Duration};

use kailash_core::{
    Error, Map, Result, RunId, Text, Value,
    exec::{RetryPolicy, Timestamp},
    from_value, to_ordered_value,
};
use kailash_edge::desired::{DesiredRecord, RecordKey};
use kailash_host_base::{
    caller_params::InputRights,
    config::{MissedPolicy, OverlapPolicy},
    keys::Restrictions,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::machine::{ScheduleProgress, ScheduleRule, invalid};

/// The kind of the records.
pub(super) const KIND: &str = "schedule";
/// The shortest interval in seconds. Each run writes its record three times.
const MIN_INTERVAL_S: f64 = 0.1;
const MAX_INPUT_BYTES: usize = 64 << 10;

/// What a schedule runs, and when. It has one of `workflow` and `function`, and one of `at`, `every_s` and `cron`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(title = "ScheduleDefinition")]
pub struct ScheduleDefinition {
    /// The registered workflow, whose newest version runs.
    pub workflow: Option<Text>,
    /// The deployed function.
    pub function: Option<Text>,
    /// The inputs of the workflow, or the input of the function; at most 64 KiB. Shown only to the key that set it, and
    /// with the scope `manage`.
    pub input: Value,
    /// The time of the only run.
    pub at: Option<Timestamp>,
    /// The seconds between the starts of runs. The first run starts at once.
    #[schemars(range(min = MIN_INTERVAL_S))]
    pub every_s: Option<f64>,
    /// A cron pattern; with six fields, the first is the second.
    pub cron: Option<String>,
    /// The IANA time zone of `cron`; UTC by default.
    pub timezone: Option<String>,
    /// The number of successful runs after which the schedule ends.
    pub max_runs: Option<NonZeroU64>,
    /// How a failed run is retried. Without it: five attempts, with delays that double from 1 s.
    #[schemars(extend("properties" = { "max_attempts": { "minimum": 1, "maximum": 1000 } }))]
    pub retry: Option<RetryPolicy>,
    /// What happens at a time at which the previous run has not ended; `wait` by default. With `allow`, a run counts
    /// as a success when it has started, and is not retried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overlap: Option<OverlapPolicy>,
    /// What happens to the times of `cron` at which no host was up; `latest` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed: Option<MissedPolicy>,
}

/// What a schedule runs.
#[derive(Clone, Copy)]
pub(super) enum ScheduleTarget<'a> {
    Workflow(&'a str),
    Function(&'a str),
}

impl ScheduleDefinition {
    pub(super) fn target(&self) -> Result<ScheduleTarget<'_>> {
        match (&self.workflow, &self.function) {
            (Some(workflow), None) => Ok(ScheduleTarget::Workflow(workflow)),
            (None, Some(function)) => Ok(ScheduleTarget::Function(function)),
            _ => Err(invalid("a schedule needs exactly one of `workflow` and `function`")),
        }
    }

    pub(super) fn rule(&self) -> Result<ScheduleRule> {
        if self.timezone.is_some() && self.cron.is_none() {
            return Err(invalid("`timezone` applies only to `cron`").at("timezone"));
        }
        if self.missed.is_some() && self.cron.is_none() {
            return Err(invalid("`missed` applies only to `cron`").at("missed"));
        }
        if self.may_overlap() && self.retry.is_some() {
            return Err(invalid("a schedule whose runs may overlap does not retry them").at("retry"));
        }
        let rule = match (self.at, self.every_s, &self.cron) {
            (Some(at), None, None) => ScheduleRule::once(at),
            (None, Some(seconds), None) if seconds >= MIN_INTERVAL_S => {
                ScheduleRule::interval(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))?
            }
            (None, Some(seconds), None) => {
                return Err(
                    invalid(format!("every_s is {seconds}, must be at least {MIN_INTERVAL_S}")).at("every_s")
                );
            }
            (None, None, Some(cron)) => ScheduleRule::cron(cron, self.timezone.as_deref().unwrap_or("UTC"))?,
            _ => return Err(invalid("a schedule needs exactly one of `at`, `every_s` and `cron`")),
        };
        let rule = rule.with_max_runs(self.max_runs.map(NonZeroU64::get));
        match self.retry.clone() {
            Some(retry) => rule.with_retry(retry),
            None => Ok(rule),
        }
    }

    pub(super) fn may_overlap(&self) -> bool {
        self.overlap == Some(OverlapPolicy::Allow)
    }

    /// Returns the inputs of its workflow.
    pub(super) fn inputs(&self) -> Result<Map> {
        match &self.input {
            Value::Null => Ok(Map::new()),
            Value::Map(inputs) => Ok(Map::clone(inputs)),
            other => {
                Err(invalid(format!("the input of a workflow must be a map, not {}", other.kind()))
                    .at("input"))
            }
        }
    }

    pub(super) fn check_input_size(&self) -> Result<()> {
        let bytes = self.input.to_json()?.len();
        if bytes <= MAX_INPUT_BYTES {
            return Ok(());
        }
        let error = invalid(format!("the input has {bytes} bytes, and the limit is {MAX_INPUT_BYTES}"));
        Err(error.at("input").with_fixed_limit("store large data as an artifact, and pass its hash"))
    }
}

/// The API key that created a schedule. Other hosts may lack the key, so they apply this copy of its limits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ScheduleOwner {
    pub(super) key: String,
    /// The host that stores the key.
    pub(super) host: Text,
    pub(super) restrictions: Restrictions,
    pub(super) rights: InputRights,
}

/// The claim of a host on a run that has not ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RunClaim {
    pub(super) host: Text,
    pub(super) at: Timestamp,
    /// `None` until the run has started.
    pub(super) run: Option<RunId>,
    /// Whether the definition was replaced since. The run then only delays the new one.
    pub(super) is_replaced: bool,
}

/// A stored schedule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScheduleRecord {
    /// What the schedule runs, and when.
    pub definition: ScheduleDefinition,
    /// How far it has come.
    pub progress: ScheduleProgress,
    /// The last run of the latest occurrence, unless no attempt could start one.
    pub last_run_id: Option<RunId>,
    pub(super) owner: Option<ScheduleOwner>,
    pub(super) claim: Option<RunClaim>,
}

impl ScheduleRecord {
    pub(super) fn decode(record: &DesiredRecord) -> Result<Self> {
        from_value(&record.parameters).map_err(|error: Error| {
            invalid(format!("cannot read `{}`: {}", record.key, error.message()))
                .with_hint("use the release that wrote it, or delete it with the scope `manage`")
        })
    }

    pub(super) fn encode(&self, name: &str) -> Result<DesiredRecord> {
        Ok(DesiredRecord::new(RecordKey::new(KIND, name), to_ordered_value(self)?))
    }

    /// Returns the failed run that the next attempt continues.
    pub(super) fn run_to_continue(&self) -> Option<RunId> {
        self.last_run_id.filter(|_| self.progress.is_retrying())
    }

    /// Returns the id of the key that created the schedule.
    pub fn key(&self) -> Option<&str> {
        self.owner.as_ref().map(|owner| owner.key.as_str())
    }

    /// Returns the host that has an open run of the schedule.
    pub fn running_on(&self) -> Option<&str> {
        self.claim.as_ref().map(|claim| claim.host.as_str())
    }
}
