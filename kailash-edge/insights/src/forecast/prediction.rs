//! Checks the request for a forecast, and computes its points.

use std::time::Duration;

use super::{
    Calendar, SECOND, SeriesHistory,
    backtest::{LEAD_RATIO, LeadFit},
    candidates::{CandidateSet, ForecastOrigin},
    training::TrainingSeries,
};

/// The longest horizon: a week.
pub const MAX_HORIZON: Duration = Duration::from_hours(7 * 24);

/// The most points of a forecast. A week in minutes and a day in seconds both fit.
pub const MAX_POINTS: usize = 100_000;

/// The fewest values for a forecast.
pub const MIN_VALUES: usize = 8;

/// The forecast of a single value.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct ForecastPoint {
    /// The time, in microseconds since 1970.
    pub at: i64,
    /// The lower bound of the 80 % prediction interval.
    pub low: f64,
    /// The median.
    pub expected: f64,
    /// The upper bound of the 80 % prediction interval.
    pub high: f64,
}

/// Why there is no forecast.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ForecastError {
    /// The history is too short.
    #[error("a forecast needs {MIN_VALUES} recent values over several seconds, but the series has {values}")]
    TooLittleHistory {
        /// The number of usable values.
        values: usize,
    },
    /// The horizon is zero or above [`MAX_HORIZON`].
    #[error("the horizon must be above zero and at most 7 days")]
    Horizon,
    /// The step is too short or too long.
    #[error("the step must be at least a microsecond and at most the horizon")]
    Step,
    /// The horizon has more than [`MAX_POINTS`] steps.
    #[error(
        "the forecast has {points} points, but the limit is {MAX_POINTS}; use a longer step or a shorter horizon"
    )]
    TooManyPoints {
        /// The number of requested points.
        points: u64,
    },
}

/// Returns the number of points of a forecast, so that settings can be checked before there are values.
///
/// # Errors
/// [`ForecastError::Horizon`], [`ForecastError::Step`] and [`ForecastError::TooManyPoints`].
pub fn point_count(horizon: Duration, step: Duration) -> Result<usize, ForecastError> {
    if horizon.is_zero() || horizon > MAX_HORIZON {
        return Err(ForecastError::Horizon);
    }
    match horizon.as_micros().checked_div(step.as_micros()) {
        None | Some(0) => Err(ForecastError::Step),
        Some(points) if points > MAX_POINTS as u128 => {
            Err(ForecastError::TooManyPoints { points: points as u64 })
        }
        Some(points) => Ok(points as usize),
    }
}

impl SeriesHistory {
    /// Forecasts the value at each `step` after [`newest_at`](Self::newest_at), up to `horizon`.
    ///
    /// # Errors
    /// [`ForecastError::TooLittleHistory`], and those of [`point_count`].
    pub fn forecast(
        &self,
        calendar: &Calendar,
        horizon: Duration,
        step: Duration,
    ) -> Result<Vec<ForecastPoint>, ForecastError> {
        let count = point_count(horizon, step)? as i64;
        let series = TrainingSeries::new(self.samples(), calendar);
        let fits = fit_leads(&series, horizon.as_micros() as i64);
        let values = series.rows.len();
        let Some(newest) = series.rows.last().filter(|_| values >= MIN_VALUES && !fits.is_empty()) else {
            return Err(ForecastError::TooLittleHistory { values });
        };
        let origin = ForecastOrigin::new(&series, newest);
        let floor = if self.was_negative { f64::MIN } else { 0.0 };
        let points = (1..=count).map(|number| {
            let at = calendar.advance(newest.at, step.as_micros() as i64, number);
            let lead = at - newest.at;
            let [centre, below, above] = interpolate(&fits, lead, &origin.candidates(calendar.local(at)));
            let expected = (centre + series.slope * lead as f64).max(floor);
            let low = (expected + below.min(origin.step_back())).max(floor);
            ForecastPoint { at, low, expected, high: expected + above.max(origin.step_back()) }
        });
        Ok(points.collect())
    }
}

/// Fits growing lead times, until one covers `horizon` or the series is too short to test it.
fn fit_leads(series: &TrainingSeries, horizon: i64) -> Vec<LeadFit> {
    let mut fits: Vec<LeadFit> = Vec::new();
    let mut lead = series.step.max(SECOND);
    while lead <= series.span() / 3 && fits.last().is_none_or(|fit| fit.lead < horizon) {
        fits.extend(LeadFit::new(series, lead));
        lead *= LEAD_RATIO;
    }
    fits
}

/// Returns [`LeadFit::predict`] for any lead. `fits` must not be empty.
fn interpolate(fits: &[LeadFit], lead: i64, set: &CandidateSet) -> [f64; 3] {
    let index = fits.partition_point(|fit| fit.lead <= lead).saturating_sub(1);
    let ratio = (lead as f64 / fits[index].lead as f64).max(1.0);
    let near = fits[index].predict(set);
    let Some(next) = fits.get(index + 1) else {
        // Untested leads widen as the last tested ones did, and at most like a random walk.
        let last_growth =
            fits[index].base_width / fits[index.saturating_sub(2)].base_width.max(f64::MIN_POSITIVE);
        let growth = ratio.powf(last_growth.log(LEAD_RATIO.pow(2) as f64).clamp(0.0, 0.5));
        return [near[0], near[1] * growth, near[2] * growth];
    };
    let far = next.predict(set);
    let fraction = ratio.log(next.lead as f64 / fits[index].lead as f64);
    std::array::from_fn(|part| near[part] + fraction * (far[part] - near[part]))
}
