//! The forecast of one resource's demand, learnt online.
//!
//! For each horizon, seven point forecasts are made at every step: the last value, three moving averages, the same
//! time yesterday, its surroundings, and a fitted regression. A [`Mixture`] turns them into quantiles. The regression
//! is refitted at growing intervals, and at least once a day.

use serde::{Deserialize, Serialize};

use super::course::Course;
use super::features::REACH;
use super::history::{Arrival, DAY, History, JOINED};
use super::horizon::Horizon;
use super::mixture::{FORECASTS, LEVELS, Mixture};
use super::regression::Regression;

/// How fast the three moving averages follow, per step.
const PACES: [f64; 3] = [0.3, 0.05, 0.005];
/// The place of "the same time yesterday" among the point forecasts.
const YESTERDAY: usize = 2;
/// The place of "around the same time yesterday" among the point forecasts.
const SCHEDULED: usize = 3;
/// The first fit comes after so many steps.
const FIRST_FIT: u32 = 400;

/// Online forecasts with quantiles for one series.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Forecaster {
    history: History,
    averages: [f64; 3],
    mixtures: [Mixture; Horizon::ALL.len()],
    fits: [Option<Box<Regression>>; Horizon::ALL.len()],
    /// Steps closed so far.
    steps: u32,
    next_fit: u32,
    /// How many horizons were fitted since.
    refitted: u8,
    fitted: bool,
}

/// What may be needed at one time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Forecast {
    /// How far ahead, in seconds.
    pub ahead_seconds: u32,
    /// Quantiles of demand at [`LEVELS`], ascending, in the unit of the records.
    pub quantiles: [f64; LEVELS.len()],
}

impl Forecast {
    /// The median.
    #[must_use]
    pub fn median(&self) -> f64 {
        self.quantiles[2]
    }

    /// The quantile at `level`, between the known ones by interpolation, beyond them the outermost.
    #[must_use]
    pub fn quantile(&self, level: f64) -> f64 {
        let above = LEVELS.partition_point(|known| *known < level).clamp(1, LEVELS.len() - 1);
        let (low, high) = (LEVELS[above - 1], LEVELS[above]);
        let part = ((level - low) / (high - low)).clamp(0.0, 1.0);
        self.quantiles[above - 1] + part * (self.quantiles[above] - self.quantiles[above - 1])
    }
}

impl Forecaster {
    /// Starts with a first record; `fitted` says whether a regression is to be fitted.
    pub(crate) fn new(at: i64, value: f64, fitted: bool) -> Self {
        Self {
            history: History::new(at, value),
            averages: [value; 3],
            mixtures: Default::default(),
            fits: Default::default(),
            steps: 0,
            next_fit: FIRST_FIT,
            refitted: 0,
            fitted,
        }
    }

    /// Takes a record: a finite value, not negative. Says how many steps it closed; `None` if its time does not fit.
    pub(crate) fn record(&mut self, at: i64, value: f64) -> Option<u32> {
        match self.history.arrival(at) {
            Arrival::Open => self.history.merge(value),
            Arrival::Astray => return None,
            Arrival::Restart => *self = Self::new(at, value, self.fitted),
            Arrival::Later(steps) => {
                self.history.winsorize();
                self.close();
                self.bridge(steps, value);
                self.history.advance(value);
                return Some(steps as u32);
            }
        }
        Some(0)
    }

    /// Guesses the steps between the open one, which is complete, and a record of `value` that comes `steps` later: on the line
    /// between them, after a long pause as the day before. No forecast is judged by a guess.
    fn bridge(&mut self, steps: i64, value: f64) {
        let from = self.history.newest();
        let is_joined = (2..=i64::from(JOINED)).contains(&steps) && value <= self.history.most();
        for step in 1..steps {
            let guess = if is_joined {
                from + (value - from) * step as f64 / steps as f64
            } else {
                self.history.lag(DAY - 1).unwrap_or(self.averages[0])
            };
            self.history.advance(guess);
            self.end_step();
        }
    }

    /// Learns from the open step, which is complete, and makes the forecasts that later steps will judge.
    fn close(&mut self) {
        let value = self.history.newest();
        for horizon in Horizon::ALL {
            self.mixtures[horizon as usize].learn(self.steps, value);
            let (every, limit) = horizon.judged();
            let target = self.steps + horizon.steps() as u32;
            if self.mixtures[horizon as usize].is_due(target, every) {
                let points = self.points(horizon);
                self.mixtures[horizon as usize].expect(target, &points, limit);
            }
        }
        self.end_step();
        if self.fitted && self.steps >= self.next_fit {
            self.refit();
        }
    }

    fn end_step(&mut self) {
        self.averages = self.current_averages();
        self.steps += 1;
    }

    /// Fits one horizon at a step, so that no record waits for all.
    fn refit(&mut self) {
        let Some(horizon) = Horizon::ALL.get(usize::from(self.refitted)).copied() else {
            self.refitted = 0;
            self.next_fit = self.steps + (self.steps / 7).min(DAY as u32);
            return;
        };
        let fit = Regression::fit(&self.history.tail(usize::MAX), self.history.index(), horizon.steps());
        self.fits[horizon as usize] = fit.map(Box::new);
        self.refitted += 1;
    }

