//! Prepares a history for fitting: local times, moving medians, and no steady trend.

use std::collections::VecDeque;

use super::{Calendar, DAY, HOUR, MINUTE, WEEK, history::TimedValue, median, quantile};

/// The windows of the moving medians, each as a time and as a least number of steps. The first is the value itself.
const WINDOWS: [(i64, i64); LEVELS] = [(1, 0), (15 * MINUTE, 3), (HOUR, 5), (6 * HOUR, 7), (DAY, 14)];
pub(super) const LEVELS: usize = 5;
pub(super) const HOUR_LEVEL: usize = 2;
pub(super) const QUARTER_DAY_LEVEL: usize = 3;
pub(super) const DAY_LEVEL: usize = 4;

/// The share of changes that may oppose a steady trend.
const TREND_EXCEPTIONS: f64 = 0.1;

/// The moving medians that end at one time.
pub(super) type Levels = [f64; LEVELS];

pub(super) struct TrainingRow {
    pub(super) at: i64,
    pub(super) local: i64,
    pub(super) levels: Levels,
    /// Twice the range of the densest half of the longest window, which a step does not widen.
    pub(super) range: f64,
}

pub(super) struct TrainingSeries<'a> {
    pub(super) calendar: &'a Calendar,
    /// Oldest first.
    pub(super) rows: Vec<TrainingRow>,
    /// The usual time between recent values.
    pub(super) step: i64,
    /// The trend per microsecond, which the rows lack. It is zero at the newest row.
    pub(super) slope: f64,
    /// Whether ratios of the rows have a meaning.
    pub(super) has_ratios: bool,
}

impl<'a> TrainingSeries<'a> {
    pub(super) fn new(mut samples: Vec<TimedValue>, calendar: &'a Calendar) -> Self {
        let mut gaps: Vec<_> =
            samples.windows(2).rev().take(63).map(|pair| (pair[1].0 - pair[0].0) as f64).collect();
        let step = (median(&mut gaps) as i64).clamp(1, 366 * DAY);
        let newest = samples.last().map_or(0, |last| last.0);
        samples.retain(|sample| newest - sample.0 <= (10 * WEEK).max(200 * step));
        let mut local = i64::MIN;
        let rows = samples.iter().map(|&(at, value)| {
            // Searches need ascending times, also in the hour that repeats in autumn.
            local = calendar.local(at).max(local + 1);
            TrainingRow { at, local, levels: [value; LEVELS], range: 0.0 }
        });
        let mut series = Self { calendar, rows: rows.collect(), step, slope: 0.0, has_ratios: false };
        series.smooth(QUARTER_DAY_LEVEL);
        series.slope = series.steady_slope(QUARTER_DAY_LEVEL);
        series.has_ratios = series.slope == 0.0 && samples.iter().all(|sample| sample.1 >= 0.0);
        for row in &mut series.rows {
            row.levels[0] += series.slope * (newest - row.at) as f64;
        }
        (1..LEVELS).for_each(|level| series.smooth(level));
        series
    }

    /// Returns the time from the oldest to the newest row.
    pub(super) fn span(&self) -> i64 {
        self.rows.first().zip(self.rows.last()).map_or(0, |(first, last)| last.at - first.at)
    }

    /// Returns the last row up to `at`.
    pub(super) fn row_until(&self, at: i64) -> Option<&TrainingRow> {
        self.rows[..self.rows.partition_point(|row| row.at <= at)].last()
    }

    /// Returns the interpolated levels at a local time, or `None` in a gap.
    pub(super) fn levels_at(&self, local: i64) -> Option<Levels> {
        let index = self.rows.partition_point(|row| row.local < local);
        let after = self.rows.get(index)?;
        if after.local == local {
            return Some(after.levels);
        }
        let before = self.rows[..index].last()?;
        let gap = after.local - before.local;
        if gap > (3 * HOUR).max(2 * self.step) {
            let is_near = |row: &&TrainingRow| (row.local - local).abs() <= (self.step / 2).max(30 * MINUTE);
            return [before, after].into_iter().find(is_near).map(|row| row.levels);
        }
        let fraction = (local - before.local) as f64 / gap as f64;
        let mut levels = before.levels;
        for (level, next) in levels.iter_mut().zip(&after.levels) {
            *level += fraction * (next - *level);
        }
        Some(levels)
    }

    fn smooth(&mut self, level: usize) {
        let (time, steps) = WINDOWS[level];
        let window = time.max(steps * self.step);
        let mut members = VecDeque::<TimedValue>::new();
        let mut sorted = Vec::new();
        for row in &mut self.rows {
            // Otherwise the dense recent values would outvote the thinned older ones.
            if members.back().is_none_or(|last| row.at - last.0 >= window / 300) {
                members.push_back((row.at, row.levels[0]));
                sorted.insert(sorted.partition_point(|other| *other < row.levels[0]), row.levels[0]);
            }
            while let Some((_, value)) = members.pop_front_if(|first| row.at - first.0 >= window) {
                sorted.remove(sorted.partition_point(|other| *other < value));
            }
            row.levels[level] = quantile(&sorted, 0.5);
            if level == DAY_LEVEL {
                let halves =
                    [0.0, 0.25, 0.5].map(|start| quantile(&sorted, start + 0.5) - quantile(&sorted, start));
                row.range = 2.0 * halves.into_iter().fold(f64::MAX, f64::min);
            }
        }
    }

    /// Returns the median slope if nearly all changes have its sign, and otherwise 0.
    fn steady_slope(&self, level: usize) -> f64 {
        let Some(newest) = self.rows.last() else { return 0.0 };
        let span = self.span();
        // Changes over whole weeks or days leave out their patterns.
        let (lag, level) = match span / DAY {
            21.. => (WEEK, level),
            3.. => (DAY, level),
            1.. => (DAY, 0),
            _ => (span / 4 + 1, 0),
        };
        let stride = (span - lag).min((3 * WEEK).max(21 * self.step)) / 100;
        let slopes = (0..100).filter_map(|index| {
            let row = self.row_until(newest.at - index * stride)?;
            Some((row.levels[level] - self.levels_at(row.local - lag)?[level]) / lag as f64)
        });
        let mut slopes: Vec<_> = slopes.collect();
        let slope = median(&mut slopes);
        let is_steady =
            quantile(&slopes, TREND_EXCEPTIONS) > 0.0 || quantile(&slopes, 1.0 - TREND_EXCEPTIONS) < 0.0;
        if is_steady { slope } else { 0.0 }
    }
}
