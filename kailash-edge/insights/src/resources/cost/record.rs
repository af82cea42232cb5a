//! Cost records, and the errors of the cost optimizer.

use serde::{Deserialize, Serialize};

use super::Provider;
use crate::resources::ResourceKey;

/// The pricing model of a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pricing {
    /// Billed by use, without a commitment.
    #[default]
    OnDemand,
    /// Cheaper, but preemptible.
    Spot,
    /// A commitment to one machine.
    Reserved,
    /// A commitment to a fixed spend.
    SavingsPlan,
    /// Single-tenant hardware.
    Dedicated,
}

impl Pricing {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::OnDemand => "on demand",
            Self::Spot => "spot",
            Self::Reserved => "reserved",
            Self::SavingsPlan => "savings plan",
            Self::Dedicated => "dedicated",
        }
    }
}

/// A machine in the price table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// The region, as the provider names it.
    pub region: String,
    /// The machine type, as the provider names it.
    pub instance_type: String,
}

impl Machine {
    pub(crate) fn has_valid_names(&self) -> bool {
        self.region.len() <= 128 && self.instance_type.len() <= 128
    }
}

/// The cost of a resource over a number of hours.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CostRecord {
    /// The provider.
    pub provider: Provider,
    /// The pricing model.
    #[serde(default)]
    pub instance_type: Pricing,
    /// The hourly price.
    pub cost_per_hour: f64,
    /// The number of hours, ending at the time of the record.
    pub usage_hours: f64,
    /// A three-letter currency code. Defaults to `USD`.
    #[serde(default = "super::prices::default_currency")]
    pub currency: String,
    /// The machine in the price table. Without it, the optimizer makes no recommendations.
    #[serde(default)]
    pub machine: Option<Machine>,
    /// The peak number of cores in use, or 0 if unknown. Without peaks, the optimizer recommends no other machine size.
    #[serde(default)]
    pub cpu_used: f64,
    /// The peak memory in use, in GiB, or 0 if unknown.
    #[serde(default)]
    pub memory_used: f64,
}

/// The reason why the cost optimizer rejected a request. Its state stays unchanged.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum CostError {
    /// An amount is negative, not finite or too large.
    #[error("`{field}` must be between 0 and 1e12, but is {value}")]
    Amount {
        /// The name of the field.
        field: &'static str,
        /// The rejected value.
        value: f64,
    },
    /// The region or instance type is too long.
    #[error("the region and instance type of a machine must have at most 128 bytes")]
    Name,
    /// The currency differs from that of the recorded costs.
    #[error("costs are recorded in {expected}")]
    Currency {
        /// The currency of the recorded costs.
        expected: String,
    },
    /// The record is older than the retained days.
    #[error("the record is older than the cost history")]
    Late,
    /// The optimizer already tracks the maximum number of resources.
    #[error("the limit of {limit} tracked resources is reached")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// The optimization is not among the latest results.
    #[error("optimization {optimization_id} is not among the latest results")]
    Unknown {
        /// The id of the optimization.
        optimization_id: u64,
    },
    /// A setting is out of range.
    #[error("`{setting}` is out of range")]
    Settings {
        /// The name of the setting.
        setting: &'static str,
    },
    /// The saved costs are damaged or exceed the limits.
    #[error("the saved cost history of {key} is damaged")]
    Damaged {
        /// The resource.
        key: ResourceKey,
    },
}

pub(crate) fn check_amount(field: &'static str, value: f64) -> Result<(), CostError> {
    if (0.0..=1e12).contains(&value) { Ok(()) } else { Err(CostError::Amount { field, value }) }
}

impl CostRecord {
    pub(crate) fn validate(&self) -> Result<(), CostError> {
        check_amount("cost_per_hour", self.cost_per_hour)?;
        check_amount("usage_hours", self.usage_hours)?;
        check_amount("cpu_used", self.cpu_used)?;
        check_amount("memory_used", self.memory_used)?;
        if self.machine.as_ref().is_none_or(Machine::has_valid_names) { Ok(()) } else { Err(CostError::Name) }
    }
}
