//! When something runs out: "full in 3 h", between which times, or why nobody can say.

use serde::Serialize;

use super::{
    Point,
    points::{median, scale},
    text::duration,
    trend::{Direction, trend},
};

/// How many times the length of the past a forecast may reach ahead.
const REACH: f64 = 5.0;

/// When a metric reaches its limit. Times are in seconds from the last point.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Forecast {
    /// If it goes on as it did.
    In {
        /// Most likely.
        seconds: f64,
        /// Not before, with a probability of about 97 %.
        earliest: f64,
        /// Not after, as surely; none if it may take for ever.
        latest: Option<f64>,
    },
    /// It is there.
    Reached,
    /// Nobody can say.
    None(NoForecast),
}

/// Why there is no forecast.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NoForecast {
    /// Fewer than ten points since the metric last jumped.
    TooFewPoints,
    /// Its ups and downs may be chance.
    NoTrend,
    /// It goes the other way.
    GoesAway,
    /// The limit is further ahead than the past can tell.
    TooFarAhead,
}

/// When `points`, which are in order, reach `limit` from below. Only what came after the last jump counts, such as when
/// somebody cleaned up.
#[must_use]
pub fn exhaustion(points: &[Point], limit: f64) -> Forecast {
    let recent = &points[last_jump(points)..];
    let Some(trend) = trend(recent) else { return Forecast::None(NoForecast::TooFewPoints) };
    if trend.level >= limit {
        return Forecast::Reached;
    }
    match trend.direction {
        Direction::Stable => return Forecast::None(NoForecast::NoTrend),
        Direction::Decreasing => return Forecast::None(NoForecast::GoesAway),
        Direction::Increasing => {}
    }
    let after =
        |slope: f64, way: f64| (slope > 0.0).then(|| way.max(0.0) / slope).filter(|time| time.is_finite());
    let way = limit - trend.level;
    match after(trend.slope, way) {
        Some(seconds) if seconds <= trend.seconds * REACH => {
            let [slow, fast] = trend.slope_interval;
            // The line is where most values are; one of them may be there sooner or later.
            let earliest = after(fast, way - trend.stray).unwrap_or(0.0);
            Forecast::In { seconds, earliest, latest: after(slow, way + trend.stray) }
        }
        _ => Forecast::None(NoForecast::TooFarAhead),
    }
}

/// The place of the first point after the last jump: a step that is out of all proportion to the others and lasts.
fn last_jump(points: &[Point]) -> usize {
    let scale = scale(points);
    let values: Vec<f64> = points.iter().map(|point| point.value / scale).collect();
    let steps: Vec<f64> = values.windows(2).map(|pair| pair[1] - pair[0]).collect();
    let usual = median(&mut steps.clone());
    let apart = median(&mut steps.iter().map(|step| (step - usual).abs()).collect::<Vec<_>>());
    let lasts = |place: usize, step: f64| {
        let before = median(&mut values[place.saturating_sub(4)..=place].to_vec());
        let after = median(&mut values[place + 1..values.len().min(place + 6)].to_vec());
        (after - before) / step > 0.5
    };
    let jump =
        |(place, step): (usize, &f64)| (step - usual).abs() > (apart * 10.0).max(0.02) && lasts(place, *step);
    steps.iter().enumerate().rfind(|step| jump(*step)).map_or(0, |(place, _)| place + 1)
}

impl std::fmt::Display for Forecast {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::In { seconds, earliest, latest: Some(latest) } => {
                let between = (duration(*earliest), duration(*latest));
                write!(f, "in {} (between {} and {})", duration(*seconds), between.0, between.1)
            }
            Self::In { seconds, earliest, latest: None } => {
                write!(f, "in {} (not before {}, maybe never)", duration(*seconds), duration(*earliest))
            }
            Self::Reached => f.write_str("now"),
            Self::None(why) => write!(f, "no forecast: {why}"),
        }
    }
}

impl std::fmt::Display for NoForecast {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::TooFewPoints => "too few points since it last jumped",
            Self::NoTrend => "no trend that couldn't be chance",
            Self::GoesAway => "it moves away from the limit",
            Self::TooFarAhead => "the limit is too far ahead for the time that was seen",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::trend::tests::{each_minute, noise},
        *,
    };

    #[test]
    fn a_disk_that_fills_is_full_when_it_says() {
        let mut noise = noise(2);
        let points = each_minute(120, |at| 0.4 + at * 0.002 + noise() * 0.01);
        let Forecast::In { seconds, earliest, latest: Some(latest) } = exhaustion(&points, 1.0) else {
            panic!("{:?}", exhaustion(&points, 1.0))
        };
        let truth = (1.0 - 0.4 - 119.0 * 0.002) / 0.002 * 60.0;
        assert!((seconds - truth).abs() < truth * 0.05, "{seconds} for {truth}");
        assert!(earliest < truth && truth < latest && latest < truth * 1.2);
    }

    #[test]
    fn a_forecast_reads_like_a_sentence() {
        let forecast = Forecast::In { seconds: 10_800.0, earliest: 9000.0, latest: Some(14_400.0) };
        assert_eq!(forecast.to_string(), "in 3 h (between 2 h 30 min and 4 h)");
        let forecast = Forecast::In { seconds: 10_800.0, earliest: 9000.0, latest: None };
        assert_eq!(forecast.to_string(), "in 3 h (not before 2 h 30 min, maybe never)");
        assert!(Forecast::None(NoForecast::NoTrend).to_string().starts_with("no forecast: no trend"));
    }

    #[test]
    fn only_what_came_after_the_last_cleaning_counts() {
        let mut noise = noise(6);
        let used = |at: f64| if at < 100.0 { 0.5 + at * 0.004 } else { 0.1 + (at - 100.0) * 0.004 };
        let points = each_minute(200, |at| used(at) + noise() * 0.005);
        let Forecast::In { seconds, .. } = exhaustion(&points, 1.0) else { panic!("there is a trend") };
        let truth = (0.9 - 99.0 * 0.004) / 0.004 * 60.0;
        assert!((seconds - truth).abs() < truth * 0.1, "{seconds} for {truth}");
    }

    #[test]
    fn where_nobody_can_say_nothing_is_said() {
        let mut noise = noise(9);
        let why = |points: &[Point]| match exhaustion(points, 1.0) {
            Forecast::None(why) => why,
            other => panic!("{other}"),
        };
        assert_eq!(why(&[]), NoForecast::TooFewPoints);
        assert_eq!(why(&each_minute(100, |_| 0.5 + noise() * 0.1)), NoForecast::NoTrend);
        assert_eq!(why(&each_minute(100, |at| 0.9 - at * 0.001)), NoForecast::GoesAway);
        assert_eq!(why(&each_minute(100, |at| 0.1 + at * 1e-5)), NoForecast::TooFarAhead);
        assert_eq!(exhaustion(&each_minute(100, |at| 0.1 + at * 0.01), 1.0), Forecast::Reached);
    }
}
