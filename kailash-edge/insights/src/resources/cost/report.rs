//! The result types of the cost optimizer. Amounts are in its currency, and a month has 730 hours.

use serde::{Deserialize, Serialize};

use super::{Machine, Pricing, Provider};
use crate::resources::ResourceKey;

/// A machine together with its pricing model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Setup {
    /// The machine, if known.
    pub machine: Option<Machine>,
    /// The provider.
    pub provider: Provider,
    /// The pricing model.
    pub instance_type: Pricing,
    /// The hourly price.
    pub cost_per_hour: f64,
}

/// A cheaper setup that meets the needs of a resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Optimization {
    /// The id to use for calculating the return on investment.
    pub optimization_id: u64,
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// The current setup.
    pub current_setup: Setup,
    /// The recommended setup.
    pub recommended_setup: Setup,
    /// The monthly savings.
    pub estimated_savings: f64,
    /// The savings as a percentage of the current cost.
    pub savings_percentage: f64,
    /// The probability of an interruption within a month, from 0 to 1.
    pub risk: f64,
    /// The calculations that support the recommendation.
    pub reasoning: Vec<String>,
}

/// The potential savings of running a resource on spot machines.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpotRecommendation {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// The monthly cost on demand.
    pub current_on_demand_cost: f64,
    /// The monthly cost on spot machines.
    pub spot_cost: f64,
    /// The difference between the two costs.
    pub potential_savings: f64,
    /// The savings as a percentage of the on-demand cost.
    pub savings_percentage: f64,
    /// The probability of an interruption within a month, from 0 to 1, if the price table lists it.
    pub interruption_risk: Option<f64>,
    /// The recommended action, including how to handle interruptions.
    pub recommended_strategy: String,
}

/// A reservation that saves money at the current usage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReservationRecommendation {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// The provider.
    pub provider: Provider,
    /// The term of the commitment, in months.
    pub commitment_length: u32,
    /// The monthly cost of the reservation, regardless of usage.
    pub monthly_cost: f64,
    /// The monthly on-demand cost of the hours in use.
    pub on_demand_equivalent: f64,
    /// The savings over the whole term.
    pub total_savings: f64,
    /// The break-even utilization, as a fraction of all hours.
    pub utilization_requirement: f64,
    /// The current utilization, as a fraction of all hours.
    pub utilization: f64,
}

/// The return on investment of an optimization.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoiAnalysis {
    /// The id of the optimization.
    pub optimization_id: u64,
    /// The savings per month.
    pub monthly_savings: f64,
    /// The savings per year.
    pub annual_savings: f64,
    /// The one-time cost.
    pub implementation_cost: f64,
    /// The payback period, in months.
    pub payback_months: f64,
    /// The return in the first year, in percent. `None` if the implementation costs nothing.
    pub roi_percentage: Option<f64>,
    /// The same return, with the savings discounted by the risk of an interruption.
    pub risk_adjusted_roi: Option<f64>,
    /// A short verdict.
    pub recommendation: String,
}

/// The cost forecast for the coming months.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CostForecast {
    /// The current monthly cost.
    pub current_monthly_spend: f64,
    /// The cost of each month without changes.
    pub baseline_forecast: Vec<f64>,
    /// The cost of each month with the latest optimizations, if requested.
    pub optimized_forecast: Option<Vec<f64>>,
    /// The total cost without optimizations.
    pub total_baseline_cost: f64,
    /// The total savings of the optimizations over all months.
    pub total_projected_savings: f64,
}
