//! The scaling state of one resource: its forecaster, its budget and its recent decisions.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::budget::{CapacityBudget, whole_units};
use super::mixture::{LEVELS, POINT_FORECASTS};
use super::{Action, Evaluation, Forecast, Forecaster, Horizon, Outcome, ScalerSettings, Strategy};

/// The number of recent decisions that can still be evaluated.
const MAX_DECISIONS: usize = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ResourceState {
    pub(crate) forecaster: Forecaster,
    budget: CapacityBudget,
    pub(crate) capacity: f64,
    pub(crate) newest_at: i64,
    /// The latest plan for the next five minutes: capacity and target utilization.
    planned: Option<(f64, f64)>,
    /// The time of the last capacity change.
    changed_at: Option<i64>,
    #[serde(rename = "past")]
    decisions: VecDeque<DecisionRecord>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct DecisionRecord {
    decision_id: u64,
    horizon: Horizon,
    capacity: f32,
    median: f32,
    points: [f32; POINT_FORECASTS],
}

/// A planned capacity and the forecast it is based on, from which the scaler builds a decision.
pub(crate) struct CapacityPlan {
    pub(crate) action: Action,
    pub(crate) capacity: f64,
    pub(crate) confidence: f64,
    pub(crate) forecast: Forecast,
    pub(crate) deferred: bool,
    horizon: Horizon,
    points: [f64; POINT_FORECASTS],
}

impl ResourceState {
    pub(crate) fn new(at: i64, usage: f64, capacity: f64, regression: bool) -> Self {
        Self {
            forecaster: Forecaster::new(at, usage, regression),
            budget: CapacityBudget::default(),
            capacity,
            newest_at: at,
            planned: None,
            changed_at: None,
            decisions: VecDeque::new(),
        }
    }

    /// Adds a record. Returns false if it is out of order.
    pub(crate) fn record(&mut self, at: i64, usage: f64, capacity: f64, unit: f64) -> bool {
        let used = self.forecaster.newest();
        let Some(closed) = self.forecaster.record(at, usage) else { return false };
        if let Some((planned, target)) = self.planned.filter(|_| closed > 0) {
            self.budget.record_step(planned, used, target, self.forecaster.mean_demand(), unit);
        }
        if capacity != self.capacity {
            // The capacity changed at some point after the previous record.
            self.changed_at = Some(self.newest_at.min(at));
        }
        self.capacity = capacity;
        self.newest_at = at;
        true
    }

    pub(crate) fn plan(
        &mut self,
        at: i64,
        strategy: Strategy,
        horizon: Horizon,
        settings: &ScalerSettings,
    ) -> CapacityPlan {
        let points = self.forecaster.points(horizon);
        let forecast = match strategy {
            Strategy::Scheduled => self.forecaster.scheduled(horizon),
            _ => self.forecaster.mix(horizon, &points),
        };
        let target = strategy.target_utilization(settings);
        let trust_forecast =
            self.forecaster.steps() >= settings.min_data_points || strategy == Strategy::Predictive;
        let mut capacity = if trust_forecast && strategy != Strategy::Reactive {
            let mean_demand = self.forecaster.mean_demand();
            self.budget.capacity(&forecast.quantiles, mean_demand, settings.capacity_unit)
        } else {
            self.reactive_capacity(settings)
        };
        let idle = forecast.median() < settings.scale_down_threshold * self.capacity;
        let enough = coverage(&forecast, self.capacity) >= settings.confidence_threshold;
        if strategy == Strategy::Conservative && enough && !idle {
            capacity = self.capacity;
        }
        let in_cool_down = self.changed_at.is_some_and(|changed| {
            (0..i64::from(settings.cool_down) * 1_000_000).contains(&at.saturating_sub(changed))
        });
        let deferred = in_cool_down && capacity < self.capacity;
        if deferred {
            capacity = self.capacity;
        }
        if horizon == Horizon::Immediate {
            self.planned = Some((capacity, target));
        }
        let action = match capacity.total_cmp(&self.capacity) {
            std::cmp::Ordering::Greater => Action::ScaleUp,
            std::cmp::Ordering::Less => Action::ScaleDown,
            std::cmp::Ordering::Equal => Action::Maintain,
        };
        let confidence = coverage(&forecast, capacity);
        CapacityPlan { action, capacity, confidence, forecast, deferred, horizon, points }
    }

    /// Returns the current capacity while utilization is within the thresholds. Otherwise returns the capacity that
    /// brings it back to their midpoint.
    fn reactive_capacity(&self, settings: &ScalerSettings) -> f64 {
        let usage = self.forecaster.newest();
        let within =
            settings.scale_down_threshold * self.capacity..=settings.scale_up_threshold * self.capacity;
        if within.contains(&usage) {
            return self.capacity;
        }
        whole_units(usage / Strategy::Reactive.target_utilization(settings), settings.capacity_unit)
    }

    pub(crate) fn record_decision(&mut self, decision_id: u64, plan: &CapacityPlan) {
        if self.decisions.len() == MAX_DECISIONS {
            self.decisions.pop_front();
        }
        if self.decisions.capacity() < MAX_DECISIONS {
            self.decisions.reserve_exact(MAX_DECISIONS);
        }
        self.decisions.push_back(DecisionRecord {
            decision_id,
            horizon: plan.horizon,
            capacity: plan.capacity as f32,
            median: plan.forecast.median() as f32,
            points: plan.points.map(|point| point as f32),
        });
    }

    /// Evaluates and removes a recorded decision, and updates the forecaster and the budget with the outcome.
    pub(crate) fn evaluate(
        &mut self,
        decision_id: u64,
        actual: f64,
        feedback: Option<Outcome>,
        settings: &ScalerSettings,
    ) -> Option<Evaluation> {
        let index = self.decisions.iter().position(|decision| decision.decision_id == decision_id)?;
        let decision = self.decisions.remove(index)?;
        let utilization = actual / f64::from(decision.capacity).max(f64::MIN_POSITIVE);
        let outcome = feedback.unwrap_or(match utilization {
            used if used > 1.0 => Outcome::TooLittle,
            used if used < settings.scale_down_threshold => Outcome::TooMuch,
            _ => Outcome::Right,
        });
        self.forecaster.record_outcome(decision.horizon, &decision.points, actual);
        self.budget.record_outcome(outcome);
        let forecast_error = actual - f64::from(decision.median);
        Some(Evaluation { decision_id, outcome, utilization, forecast_error })
    }

    pub(crate) fn bytes(&self) -> usize {
        let decision_bytes = self.decisions.capacity() * size_of::<DecisionRecord>();
        size_of::<Self>() - size_of::<Forecaster>() + self.forecaster.bytes() + decision_bytes
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.forecaster.is_valid()
            && self.budget.is_valid()
            && self.capacity.is_finite()
            && self.planned.is_none_or(|(capacity, target)| capacity.is_finite() && target > 0.0)
            && self.decisions.len() <= MAX_DECISIONS
            && self.decisions.iter().flat_map(|decision| decision.points).all(f32::is_finite)
    }
}

/// Returns the probability that demand stays within `capacity`, according to the forecast quantiles.
fn coverage(forecast: &Forecast, capacity: f64) -> f64 {
    let covered = forecast.quantiles.iter().zip(LEVELS).rev().find(|(quantile, _)| **quantile <= capacity);
    covered.map_or(0.0, |(_, level)| level)
}
