//! What optimizations bring, and what the next months cost.

use std::collections::BTreeMap;

use super::ledger::Ledger;
use super::optimizer::MONTH;
use super::{CostError, CostForecast, CostOptimizer, RoiAnalysis, check_amount};
use crate::allocate::statistics::median;

impl CostOptimizer {
    /// Whether the newest optimization of a resource is worth `implementation_cost`.
    ///
    /// # Errors
    /// [`CostError::Unknown`] and [`CostError::Amount`].
    pub fn calculate_roi(
        &self,
        optimization_id: u64,
        implementation_cost: f64,
    ) -> Result<RoiAnalysis, CostError> {
        check_amount("implementation_cost", implementation_cost)?;
        let known = self.found.values().find(|found| found.optimization_id == optimization_id);
        let found = known.ok_or(CostError::Unknown { optimization_id })?;
        let annual_savings = found.estimated_savings * 12.0;
        let payback_months = implementation_cost / found.estimated_savings;
        let roi =
            |savings: f64| (implementation_cost > 0.0).then(|| (savings / implementation_cost - 1.0) * 100.0);
        let recommendation = match payback_months {
            months if months <= 6.0 => "do it: it pays within half a year",
            months if months <= 12.0 => "worth it: it pays within the year",
            _ => "not within a year: leave it, unless it lasts",
        };
        Ok(RoiAnalysis {
            optimization_id,
            monthly_savings: found.estimated_savings,
            annual_savings,
            implementation_cost,
            payback_months,
            roi_percentage: roi(annual_savings),
            risk_adjusted_roi: roi(annual_savings * (1.0 - found.risk)),
            recommendation: recommendation.to_owned(),
        })
    }

    /// What the next `months` will cost, at most 60: the median day, going on with the trend between the halves of the
    /// history, which is halved each month because no trend lasts.
    #[must_use]
    pub fn cost_forecast(&self, months: u32, include_optimizations: bool) -> CostForecast {
        let mut days: BTreeMap<i64, f64> = BTreeMap::new();
        for day in self.ledgers.values().flat_map(Ledger::days) {
            *days.entry(day.day).or_default() += day.cost;
        }
        // The newest day is not over yet.
        if days.len() > 1 {
            days.pop_last();
        }
        let costs: Vec<f64> = days.into_values().collect();
        let month = MONTH / 24.0;
        let current = median(costs.iter().copied()) * month;
        let (early, late) = costs.split_at(costs.len() / 2);
        let trend = if early.len() < 7 {
            0.0
        } else {
            let grown = median(late.iter().copied()) - median(early.iter().copied());
            grown / (costs.len() as f64 / 2.0) * month * month
        };
        // 1 + 1/2 + 1/4 + ... of the monthly trend.
        let month_cost = |ahead: u32| (current + trend * (2.0 - 0.5_f64.powi(ahead as i32))).max(0.0);
        let baseline_forecast: Vec<f64> = (0..months.min(60)).map(month_cost).collect();
        let savings: f64 = self.found.values().map(|found| found.estimated_savings).sum();
        let optimized: Vec<f64> = baseline_forecast.iter().map(|cost| (cost - savings).max(0.0)).collect();
        let total_baseline_cost: f64 = baseline_forecast.iter().sum();
        let saved = total_baseline_cost - optimized.iter().sum::<f64>();
        CostForecast {
            current_monthly_spend: current,
            baseline_forecast,
            optimized_forecast: include_optimizations.then_some(optimized),
            total_baseline_cost,
            total_projected_savings: if include_optimizations { saved } else { 0.0 },
        }
    }
}
