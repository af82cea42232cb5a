//! One followed resource: its forecaster, its budget, and what was decided lately.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::budget::{Budget, whole_units};
use super::mixture::{FORECASTS, LEVELS};
use super::{Action, Evaluation, Forecast, Forecaster, Horizon, Outcome, ScalerSettings, Strategy};

/// How many decisions can still be evaluated.
const REMEMBERED: usize = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Resource {
    pub(crate) forecaster: Forecaster,
    budget: Budget,
    pub(crate) capacity: f64,
    pub(crate) newest_at: i64,
    /// The last plan for the next five minutes: capacity and target utilisation.
    planned: Option<(f64, f64)>,
    /// When there was last another capacity.
    changed_at: Option<i64>,
    past: VecDeque<Past>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Past {
    decision_id: u64,
    horizon: Horizon,
    capacity: f32,
    median: f32,
    points: [f32; FORECASTS],
}

/// Capacity and the reason for it, before a decision is made of it.
pub(crate) struct Plan {
    pub(crate) action: Action,
    pub(crate) capacity: f64,
    pub(crate) confidence: f64,
    pub(crate) forecast: Forecast,
    pub(crate) held: bool,
    horizon: Horizon,
    points: [f64; FORECASTS],
}

impl Resource {
    pub(crate) fn new(at: i64, usage: f64, capacity: f64, regression: bool) -> Self {
        Self {
            forecaster: Forecaster::new(at, usage, regression),
            budget: Budget::default(),
            capacity,
            newest_at: at,
            planned: None,
            changed_at: None,
            past: VecDeque::new(),
        }
    }

    /// Takes a record; false if its time does not fit.
    pub(crate) fn record(&mut self, at: i64, usage: f64, capacity: f64, unit: f64) -> bool {
        let used = self.forecaster.newest();
        let Some(closed) = self.forecaster.record(at, usage) else { return false };
        if let Some((planned, target)) = self.planned.filter(|_| closed > 0) {
            self.budget.settle(planned, used, target, self.forecaster.usual(), unit);
        }
        if capacity != self.capacity {
            // It changed some time after the record before.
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
    ) -> Plan {
        let points = self.forecaster.points(horizon);
        let forecast = match strategy {
            Strategy::Scheduled => self.forecaster.scheduled(horizon),
            _ => self.forecaster.mix(horizon, &points),
        };
        let target = strategy.target(settings);
        let known = self.forecaster.steps() >= settings.min_data_points || strategy == Strategy::Predictive;
        let mut capacity = if known && strategy != Strategy::Reactive {
            let usual = self.forecaster.usual();
            self.budget.capacity(&forecast.quantiles, usual, settings.capacity_unit)
        } else {
            self.react(settings)
        };
        let idle = forecast.median() < settings.scale_down_threshold * self.capacity;
        let enough = chance(&forecast, self.capacity) >= settings.confidence_threshold;
        if strategy == Strategy::Conservative && enough && !idle {
            capacity = self.capacity;
        }
        let cooling = self.changed_at.is_some_and(|changed| {
            (0..i64::from(settings.cool_down) * 1_000_000).contains(&at.saturating_sub(changed))
        });
        let held = cooling && capacity < self.capacity;
        if held {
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
        let confidence = chance(&forecast, capacity);
        Plan { action, capacity, confidence, forecast, held, horizon, points }
    }

    /// Keeps within the thresholds: beyond one, back to the middle between them.
    fn react(&self, settings: &ScalerSettings) -> f64 {
        let usage = self.forecaster.newest();
        let within =
            settings.scale_down_threshold * self.capacity..=settings.scale_up_threshold * self.capacity;
        if within.contains(&usage) {
            return self.capacity;
        }
        whole_units(usage / Strategy::Reactive.target(settings), settings.capacity_unit)
    }

    pub(crate) fn remember(&mut self, decision_id: u64, plan: &Plan) {
        if self.past.len() == REMEMBERED {
            self.past.pop_front();
        }
        if self.past.capacity() < REMEMBERED {
            self.past.reserve_exact(REMEMBERED);
        }
        self.past.push_back(Past {
            decision_id,
            horizon: plan.horizon,
            capacity: plan.capacity as f32,
            median: plan.forecast.median() as f32,
            points: plan.points.map(|point| point as f32),
        });
    }

    /// Judges a remembered decision, which is forgotten then, and lets forecast and budget learn from it.
    pub(crate) fn evaluate(
        &mut self,
        decision_id: u64,
        actual: f64,
        feedback: Option<Outcome>,
        settings: &ScalerSettings,
    ) -> Option<Evaluation> {
        let place = self.past.iter().position(|past| past.decision_id == decision_id)?;
        let past = self.past.remove(place)?;
        let utilization = actual / f64::from(past.capacity).max(f64::MIN_POSITIVE);
        let outcome = feedback.unwrap_or(match utilization {
            used if used > 1.0 => Outcome::TooLittle,
            used if used < settings.scale_down_threshold => Outcome::TooMuch,
            _ => Outcome::Right,
        });
        self.forecaster.learn(past.horizon, &past.points, actual);
        self.budget.judge(outcome);
        let forecast_error = actual - f64::from(past.median);
        Some(Evaluation { decision_id, outcome, utilization, forecast_error })
    }

    pub(crate) fn bytes(&self) -> usize {
        let past = self.past.capacity() * size_of::<Past>();
        size_of::<Self>() - size_of::<Forecaster>() + self.forecaster.bytes() + past
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.forecaster.is_sound()
            && self.budget.is_sound()
            && self.capacity.is_finite()
            && self.planned.is_none_or(|(capacity, target)| capacity.is_finite() && target > 0.0)
            && self.past.len() <= REMEMBERED
            && self.past.iter().flat_map(|past| past.points).all(f32::is_finite)
    }
}

/// The chance that demand stays within `capacity`, by the forecast's quantiles.
fn chance(forecast: &Forecast, capacity: f64) -> f64 {
    let known = forecast.quantiles.iter().zip(LEVELS).rev().find(|(quantile, _)| **quantile <= capacity);
    known.map_or(0.0, |(_, level)| level)
}
