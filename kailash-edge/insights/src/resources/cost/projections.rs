//! The return on investment of an optimization, and the cost forecast for the coming months.

use std::collections::BTreeMap;

use super::ledger::CostLedger;
use super::optimizer::HOURS_PER_MONTH;
use super::{CostError, CostForecast, CostOptimizer, RoiAnalysis, check_amount};
use crate::resources::statistics::median;

impl CostOptimizer {
    /// Calculates whether the latest optimization of a resource is worth `implementation_cost`.
    ///
    /// # Errors
    /// [`CostError::Unknown`] and [`CostError::Amount`].
    pub fn calculate_roi(
        &self,
        optimization_id: u64,
        implementation_cost: f64,
    ) -> Result<RoiAnalysis, CostError> {
        check_amount("implementation_cost", implementation_cost)?;
        let matching =
            self.optimizations.values().find(|optimization| optimization.optimization_id == optimization_id);
        let optimization = matching.ok_or(CostError::Unknown { optimization_id })?;
        let annual_savings = optimization.estimated_savings * 12.0;
        let payback_months = implementation_cost / optimization.estimated_savings;
        let roi =
            |savings: f64| (implementation_cost > 0.0).then(|| (savings / implementation_cost - 1.0) * 100.0);
        let recommendation = match payback_months {
            months if months <= 6.0 => "implement it: it pays back within six months",
            months if months <= 12.0 => "worthwhile: it pays back within a year",
            _ => "it does not pay back within a year: implement it only for long-term use",
        };
        Ok(RoiAnalysis {
            optimization_id,
            monthly_savings: optimization.estimated_savings,
            annual_savings,
            implementation_cost,
            payback_months,
            roi_percentage: roi(annual_savings),
            risk_adjusted_roi: roi(annual_savings * (1.0 - optimization.risk)),
            recommendation: recommendation.to_owned(),
        })
    }

    /// Forecasts the cost of the next `months`, at most 60. The forecast starts from the median daily cost and adds the
    /// trend between the two halves of the history. The trend is halved each month, because trends do not last.
    #[must_use]
    pub fn cost_forecast(&self, months: u32, include_optimizations: bool) -> CostForecast {
        let mut days: BTreeMap<i64, f64> = BTreeMap::new();
        for day in self.ledgers.values().flat_map(CostLedger::days) {
            *days.entry(day.day).or_default() += day.cost;
        }
        // The newest day is still incomplete.
        if days.len() > 1 {
            days.pop_last();
        }
        let costs: Vec<f64> = days.into_values().collect();
        let month = HOURS_PER_MONTH / 24.0;
        let current = median(costs.iter().copied()) * month;
        let (early, late) = costs.split_at(costs.len() / 2);
        let trend = if early.len() < 7 {
            0.0
        } else {
            let growth = median(late.iter().copied()) - median(early.iter().copied());
            growth / (costs.len() as f64 / 2.0) * month * month
        };
        // 1 + 1/2 + 1/4 + ... of the monthly trend.
        let month_cost = |ahead: u32| (current + trend * (2.0 - 0.5_f64.powi(ahead as i32))).max(0.0);
        let baseline_forecast: Vec<f64> = (0..months.min(60)).map(month_cost).collect();
        let savings: f64 =
            self.optimizations.values().map(|optimization| optimization.estimated_savings).sum();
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