    fn current_averages(&self) -> [f64; 3] {
        let value = self.history.newest();
        let mut averages = self.averages;
        averages.iter_mut().zip(PACES).for_each(|(average, pace)| *average += pace * (value - *average));
        averages
    }

    /// The point forecasts behind a forecast.
    pub(crate) fn points(&self, horizon: Horizon) -> [f64; FORECASTS] {
        let newest = self.history.newest();
        let [fast, medium, slow] = self.current_averages();
        let ahead = horizon.steps();
        let yesterday = DAY - ahead;
        let around = (yesterday.saturating_sub(4)..=yesterday + 4).filter_map(|lag| self.history.lag(lag));
        let (sum, count) = around.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
        let known = self.history.len() > yesterday;
        let fit = self.fits[horizon as usize]
            .as_ref()
            .and_then(|fit| fit.predict(&self.history.tail(REACH + 1), self.history.index(), ahead));
        [
            newest,
            fast,
            self.history.lag(yesterday).unwrap_or(newest),
            if known { sum / count } else { newest },
            medium,
            slow,
            fit.unwrap_or(fast),
        ]
    }

    /// The forecast for `horizon` after the newest step.
    #[must_use]
    pub fn forecast(&self, horizon: Horizon) -> Forecast {
        self.mix(horizon, &self.points(horizon))
    }

    pub(crate) fn mix(&self, horizon: Horizon, points: &[f64; FORECASTS]) -> Forecast {
        let quantiles = self.mixtures[horizon as usize].quantiles(points);
        Forecast { ahead_seconds: horizon.seconds(), quantiles }
    }

    /// Learns what became of point forecasts from someone who watched.
    pub(crate) fn learn(&mut self, horizon: Horizon, points: &[f32; FORECASTS], actual: f64) {
        self.mixtures[horizon as usize].follow(points, actual);
    }

    /// The course of its last day.
    pub(super) fn course(&self) -> Course<'_> {
        Course::of(&self.history)
    }

    /// The forecast that knows only the time of day: yesterday around the same time.
    #[must_use]
    pub fn scheduled(&self, horizon: Horizon) -> Forecast {
        self.alone(horizon, SCHEDULED)
    }

    /// Yesterday at the same time, with quantiles of its own recent errors: the rival to beat.
    #[must_use]
    pub fn seasonal_naive(&self, horizon: Horizon) -> Forecast {
        self.alone(horizon, YESTERDAY)
    }

    fn alone(&self, horizon: Horizon, forecast: usize) -> Forecast {
        let point = self.points(horizon)[forecast];
        let quantiles = self.mixtures[horizon as usize].quantiles_of(forecast, point);
        Forecast { ahead_seconds: horizon.seconds(), quantiles }
    }

    /// Steps of five minutes seen so far, with the open one.
    #[must_use]
    pub fn steps(&self) -> u32 {
        self.steps + 1
    }

    /// The demand of the newest step, in the unit of the records.
    #[must_use]
    pub fn newest(&self) -> f64 {
        self.history.newest()
    }

    /// The usual demand over the last day or so.
    #[must_use]
    pub fn usual(&self) -> f64 {
        self.current_averages()[2]
    }

    /// The memory it holds without the fitted regressions, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let mixtures: usize = self.mixtures.iter().map(Mixture::heap_bytes).sum();
        size_of::<Self>() + self.history.heap_bytes() + mixtures
    }

    /// Whether what was read back is within the limits.
    pub(crate) fn is_sound(&self) -> bool {
        let mixtures = Horizon::ALL.iter().zip(&self.mixtures);
        self.history.is_sound()
            && self.steps < u32::MAX / 2
            && self.averages.iter().all(|average| average.is_finite())
            && mixtures.into_iter().all(|(horizon, mixture)| mixture.is_sound(horizon.judged().1))
            && self.fits.iter().flatten().all(|fit| fit.is_sound())
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::STEP_MICROS;
    use super::*;

    fn fed(days: i64, demand: impl Fn(i64) -> f64) -> Forecaster {
        let mut forecaster = Forecaster::new(0, demand(0), true);
        for step in 1..days * 288 {
            forecaster.record(step * STEP_MICROS, demand(step)).unwrap();
        }
        forecaster
    }

    #[test]
    fn a_saved_forecaster_goes_on_as_if_nothing_happened() {
        let demand = |step: i64| (step * 7919 % 101) as f64;
        let mut kept = fed(3, demand);
        let mut restored: Forecaster = serde_json::from_str(&serde_json::to_string(&kept).unwrap()).unwrap();
        assert!(restored.is_sound());
        for step in 3 * 288..4 * 288 {
            kept.record(step * STEP_MICROS, demand(step));
            restored.record(step * STEP_MICROS, demand(step));
        }
        assert_eq!(kept.forecast(Horizon::Medium), restored.forecast(Horizon::Medium));
    }

    #[test]
    fn a_gap_is_bridged_and_a_long_one_starts_anew() {
        let mut forecaster = fed(2, |_| 4.0);
        assert_eq!(forecaster.record((2 * 288 + 99) * STEP_MICROS, 4.0), Some(100));
        assert!((forecaster.forecast(Horizon::Immediate).median() - 4.0).abs() < 0.01);
        assert_eq!(forecaster.record(i64::MAX, 9.0), Some(0));
        assert_eq!((forecaster.steps(), forecaster.newest()), (1, 9.0));
    }
}
