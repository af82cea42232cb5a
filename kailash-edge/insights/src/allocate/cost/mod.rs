//! Costs: what resources cost, what would do for less, and what the next months will bring.
//!
//! All advice follows from the accounts and a price table that the user supplies; it names the table's date and source.

mod ledger;
mod optimizer;
mod outlook;
mod prices;
mod record;
mod report;
mod settings;
mod terms;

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
