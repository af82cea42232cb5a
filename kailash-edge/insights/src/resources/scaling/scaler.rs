//! The scaler: tracks many resources and decides how much capacity each needs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::daily_profile::DailyProfile;
use super::resource::{CapacityPlan, ResourceState};
use super::{
    Decision, Evaluation, Forecast, Forecaster, Horizon, Outcome, ScalerSettings, ScalingError, Strategy,
};
use crate::resources::ResourceKey;

/// The largest amount that the scaler accepts.
const MAX_AMOUNT: f64 = 1e30;

/// Forecasts and scaling decisions for many resources.
#[derive(Clone, Debug)]
pub struct Scaler {
    settings: ScalerSettings,
    resources: BTreeMap<ResourceKey, ResourceState>,
    next_decision: u64,
}

/// The state that [`Scaler::save`] returns and [`Scaler::restore`] accepts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedScaler {
    resources: Vec<(ResourceKey, ResourceState)>,
    next_decision: u64,
}

impl Scaler {
    /// Creates an empty scaler.
    ///
    /// # Errors
    /// [`ScalingError::Settings`].
    pub fn new(settings: ScalerSettings) -> Result<Self, ScalingError> {
        settings.validate()?;
        Ok(Self { settings, resources: BTreeMap::new(), next_decision: 1 })
    }

    /// Returns the settings.
    #[must_use]
    pub fn settings(&self) -> &ScalerSettings {
        &self.settings
    }

    /// Replaces the settings.
    ///
    /// # Errors
    /// [`ScalingError::Settings`].
    pub fn set_settings(&mut self, settings: ScalerSettings) -> Result<(), ScalingError> {
        settings.validate()?;
        self.settings = settings;
        Ok(())
    }

    /// Returns the tracked resources, in order.
    pub fn keys(&self) -> impl Iterator<Item = &ResourceKey> {
        self.resources.keys()
    }

    /// Records `usage` and `capacity`, in the unit of the resource, at `at` (microseconds since the Unix epoch).
    /// Returns the utilization, or 0 if the capacity is zero.
    ///
    /// # Errors
    /// [`ScalingError::Amount`], [`ScalingError::Astray`] and [`ScalingError::Full`].
    pub fn record_usage(
        &mut self,
        key: &ResourceKey,
        at: i64,
        usage: f64,
        capacity: f64,
    ) -> Result<f64, ScalingError> {
        for (field, value) in [("usage", usage), ("capacity", capacity)] {
            check_amount(field, value)?;
        }
        if let Some(resource) = self.resources.get_mut(key) {
            if !resource.record(at, usage, capacity, self.settings.capacity_unit) {
                return Err(ScalingError::Astray);
            }
        } else if self.resources.len() >= self.settings.resource_limit {
            return Err(ScalingError::Full { limit: self.settings.resource_limit });
        } else {
            let resource = ResourceState::new(at, usage, capacity, self.settings.regression);
            self.resources.insert(key.clone(), resource);
        }
        Ok(if capacity > 0.0 { usage / capacity } else { 0.0 })
    }

    /// Decides how much capacity `key` needs at `horizon` after `at`.
    ///
    /// # Errors
    /// [`ScalingError::Unknown`], or [`ScalingError::Stale`] if the newest record is older than the prediction window.
    pub fn decide(
        &mut self,
        key: &ResourceKey,
        at: i64,
        strategy: Strategy,
        horizon: Horizon,
    ) -> Result<Decision, ScalingError> {
        let unknown = || ScalingError::Unknown { key: key.clone() };
        let resource = self.resources.get_mut(key).ok_or_else(unknown)?;
        let seconds = at.saturating_sub(resource.newest_at) / 1_000_000;
        if seconds > i64::from(self.settings.prediction_window) {
            return Err(ScalingError::Stale { key: key.clone(), seconds });
        }
        let current_capacity = resource.capacity;
        let plan = resource.plan(at, strategy, horizon, &self.settings);
        let decision_id = self.next_decision;
        self.next_decision += 1;
        resource.record_decision(decision_id, &plan);
        Ok(Decision {
            decision_id,
            key: key.clone(),
            horizon,
            action: plan.action,
            current_capacity,
            recommended_capacity: plan.capacity,
            confidence: plan.confidence,
            reasoning: reasoning(&plan, current_capacity),
            forecast: plan.forecast,
        })
    }

    /// Returns the time of the newest record of `key`, in microseconds since the Unix epoch. Forecasts are relative to
    /// this time.
    #[must_use]
    pub fn recorded_at(&self, key: &ResourceKey) -> Option<i64> {
        self.resources.get(key).map(|resource| resource.newest_at)
    }

