//! Learns the weights of the candidates and the interval for one lead time from forecasts of the past.

use super::{
    DAY, WEEK,
    candidates::{CANDIDATES, CandidateSet, ForecastOrigin},
    median, quantile,
    training::TrainingSeries,
};

/// The most forecasts of the past for one lead time.
const TRIALS: u32 = 200;

/// The rounds of gradient descent. Few rounds keep the weight spread over candidates that are about as good.
const ROUNDS: u32 = 20;

/// The share of past errors beyond each bound.
const TAIL: f64 = 0.1;

/// About how many free parameters the weights amount to. They make the errors of few trials look too small.
const FITTED_PARAMETERS: f64 = 6.0;

/// The number of usual errors from which a deviation counts as an outlier.
const OUTLIER_ERRORS: f64 = 4.0;

/// Keeps scaled errors finite in a series that is nearly constant.
const MIN_WIDTH: f64 = 1e-200;

/// The ratio between the lead times of neighbouring fits.
pub(super) const LEAD_RATIO: i64 = 3;

type Weights = [f64; CANDIDATES];

/// Candidates, and the value that came.
type Trial = (CandidateSet, f64);

pub(super) struct LeadFit {
    pub(super) lead: i64,
    weights: Weights,
    usual_error: f64,
    pub(super) base_width: f64,
    /// The distances of the bounds, in units of [`Self::width`].
    bounds: [f64; 2],
}

impl LeadFit {
    /// Returns `None` if hardly any rows are about `lead` apart.
    pub(super) fn new(series: &TrainingSeries, lead: i64) -> Option<Self> {
        let trials = trials(series, lead);
        if trials.len() < 3 {
            return None;
        }
        let weights = fit_weights(&trials);
        let mut sizes: Vec<_> =
            trials.iter().map(|(set, actual)| (actual - combine(&weights, set, 0.0)).abs()).collect();
        let usual_error = median(&mut sizes);
        let base_width = quantile(&sizes, 0.7).max(quantile(&sizes, 1.0 - TAIL) / 10.0);
        let mut fit = Self { lead, weights, usual_error, base_width, bounds: [0.0; 2] };
        let scaled = |(set, actual): &Trial| {
            (actual - combine(&weights, set, usual_error)) / fit.width(set).max(MIN_WIDTH)
        };
        let mut errors: Vec<_> = trials.iter().map(scaled).collect();
        errors.sort_unstable_by(f64::total_cmp);
        // The trials of a long lead overlap, so they show less of what can happen.
        let tail = TAIL * (1.0 - lead as f64 / series.span() as f64);
        let bounds = [quantile(&errors, tail).min(0.0), quantile(&errors, 1.0 - tail).max(0.0)];
        fit.bounds = bounds.map(|bound| bound * (1.0 + FITTED_PARAMETERS / trials.len() as f64));
        Some(fit)
    }

    /// Returns the unit of the bounds, which is larger at times when similar days differ.
    fn width(&self, set: &CandidateSet) -> f64 {
        self.base_width + set.spread.min(OUTLIER_ERRORS * self.base_width)
    }

    /// Returns the expected value, and the signed distances of the lower and the upper bound from it.
    pub(super) fn predict(&self, set: &CandidateSet) -> [f64; 3] {
        let [below, above] = self.bounds.map(|bound| bound * self.width(set));
        [combine(&self.weights, set, self.usual_error), below, above]
    }
}

fn trials(series: &TrainingSeries, lead: i64) -> Vec<Trial> {
    let Some(newest) = series.rows.last() else { return Vec::new() };
    // The first days lack similar days, so their errors say little about the next ones.
    let warm_up =
        (series.span() / 4).max(if series.span() > DAY + 2 * lead + 8 * series.step { DAY } else { 0 });
    let reach = (4 * WEEK).max(150 * series.step).min(1000 * lead).min(series.span() - warm_up - lead);
    let mut previous = i64::MAX;
    let trials = (0..TRIALS).filter_map(|number| {
        // Recent times get more trials, because series change.
        let age = reach as f64 * (f64::from(number) / f64::from(TRIALS)).powf(1.5);
        let target = series.row_until((newest.at - age as i64).min(previous - 1))?;
        previous = target.at;
        // At a lead of exactly one day, the last value would pass for the daily pattern.
        let exponent = (f64::from(number) * 0.618).fract() - 0.5;
        let distance = (lead as f64 * (LEAD_RATIO as f64).powf(exponent)) as i64 - series.step / 2;
        let origin = series.row_until(target.at - distance.max(1))?;
        (target.at - origin.at <= LEAD_RATIO * lead && newest.at - origin.at <= series.span() - warm_up)
            .then(|| (ForecastOrigin::new(series, origin).candidates(target.local), target.levels[0]))
    });
    trials.collect()
}

/// Returns the weighted mean, after moving candidates that repeat an outlier close to the weighted median.
fn combine(weights: &Weights, set: &CandidateSet, usual_error: f64) -> f64 {
    let mut sorted: [_; CANDIDATES] = std::array::from_fn(|index| (set.values[index], weights[index]));
    sorted.sort_unstable_by(|left, right| left.0.total_cmp(&right.0));
    let mut total = 0.0;
    let middle = sorted.iter().find(|(_, weight)| {
        total += weight;
        total >= 0.5
    });
    let centre = middle.map_or(0.0, |(value, _)| *value);
    let limit = OUTLIER_ERRORS * usual_error;
    centre + sorted.iter().map(|(value, weight)| weight * (value - centre).clamp(-limit, limit)).sum::<f64>()
}

/// Minimises the absolute error by exponentiated gradient descent.
fn fit_weights(trials: &[Trial]) -> Weights {
    let mut errors: Vec<_> =
        trials.iter().map(|(set, actual)| set.values.map(|value| value - actual)).collect();
    // One incident must not decide the weights.
    let size = |errors: &Weights| errors.iter().map(|error| error.abs()).sum::<f64>();
    let limit = usual_maximum(errors.iter().map(size));
    for errors in errors.iter_mut().filter(|errors| size(errors) > limit) {
        let factor = limit / size(errors);
        *errors = errors.map(|error| error * factor);
    }
    let mut weights = [1.0 / CANDIDATES as f64; CANDIDATES];
    for _ in 0..ROUNDS {
        let mut gains = [0.0; CANDIDATES];
        let mut scale = f64::MIN_POSITIVE;
        for errors in &errors {
            let combined: f64 = (0..CANDIDATES).map(|index| weights[index] * errors[index]).sum();
            let direction = combined.signum();
            for index in 0..CANDIDATES {
                gains[index] += direction * (combined - errors[index]);
                scale += weights[index] * (combined - errors[index]).abs();
            }
        }
        for (weight, gain) in weights.iter_mut().zip(gains) {
            *weight *= (gain / scale).clamp(-3.0, 1.0).exp();
        }
        let total: f64 = weights.iter().sum();
        weights = weights.map(|weight| weight / total);
    }
    weights
}

/// Returns the 80th percentile of the sizes above zero.
fn usual_maximum(sizes: impl Iterator<Item = f64>) -> f64 {
    let mut sizes: Vec<_> = sizes.filter(|size| *size > 0.0).collect();
    sizes.sort_unstable_by(f64::total_cmp);
    quantile(&sizes, 0.8)
}
