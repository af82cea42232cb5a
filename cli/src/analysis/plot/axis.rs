//! Computes axis ranges, ticks and labels.

use jiff::Timestamp;

/// A second and a day in microseconds.
const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

/// The allowed distances between time ticks: round fractions of a minute, an hour or a day, and longer.
const TICK_STEPS_SECONDS: [i64; 17] = [
    1, 5, 15, 30, 60, 300, 900, 1800, 3600, 10_800, 21_600, 43_200, 86_400, 172_800, 604_800, 2_592_000,
    31_536_000,
];
/// The maximum number of ticks on the time axis.
const MAX_TIME_TICKS: i64 = 10;

/// Clamps a value so that the distance between any two values is finite.
pub(super) fn clamp_value(value: f64) -> f64 {
    value.clamp(-1e300, 1e300)
}

/// Returns the range of `values` with some padding, or 0 to 1 if there are none.
pub(super) fn range(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let finite = values.filter(|value| value.is_finite()).map(clamp_value);
    let (low, high) =
        finite.fold((f64::MAX, f64::MIN), |(low, high), value| (low.min(value), high.max(value)));
    if low > high {
        return (0.0, 1.0);
    }
    let padding = ((high - low) * 0.05).max(high.abs().max(1.0) * 1e-6);
    (low - padding, high + padding)
}

/// Returns the round times at which the axis has ticks.
pub(super) fn time_ticks(from: i64, to: i64) -> Vec<i64> {
    let fits = |step: &i64| (to - from) / step < MAX_TIME_TICKS;
    let step = TICK_STEPS_SECONDS
        .map(|seconds| seconds * SECOND)
        .into_iter()
        .find(fits)
        .unwrap_or((to - from) / MAX_TIME_TICKS + 1);
    let first = from.div_euclid(step) + i64::from(from.rem_euclid(step) > 0);
    (first..).map(|count| count * step).take_while(|at| *at <= to).collect()
}

/// Formats a tick label for a time axis that covers `span` microseconds.
pub(super) fn format_time(at: i64, span: i64) -> String {
    let Ok(time) = Timestamp::from_microsecond(at) else { return String::new() };
    let pattern = match span {
        span if span >= 5 * DAY => "%Y-%m-%d",
        span if span > DAY / 24 => "%m-%d %H:%M",
        _ => "%H:%M:%S",
    };
    time.strftime(pattern).to_string()
}

/// Formats a tick label for a value axis that covers `span`, with enough digits to distinguish neighbouring ticks.
pub(super) fn format_value(value: f64, span: f64) -> String {
    if value != 0.0 && !(1e-3..1e7).contains(&value.abs()) {
        return format!("{value:.1e}");
    }
    let digits = if span >= 20.0 {
        0
    } else if span >= 2.0 {
        1
    } else if span >= 0.2 {
        2
    } else {
        3
    };
    format!("{value:.digits$}")
}

/// Splits `points` into `columns` buckets and keeps the lowest and the highest point of each, so that no peak is lost.
pub(super) fn downsample(points: &[(i64, f64)], columns: usize) -> Vec<(i64, f64)> {
    let width = points.len().div_ceil(columns).max(1);
    let columns = points.chunks(width).flat_map(|column| {
        let by_value = |left: &&(i64, f64), right: &&(i64, f64)| left.1.total_cmp(&right.1);
        let finite = || column.iter().filter(|(_, value)| value.is_finite());
        let low = finite().min_by(by_value);
        let high = finite().max_by(by_value);
        let extremes = low.into_iter().chain(high.filter(|high| low != Some(*high)));
        let mut extremes: Vec<_> = extremes.map(|(at, value)| (*at, clamp_value(*value))).collect();
        extremes.sort_by_key(|(at, _)| *at);
        extremes
    });
    columns.collect()
}

/// Reduces a band to its widest extent in each of `columns`.
pub(super) fn downsample_band(band: &[(i64, f64, f64)], columns: usize) -> Vec<(i64, f64, f64)> {
    let columns = band.chunks(band.len().div_ceil(columns).max(1));
    let corners = columns.flat_map(|column| {
        let low = column.iter().map(|(_, low, _)| *low).fold(f64::MAX, f64::min);
        let high = column.iter().map(|(.., high)| *high).fold(f64::MIN, f64::max);
        column.first().into_iter().chain(column[1..].last()).map(move |(at, ..)| (*at, low, high))
    });
    corners.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downsampling_keeps_peaks() {
        let mut points: Vec<(i64, f64)> = (0..100_000).map(|at| (at, 0.0)).collect();
        points[77_777].1 = 9.0;
        points[5].1 = f64::NAN;
        let sampled = downsample(&points, 100);
        assert!(sampled.len() <= 200 && sampled.contains(&(77_777, 9.0)));
        assert!(sampled.iter().all(|(_, value)| value.is_finite()));
    }

    #[test]
    fn time_ticks_fall_on_whole_hours_and_days() {
        let hours = |from, to| time_ticks(from, to).iter().map(|at| at / SECOND / 3600).collect::<Vec<_>>();
        assert_eq!(hours(DAY / 10, DAY), [3, 6, 9, 12, 15, 18, 21, 24]);
        assert_eq!(hours(DAY / 2, 4 * DAY + DAY / 2), [12, 24, 36, 48, 60, 72, 84, 96, 108]);
        let last_year = 9999 * 365 * DAY;
        assert!([0, 1, 7, last_year].iter().all(|to| time_ticks(-last_year, *to).len() <= 11));
    }

    #[test]
    fn a_constant_series_has_a_range_too() {
        let (low, high) = range([5.0, 5.0, f64::NAN].into_iter());
        assert!(low < 5.0 && high > 5.0);
        assert_eq!(range(std::iter::empty()), (0.0, 1.0));
        let (low, high) = range([f64::MIN, f64::MAX].into_iter());
        assert!((high - low).is_finite());
    }
}
