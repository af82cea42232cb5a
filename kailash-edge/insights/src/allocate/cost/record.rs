//! What is booked, and why a booking is refused.

use serde::{Deserialize, Serialize};

use super::Provider;
use crate::allocate::ResourceKey;

/// On which terms a machine is paid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pricing {
    /// By use, without commitment.
    #[default]
    OnDemand,
    /// Cheaper, and can be taken away.
    Spot,
    /// A commitment to one machine.
    Reserved,
    /// A commitment to an amount of money.
    SavingsPlan,
    /// Hardware that nobody else uses.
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
    /// Where, as the provider calls it.
    pub region: String,
    /// Its type, as the provider calls it.
    pub instance_type: String,
}

impl Machine {
    pub(crate) fn is_short(&self) -> bool {
        self.region.len() <= 128 && self.instance_type.len() <= 128
    }
}

/// What a resource cost over some hours.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CostRecord {
    /// Who was paid.
    pub provider: Provider,
    /// On which terms.
    #[serde(default)]
    pub instance_type: Pricing,
    /// The price of an hour.
    pub cost_per_hour: f64,
    /// How many hours, up to the time of the record.
    pub usage_hours: f64,
    /// Three letters; `USD` if they are left out.
    #[serde(default = "super::prices::default_currency")]
    pub currency: String,
    /// The machine, if the price table has it; without it there is no advice.
    #[serde(default)]
    pub machine: Option<Machine>,
    /// The most cores in use, 0 if unknown; without peaks no other size is advised.
    #[serde(default)]
    pub cpu_used: f64,
    /// The most memory in use, in GiB, 0 if unknown.
    #[serde(default)]
    pub memory_used: f64,
}

/// Why something was refused. Nothing changes then.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum CostError {
    /// A figure that is no amount.
    #[error("`{field}` must be between 0 and 1e12, and is {value}")]
    Amount {
        /// Which figure.
        field: &'static str,
        /// What it was.
        value: f64,
    },
    /// A name that is too long to be kept.
    #[error("region and instance type of a machine have at most 128 bytes")]
    Name,
    /// Another currency than the accounts'.
    #[error("the accounts are kept in {expected}")]
    Currency {
        /// The accounts' currency.
        expected: String,
    },
    /// Older than the days that are kept.
    #[error("the record is older than the days that are kept")]
    Late,
    /// As many resources have accounts as the settings allow.
    #[error("{limit} resources have accounts already")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// Not among the optimizations last found.
    #[error("optimization {optimization_id} is not among the last ones")]
    Unknown {
        /// Its number.
        optimization_id: u64,
    },
    /// A setting that does not fit.
    #[error("`{setting}` is out of range")]
    Settings {
        /// Its name.
        setting: &'static str,
    },
    /// Saved accounts that are damaged or beyond the limits.
    #[error("the saved account of {key} is damaged")]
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
        if self.machine.as_ref().is_none_or(Machine::is_short) { Ok(()) } else { Err(CostError::Name) }
    }
}
