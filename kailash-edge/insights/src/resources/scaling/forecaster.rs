//! The online demand forecaster of one resource.
//!
//! At every step, it makes seven point forecasts per horizon: the last value, three moving averages, the same time
//! yesterday, the mean around that time, and a regression. A [`QuantileMixture`] combines them into quantiles. The
//! regression is refitted at growing intervals, and at least once a day.

use serde::{Deserialize, Serialize};

use super::daily_profile::DailyProfile;
use super::features::LOOKBACK_STEPS;
use super::history::{DemandHistory, MAX_INTERPOLATION_STEPS, RecordPlacement, STEPS_PER_DAY};
use super::horizon::Horizon;
use super::mixture::{LEVELS, POINT_FORECASTS, QuantileMixture};
use super::regression::ElasticNetModel;

/// The smoothing factors of the three moving averages, per step.
const SMOOTHING_FACTORS: [f64; 3] = [0.3, 0.05, 0.005];
/// The index of the point forecast "same time yesterday".
const YESTERDAY_INDEX: usize = 2;
/// The index of the point forecast "mean around the same time yesterday".
const SCHEDULED_INDEX: usize = 3;
/// The number of steps before the first fit.
const FIRST_FIT_STEP: u32 = 400;

/// Online forecasts with quantiles for one series.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Forecaster {
    history: DemandHistory,
    averages: [f64; 3],
    mixtures: [QuantileMixture; Horizon::ALL.len()],
    fits: [Option<Box<ElasticNetModel>>; Horizon::ALL.len()],
    /// The number of closed steps.
    steps: u32,
    next_fit: u32,
    /// The number of horizons fitted in the current round of refits.
    refitted: u8,
    #[serde(rename = "fitted")]
    use_regression: bool,
}

/// The demand forecast for one point in time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Forecast {
    /// The lead time, in seconds.
    pub ahead_seconds: u32,
    /// Quantiles of demand at [`LEVELS`], ascending, in the unit of the records.
    pub quantiles: [f64; LEVELS.len()],
}

impl Forecast {
    /// Returns the median.
    #[must_use]
    pub fn median(&self) -> f64 {
        self.quantiles[2]
    }

    /// Returns the quantile at `level`. Interpolates between the stored levels and clamps to the outermost ones.
    #[must_use]
    pub fn quantile(&self, level: f64) -> f64 {
        let above = LEVELS.partition_point(|candidate| *candidate < level).clamp(1, LEVELS.len() - 1);
        let low = LEVELS[above - 1];
        let high = LEVELS[above];
        let fraction = ((level - low) / (high - low)).clamp(0.0, 1.0);
        self.quantiles[above - 1] + fraction * (self.quantiles[above] - self.quantiles[above - 1])
    }
}

impl Forecaster {
    /// Creates a forecaster from its first record. `use_regression` enables the regression.
    pub(crate) fn new(at: i64, value: f64, use_regression: bool) -> Self {
        Self {
            history: DemandHistory::new(at, value),
            averages: [value; 3],
            mixtures: Default::default(),
            fits: Default::default(),
            steps: 0,
            next_fit: FIRST_FIT_STEP,
            refitted: 0,
            use_regression,
        }
    }

    /// Adds a record with a finite, non-negative value. Returns the number of steps that it closed, or `None` if it is
    /// out of order.
    pub(crate) fn record(&mut self, at: i64, value: f64) -> Option<u32> {
        match self.history.classify(at) {
            RecordPlacement::Open => self.history.merge(value),
            RecordPlacement::OutOfOrder => return None,
            RecordPlacement::Reset => *self = Self::new(at, value, self.use_regression),
            RecordPlacement::Later(steps) => {
                self.history.winsorize();
                self.close_step();
                self.fill_gap(steps, value);
                self.history.advance(value);
                return Some(steps as u32);
            }
        }
        Some(0)
    }

