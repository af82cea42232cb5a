//! The strategy, gates and deadlines that a user chooses for a [`FleetRollout`](super::FleetRollout).

use std::{fmt, num::NonZeroUsize, ops::RangeInclusive, str::FromStr, time::Duration};

use kailash_core::{Error, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The longest observation and the longest deadline: one week.
const MAX_SECONDS: f64 = 7.0 * 24.0 * 3600.0;

/// The order in which hosts switch to a new version. With each strategy, all hosts stage the version first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DeploymentStrategy {
    /// One batch of hosts after the other.
    #[default]
    Rolling,
    /// All hosts in one step.
    BlueGreen,
    /// A share of the hosts, and the others after that share has passed the gates.
    Canary,
}

impl DeploymentStrategy {
    /// All strategies.
    pub const ALL: [Self; 3] = [Self::Rolling, Self::BlueGreen, Self::Canary];

    /// Returns the name that JSON uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Rolling => "rolling",
            Self::BlueGreen => "blue_green",
            Self::Canary => "canary",
        }
    }
}

impl fmt::Display for DeploymentStrategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for DeploymentStrategy {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        Self::ALL.into_iter().find(|strategy| strategy.as_str() == name.replace('-', "_")).ok_or_else(|| {
            Error::invalid("rollout.options", format!("{name:?} is not a rollout strategy"))
                .with_hint("use `rolling`, `blue_green` or `canary`")
        })
    }
}

/// How a rollout proceeds. Every field is optional.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RolloutOptions {
    /// The strategy. The default is `rolling`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strategy: Option<DeploymentStrategy>,
    /// The share of the hosts that a canary starts with, from 1 to 100. It is at least one host. The default is 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary_percent: Option<u32>,
    /// The number of hosts that switch in one step. The default is 1 for `rolling`, and all others after a canary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch: Option<usize>,
    /// By how much the error rate may exceed that of the previous version, from 0 to 1. The default is 0.05.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_error_increase: Option<f64>,
    /// The greatest ratio of the p95 latency to that of the previous version. An increase of up to 20 ms always
    /// passes. The default is 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_latency_ratio: Option<f64>,
    /// The calls that the new version must have answered to pass. The rollout fails if they do not arrive within the
    /// deadline. With the default of 0, a version with fewer than 20 calls completes as unproven.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_calls: Option<u64>,
    /// For how many seconds a step is observed. The default is 30 for a canary. Other strategies wait up to 10 s for
    /// 20 calls if the previous version had as many, and all 10 s for a flow. Without this option, a high latency also
    /// has 10 s to settle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observe_s: Option<f64>,
    /// For how many seconds the rollout waits for a host, for `min_calls`, or for running calls. The default is 120.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline_s: Option<f64>,
    /// Whether a failure returns all hosts to the previous version. Otherwise the rollout stops in the state `failed`
    /// until it is resumed, undone or replaced. The default is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_on_error: Option<bool>,
}

impl RolloutOptions {
    /// Checks the ranges.
    ///
    /// # Errors
    /// Code `rollout.options`.
    pub fn validate(&self) -> Result<()> {
        check_range("canary_percent", self.canary_percent, 1..=100)?;
        check_range("batch", self.batch, 1..=100_000)?;
        check_range("max_error_increase", self.max_error_increase, 0.0..=1.0)?;
        check_range("max_latency_ratio", self.max_latency_ratio, 1.0..=1e6)?;
        check_range("observe_s", self.observe_s, 0.0..=MAX_SECONDS)?;
        check_range("deadline_s", self.deadline_s, 0.001..=MAX_SECONDS)
    }

    /// Returns the strategy or its default.
    #[must_use]
    pub fn strategy(&self) -> DeploymentStrategy {
        self.strategy.unwrap_or_default()
    }

    /// Returns the share of the canary or its default.
    #[must_use]
    pub fn canary_percent(&self) -> u32 {
        self.canary_percent.unwrap_or(10)
    }

    /// Returns whether a failure returns all hosts to the previous version.
    #[must_use]
    pub fn rollback_on_error(&self) -> bool {
        self.rollback_on_error.unwrap_or(true)
    }

    /// Returns the time of an observation or its default.
    #[must_use]
    pub fn observation(&self) -> Duration {
        let is_canary = self.strategy() == DeploymentStrategy::Canary;
        seconds(self.observe_s.unwrap_or(if is_canary { 30.0 } else { 0.0 }))
    }

    /// Returns the deadline or its default.
    #[must_use]
    pub fn deadline(&self) -> Duration {
        seconds(self.deadline_s.unwrap_or(120.0))
    }

    /// Returns how many of `hosts` switch in the first step, or in a later one.
    #[doc(hidden)]
    pub fn batch_size(&self, hosts: usize, is_first: bool) -> NonZeroUsize {
        let size = match self.strategy() {
            DeploymentStrategy::Rolling => self.batch.unwrap_or(1),
            DeploymentStrategy::BlueGreen => hosts,
            DeploymentStrategy::Canary if is_first => hosts * self.canary_percent().min(100) as usize / 100,
            DeploymentStrategy::Canary => self.batch.unwrap_or(hosts),
        };
        NonZeroUsize::new(size).unwrap_or(NonZeroUsize::MIN)
    }
}

fn seconds(value: f64) -> Duration {
    Duration::try_from_secs_f64(value.min(MAX_SECONDS)).unwrap_or_default()
}

fn check_range<T: PartialOrd + fmt::Display>(
    name: &str,
    value: Option<T>,
    range: RangeInclusive<T>,
) -> Result<()> {
    let Some(value) = value.filter(|value| !range.contains(value)) else { return Ok(()) };
    Err(Error::invalid("rollout.options", format!("the rollout option `{name}` is {value}"))
        .with_hint(format!("use a value from {} to {}", range.start(), range.end())))
}