    /// Returns a forecast for every five minutes up to `minutes` after the newest record, at most a day. Between the
    /// horizons, the forecast follows the profile of the last day, as far as that resembles the day before.
    ///
    /// # Errors
    /// [`ScalingError::Unknown`].
    pub fn forecast(&self, key: &ResourceKey, minutes: u32) -> Result<Vec<Forecast>, ScalingError> {
        let forecaster = self.forecaster(key).ok_or_else(|| ScalingError::Unknown { key: key.clone() })?;
        let anchors = Horizon::ALL.map(|horizon| forecaster.forecast(horizon));
        let last = minutes.clamp(5, 1440) / 5;
        let profile = forecaster.daily_profile();
        Ok((1..=last).map(|step| interpolate(&anchors, &profile, step * 300)).collect())
    }

    /// Evaluates a past decision and learns from the outcome. `feedback` overrides the computed outcome.
    ///
    /// # Errors
    /// [`ScalingError::NoDecision`] unless the decision is among the last eight of its resource, and
    /// [`ScalingError::Amount`].
    pub fn evaluate_decision(
        &mut self,
        decision_id: u64,
        actual_usage: f64,
        feedback: Option<Outcome>,
    ) -> Result<Evaluation, ScalingError> {
        check_amount("actual_usage", actual_usage)?;
        let settings = &self.settings;
        self.resources
            .values_mut()
            .find_map(|resource| resource.evaluate(decision_id, actual_usage, feedback, settings))
            .ok_or(ScalingError::NoDecision { decision_id })
    }

    /// Returns the forecaster of a resource.
    #[must_use]
    pub fn forecaster(&self, key: &ResourceKey) -> Option<&Forecaster> {
        self.resources.get(key).map(|resource| &resource.forecaster)
    }

    /// Evicts the resources whose newest record is older than `before`, and returns their number.
    pub fn forget_idle(&mut self, before: i64) -> usize {
        let count_before = self.resources.len();
        self.resources.retain(|_, resource| resource.newest_at >= before);
        count_before - self.resources.len()
    }

    /// Returns the memory use of a resource in bytes, excluding its key and fitted regression.
    #[must_use]
    pub fn bytes(&self, key: &ResourceKey) -> Option<usize> {
        self.resources.get(key).map(ResourceState::bytes)
    }

    /// Returns the state to persist across a restart.
    #[must_use]
    pub fn save(&self) -> SavedScaler {
        let resources =
            self.resources.iter().map(|(key, resource)| (key.clone(), resource.clone())).collect();
        SavedScaler { resources, next_decision: self.next_decision }
    }

    /// Restores a scaler from a saved state.
    ///
    /// # Errors
    /// [`ScalingError::Settings`], [`ScalingError::Full`] and [`ScalingError::Damaged`].
    pub fn restore(settings: ScalerSettings, saved: SavedScaler) -> Result<Self, ScalingError> {
        let mut scaler = Self::new(settings)?;
        if saved.resources.len() > scaler.settings.resource_limit {
            return Err(ScalingError::Full { limit: scaler.settings.resource_limit });
        }
        if let Some((key, _)) = saved.resources.iter().find(|(_, resource)| !resource.is_valid()) {
            return Err(ScalingError::Damaged { key: key.clone() });
        }
        scaler.resources = saved.resources.into_iter().collect();
        scaler.next_decision = saved.next_decision;
        Ok(scaler)
    }
}

fn check_amount(field: &'static str, value: f64) -> Result<(), ScalingError> {
    if (0.0..=MAX_AMOUNT).contains(&value) { Ok(()) } else { Err(ScalingError::Amount { field, value }) }
}

fn reasoning(plan: &CapacityPlan, current: f64) -> String {
    let minutes = plan.forecast.ahead_seconds / 60;
    let [low, high] = [0.1, 0.9].map(|level| plan.forecast.quantile(level));
    let cool_down_note =
        if plan.deferred { "; scaling down is deferred until the cool-down ends" } else { "" };
    format!(
        "in {minutes} min demand is expected between {low:.3} and {high:.3}, median {:.3}; capacity {:.3} suffices with \
         {:.0} % probability; current capacity is {current:.3}{cool_down_note}",
        plan.forecast.median(),
        plan.capacity,
        plan.confidence * 100.0,
    )
}

fn interpolate(anchors: &[Forecast; 4], profile: &DailyProfile<'_>, ahead_seconds: u32) -> Forecast {
    let upper = anchors.partition_point(|forecast| forecast.ahead_seconds < ahead_seconds).clamp(1, 3);
    let low = &anchors[upper - 1];
    let high = &anchors[upper];
    let fraction =
        f64::from(ahead_seconds - low.ahead_seconds) / f64::from(high.ahead_seconds - low.ahead_seconds);
    let mut quantiles = low.quantiles;
    quantiles.iter_mut().zip(high.quantiles).for_each(|(low, high)| *low += fraction * (high - *low));
    let [ahead, low, high] =
        [ahead_seconds, low.ahead_seconds, high.ahead_seconds].map(|seconds| (seconds / 300) as usize);
    let deviation = profile.deviation(ahead, [low, high]);
    // Demand cannot be negative.
    quantiles.iter_mut().for_each(|quantile| *quantile = (*quantile + deviation).max(0.0));
    Forecast { ahead_seconds, quantiles }
}