    /// Imputes the steps between the completed open step and a record of `value` that is `steps` later. Short gaps are
    /// interpolated linearly; long gaps repeat the previous day. Imputed values never score a forecast.
    fn fill_gap(&mut self, steps: i64, value: f64) {
        let from = self.history.newest();
        let interpolate = (2..=i64::from(MAX_INTERPOLATION_STEPS)).contains(&steps)
            && value <= self.history.max_plausible();
        for step in 1..steps {
            let imputed = if interpolate {
                from + (value - from) * step as f64 / steps as f64
            } else {
                self.history.lag(STEPS_PER_DAY - 1).unwrap_or(self.averages[0])
            };
            self.history.advance(imputed);
            self.end_step();
        }
    }

    /// Scores the pending forecasts against the completed open step, and queues new forecasts for later steps.
    fn close_step(&mut self) {
        let value = self.history.newest();
        for horizon in Horizon::ALL {
            self.mixtures[horizon as usize].score(self.steps, value);
            let (interval, limit) = horizon.scoring_schedule();
            let target = self.steps + horizon.steps() as u32;
            if self.mixtures[horizon as usize].is_due(target, interval) {
                let points = self.points(horizon);
                self.mixtures[horizon as usize].enqueue(target, &points, limit);
            }
        }
        self.end_step();
        if self.use_regression && self.steps >= self.next_fit {
            self.refit();
        }
    }

    fn end_step(&mut self) {
        self.averages = self.current_averages();
        self.steps += 1;
    }

    /// Fits one horizon per step, so that no single record waits for all fits.
    fn refit(&mut self) {
        let Some(horizon) = Horizon::ALL.get(usize::from(self.refitted)).copied() else {
            self.refitted = 0;
            self.next_fit = self.steps + (self.steps / 7).min(STEPS_PER_DAY as u32);
            return;
        };
        let fit = ElasticNetModel::fit(&self.history.tail(usize::MAX), self.history.index(), horizon.steps());
        self.fits[horizon as usize] = fit.map(Box::new);
        self.refitted += 1;
    }

    fn current_averages(&self) -> [f64; 3] {
        let value = self.history.newest();
        let mut averages = self.averages;
        averages
            .iter_mut()
            .zip(SMOOTHING_FACTORS)
            .for_each(|(average, factor)| *average += factor * (value - *average));
        averages
    }

    /// Returns the point forecasts for `horizon`.
    pub(crate) fn points(&self, horizon: Horizon) -> [f64; POINT_FORECASTS] {
        let newest = self.history.newest();
        let [fast, medium, slow] = self.current_averages();
        let ahead = horizon.steps();
        let yesterday = STEPS_PER_DAY - ahead;
        let neighbors = (yesterday.saturating_sub(4)..=yesterday + 4).filter_map(|lag| self.history.lag(lag));
        let (sum, count) = neighbors.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
        let has_yesterday = self.history.len() > yesterday;
        let fit = self.fits[horizon as usize]
            .as_ref()
            .and_then(|fit| fit.predict(&self.history.tail(LOOKBACK_STEPS + 1), self.history.index(), ahead));
        [
            newest,
            fast,
            self.history.lag(yesterday).unwrap_or(newest),
            if has_yesterday { sum / count } else { newest },
            medium,
            slow,
            fit.unwrap_or(fast),
        ]
    }

    /// Returns the forecast for `horizon` after the newest step.
    #[must_use]
    pub fn forecast(&self, horizon: Horizon) -> Forecast {
        self.mix(horizon, &self.points(horizon))
    }

    pub(crate) fn mix(&self, horizon: Horizon, points: &[f64; POINT_FORECASTS]) -> Forecast {
        let quantiles = self.mixtures[horizon as usize].quantiles(points);
        Forecast { ahead_seconds: horizon.seconds(), quantiles }
    }

