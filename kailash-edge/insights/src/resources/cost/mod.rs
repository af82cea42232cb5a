//! Cost tracking, savings recommendations and cost forecasts.
//!
//! All recommendations are derived from the recorded costs and a price table that the user supplies. They cite the date
//! and source of the table.

mod ledger;
mod optimizer;
mod prices;
mod pricing_models;
mod projections;
mod record;
mod report;
mod settings;

#[cfg(test)]
mod tests;

pub use optimizer::{CostOptimizer, SavedCosts};
pub use prices::{Price, PriceError, PriceTable, Provider};
use record::check_amount;
pub use record::{CostError, CostRecord, Machine, Pricing};
pub use report::{
    CostForecast, Optimization, ReservationRecommendation, RoiAnalysis, Setup, SpotRecommendation,
};
pub use settings::{CostStrategy, OptimizerSettings, RiskTolerance};
