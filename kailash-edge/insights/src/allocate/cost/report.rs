//! What the cost optimizer answers. Money is in the optimizer's currency, and by the month of 730 hours.

use serde::{Deserialize, Serialize};

use super::{Machine, Pricing, Provider};
use crate::allocate::ResourceKey;

/// What is paid for: a machine, and on which terms.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Setup {
    /// The machine, if known.
    pub machine: Option<Machine>,
    /// Who runs it.
    pub provider: Provider,
    /// The terms.
    pub instance_type: Pricing,
    /// The price of an hour.
    pub cost_per_hour: f64,
}

/// A cheaper way to have what is needed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Optimization {
    /// Names it when its return is calculated.
    pub optimization_id: u64,
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// What there is.
    pub current_setup: Setup,
    /// What would do.
    pub recommended_setup: Setup,
    /// Money saved in a month.
    pub estimated_savings: f64,
    /// The same in percent of what is paid.
    pub savings_percentage: f64,
    /// The chance of an interruption within a month, from 0 to 1.
    pub risk: f64,
    /// The figures behind it.
    pub reasoning: Vec<String>,
}

/// Whether a resource could run on machines that can be taken away.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpotRecommendation {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// What a month costs on demand.
    pub current_on_demand_cost: f64,
    /// What it costs on spot.
    pub spot_cost: f64,
    /// The difference.
    pub potential_savings: f64,
    /// The same in percent.
    pub savings_percentage: f64,
    /// The chance of an interruption within a month, from 0 to 1; unknown unless the price table has it.
    pub interruption_risk: Option<f64>,
    /// What to do, and what with interruptions.
    pub recommended_strategy: String,
}

/// Whether a commitment pays.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReservationRecommendation {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// Who offers it.
    pub provider: Provider,
    /// The commitment in months.
    pub commitment_length: u32,
    /// What a month costs with it, used or not.
    pub monthly_cost: f64,
    /// What the hours in use cost on demand.
    pub on_demand_equivalent: f64,
    /// What is saved over the whole commitment.
    pub total_savings: f64,
    /// The part of all hours from which it pays, from 0 to 1.
    pub utilization_requirement: f64,
    /// The part of all hours in use now.
    pub utilization: f64,
}

/// Whether an optimization is worth its effort.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoiAnalysis {
    /// Which optimization.
    pub optimization_id: u64,
    /// Money saved in a month.
    pub monthly_savings: f64,
    /// Money saved in a year.
    pub annual_savings: f64,
    /// What it costs once.
    pub implementation_cost: f64,
    /// Months until it has paid for itself.
    pub payback_months: f64,
    /// First year's return in percent; none if it costs nothing.
    pub roi_percentage: Option<f64>,
    /// The same if savings come only while nothing is interrupted.
    pub risk_adjusted_roi: Option<f64>,
    /// In a few words.
    pub recommendation: String,
}

/// What the next months will cost.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CostForecast {
    /// What a month costs now.
    pub current_monthly_spend: f64,
    /// Each month, if nothing is changed.
    pub baseline_forecast: Vec<f64>,
    /// Each month with the optimizations last found, if asked for.
    pub optimized_forecast: Option<Vec<f64>>,
    /// The sum without them.
    pub total_baseline_cost: f64,
    /// What they save over all months.
    pub total_projected_savings: f64,
}