    /// Updates the mixture with an outcome of `points` that the caller reports.
    pub(crate) fn record_outcome(&mut self, horizon: Horizon, points: &[f32; POINT_FORECASTS], actual: f64) {
        self.mixtures[horizon as usize].update(points, actual);
    }

    /// Returns the demand profile of the last day.
    pub(super) fn daily_profile(&self) -> DailyProfile<'_> {
        DailyProfile::from_history(&self.history)
    }

    /// Returns a forecast based only on the time of day: the mean around the same time yesterday.
    #[must_use]
    pub fn scheduled(&self, horizon: Horizon) -> Forecast {
        self.single_forecast(horizon, SCHEDULED_INDEX)
    }

    /// Returns the baseline forecast: the value at the same time yesterday, with quantiles from its recent errors.
    #[must_use]
    pub fn seasonal_naive(&self, horizon: Horizon) -> Forecast {
        self.single_forecast(horizon, YESTERDAY_INDEX)
    }

    fn single_forecast(&self, horizon: Horizon, forecast: usize) -> Forecast {
        let point = self.points(horizon)[forecast];
        let quantiles = self.mixtures[horizon as usize].quantiles_of(forecast, point);
        Forecast { ahead_seconds: horizon.seconds(), quantiles }
    }

    /// Returns the number of five-minute steps so far, including the open one.
    #[must_use]
    pub fn steps(&self) -> u32 {
        self.steps + 1
    }

    /// Returns the demand of the newest step, in the unit of the records.
    #[must_use]
    pub fn newest(&self) -> f64 {
        self.history.newest()
    }

    /// Returns the mean demand over roughly the last day.
    #[must_use]
    pub fn mean_demand(&self) -> f64 {
        self.current_averages()[2]
    }

    /// Returns the memory use in bytes, excluding the fitted regressions.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let mixtures: usize = self.mixtures.iter().map(QuantileMixture::heap_bytes).sum();
        size_of::<Self>() + self.history.heap_bytes() + mixtures
    }

    /// Returns whether a deserialized forecaster is within the limits.
    pub(crate) fn is_valid(&self) -> bool {
        let mixtures = Horizon::ALL.iter().zip(&self.mixtures);
        self.history.is_valid()
            && self.steps < u32::MAX / 2
            && self.averages.iter().all(|average| average.is_finite())
            && mixtures.into_iter().all(|(horizon, mixture)| mixture.is_valid(horizon.scoring_schedule().1))
            && self.fits.iter().flatten().all(|fit| fit.is_valid())
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::STEP_MICROS;
    use super::*;

    fn trained(days: i64, demand: impl Fn(i64) -> f64) -> Forecaster {
        let mut forecaster = Forecaster::new(0, demand(0), true);
        for step in 1..days * 288 {
            forecaster.record(step * STEP_MICROS, demand(step)).unwrap();
        }
        forecaster
    }

    #[test]
    fn restored_forecaster_matches_the_original() {
        let demand = |step: i64| (step * 7919 % 101) as f64;
        let mut original = trained(3, demand);
        let mut restored: Forecaster =
            serde_json::from_str(&serde_json::to_string(&original).unwrap()).unwrap();
        assert!(restored.is_valid());
        for step in 3 * 288..4 * 288 {
            original.record(step * STEP_MICROS, demand(step));
            restored.record(step * STEP_MICROS, demand(step));
        }
        assert_eq!(original.forecast(Horizon::Medium), restored.forecast(Horizon::Medium));
    }

    #[test]
    fn short_gap_is_filled_and_long_gap_resets_the_forecaster() {
        let mut forecaster = trained(2, |_| 4.0);
        assert_eq!(forecaster.record((2 * 288 + 99) * STEP_MICROS, 4.0), Some(100));
        assert!((forecaster.forecast(Horizon::Immediate).median() - 4.0).abs() < 0.01);
        assert_eq!(forecaster.record(i64::MAX, 9.0), Some(0));
        assert_eq!((forecaster.steps(), forecaster.newest()), (1, 9.0));
    }
}
