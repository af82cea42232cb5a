//! The scaler: follows many resources, and decides how much capacity each needs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::course::Course;
use super::resource::{Plan, Resource};
use super::{
    Decision, Evaluation, Forecast, Forecaster, Horizon, Outcome, ScalerSettings, ScalingError, Strategy,
};
use crate::allocate::ResourceKey;

/// The largest amount that is taken for real.
const AMOUNT_LIMIT: f64 = 1e30;

/// Forecasts and scaling decisions for many resources.
#[derive(Clone, Debug)]
pub struct Scaler {
    settings: ScalerSettings,
    resources: BTreeMap<ResourceKey, Resource>,
    next_decision: u64,
}

/// What [`Scaler::save`] hands out and [`Scaler::restore`] takes back.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedScaler {
    resources: Vec<(ResourceKey, Resource)>,
    next_decision: u64,
}

impl Scaler {
    /// A scaler that knows nothing yet.
    ///
    /// # Errors
    /// [`ScalingError::Settings`].
    pub fn new(settings: ScalerSettings) -> Result<Self, ScalingError> {
        settings.validate()?;
        Ok(Self { settings, resources: BTreeMap::new(), next_decision: 1 })
    }

    /// The settings.
    #[must_use]
    pub fn settings(&self) -> &ScalerSettings {
        &self.settings
    }

    /// Goes on with other settings.
    ///
    /// # Errors
    /// [`ScalingError::Settings`].
    pub fn set_settings(&mut self, settings: ScalerSettings) -> Result<(), ScalingError> {
        settings.validate()?;
        self.settings = settings;
        Ok(())
    }

    /// The resources that it follows, in order.
    pub fn keys(&self) -> impl Iterator<Item = &ResourceKey> {
        self.resources.keys()
    }

    /// Takes a record of `usage` and `capacity`, in the resource's own unit, at `at` (microseconds since the Unix
    /// epoch). Answers with the utilisation, 0 without capacity.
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
            let resource = Resource::new(at, usage, capacity, self.settings.regression);
            self.resources.insert(key.clone(), resource);
        }
        Ok(if capacity > 0.0 { usage / capacity } else { 0.0 })
    }

    /// Decides how much capacity `key` needs `horizon` after `at`.
    ///
    /// # Errors
    /// [`ScalingError::Unknown`], and [`ScalingError::Stale`] when the newest record is older than the window.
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
        resource.remember(decision_id, &plan);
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

    /// When `key` was recorded last, in microseconds since the Unix epoch: forecasts count from there.
    #[must_use]
    pub fn recorded_at(&self, key: &ResourceKey) -> Option<i64> {
        self.resources.get(key).map(|resource| resource.newest_at)
    }

    /// Forecasts every five minutes up to `minutes` ahead of the newest record, at most a day; between the horizons as the last
    /// day went, if it was like the one before.
    ///
    /// # Errors
    /// [`ScalingError::Unknown`].
    pub fn forecast(&self, key: &ResourceKey, minutes: u32) -> Result<Vec<Forecast>, ScalingError> {
        let forecaster = self.forecaster(key).ok_or_else(|| ScalingError::Unknown { key: key.clone() })?;
        let known = Horizon::ALL.map(|horizon| forecaster.forecast(horizon));
        let (last, course) = (minutes.clamp(5, 1440) / 5, forecaster.course());
        Ok((1..=last).map(|step| between(&known, &course, step * 300)).collect())
    }

    /// Says how a past decision turned out, and learns from it. `feedback` overrules what the figures say.
    ///
    /// # Errors
    /// [`ScalingError::NoDecision`] unless it is among the resource's last eight, and [`ScalingError::Amount`].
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

    /// The forecaster of a resource.
    #[must_use]
    pub fn forecaster(&self, key: &ResourceKey) -> Option<&Forecaster> {
        self.resources.get(key).map(|resource| &resource.forecaster)
    }

    /// Forgets resources whose newest record is older than `before`, and says how many.
    pub fn forget_idle(&mut self, before: i64) -> usize {
        let known = self.resources.len();
        self.resources.retain(|_, resource| resource.newest_at >= before);
        known - self.resources.len()
    }

    /// The memory that a resource takes, without its key and fitted regression, in bytes.
    #[must_use]
    pub fn bytes(&self, key: &ResourceKey) -> Option<usize> {
        self.resources.get(key).map(Resource::bytes)
    }

    /// What was learnt, to be kept over a restart.
    #[must_use]
    pub fn save(&self) -> SavedScaler {
        let resources =
            self.resources.iter().map(|(key, resource)| (key.clone(), resource.clone())).collect();
        SavedScaler { resources, next_decision: self.next_decision }
    }

    /// A scaler that goes on where a saved one was.
    ///
    /// # Errors
    /// [`ScalingError::Settings`], [`ScalingError::Full`] and [`ScalingError::Damaged`].
    pub fn restore(settings: ScalerSettings, saved: SavedScaler) -> Result<Self, ScalingError> {
        let mut scaler = Self::new(settings)?;
        if saved.resources.len() > scaler.settings.resource_limit {
            return Err(ScalingError::Full { limit: scaler.settings.resource_limit });
        }
        if let Some((key, _)) = saved.resources.iter().find(|(_, resource)| !resource.is_sound()) {
            return Err(ScalingError::Damaged { key: key.clone() });
        }
        scaler.resources = saved.resources.into_iter().collect();
        scaler.next_decision = saved.next_decision;
        Ok(scaler)
    }
}

fn check_amount(field: &'static str, value: f64) -> Result<(), ScalingError> {
    if (0.0..=AMOUNT_LIMIT).contains(&value) { Ok(()) } else { Err(ScalingError::Amount { field, value }) }
}

fn reasoning(plan: &Plan, current: f64) -> String {
    let minutes = plan.forecast.ahead_seconds / 60;
    let [low, high] = [0.1, 0.9].map(|level| plan.forecast.quantile(level));
    let held = if plan.held { "; less would do, but the last change was just now" } else { "" };
    format!(
        "in {minutes} min demand is expected between {low:.3} and {high:.3}, median {:.3}; capacity {:.3} suffices with \
         {:.0} %, {current:.3} is there{held}",
        plan.forecast.median(),
        plan.capacity,
        plan.confidence * 100.0,
    )
}

fn between(known: &[Forecast; 4], course: &Course<'_>, ahead_seconds: u32) -> Forecast {
    let above = known.partition_point(|forecast| forecast.ahead_seconds < ahead_seconds).clamp(1, 3);
    let (low, high) = (&known[above - 1], &known[above]);
    let part =
        f64::from(ahead_seconds - low.ahead_seconds) / f64::from(high.ahead_seconds - low.ahead_seconds);
    let mut quantiles = low.quantiles;
    quantiles.iter_mut().zip(high.quantiles).for_each(|(low, high)| *low += part * (high - *low));
    let [ahead, low, high] =
        [ahead_seconds, low.ahead_seconds, high.ahead_seconds].map(|seconds| (seconds / 300) as usize);
    let above = course.above(ahead, [low, high]);
    // There is no demand below none.
    quantiles.iter_mut().for_each(|quantile| *quantile = (*quantile + above).max(0.0));
    Forecast { ahead_seconds, quantiles }
}
