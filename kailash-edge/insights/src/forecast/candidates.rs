//! The simple forecasts that a backtest weights.
//!
//! Each continues a moving median, or takes the median of similar times, shifted by how much a level has changed since.

use super::{
    Calendar, DAY, HOUR, median,
    training::{DAY_LEVEL, HOUR_LEVEL, LEVELS, Levels, QUARTER_DAY_LEVEL, TrainingRow, TrainingSeries},
};

/// What makes an earlier time similar.
#[derive(Clone, Copy, PartialEq)]
enum Season {
    MinuteOfHour,
    TimeOfDay,
    /// The time of day, on working days or on days off.
    KindOfDay,
    Weekday,
}

/// A season without similar times repeats the candidates of the one before it.
const SEASONS: [Season; 4] = [Season::MinuteOfHour, Season::TimeOfDay, Season::KindOfDay, Season::Weekday];

/// The most similar times of a season, and the most periods to search for them.
const SIMILAR_TIMES: usize = 7;
const SEARCH_PERIODS: i64 = 42;

/// The levels by which a season is shifted.
const SHIFTS: [usize; 4] = [0, HOUR_LEVEL, QUARTER_DAY_LEVEL, DAY_LEVEL];

/// For each level, the candidate of a season with the closest shift.
const FLAT_SHIFTS: [usize; LEVELS] = [2, 2, 3, 4, 5];

/// A season offers the median of its similar times, the latest of them, and the shifts.
const PER_SEASON: usize = SHIFTS.len() + 2;
pub(super) const CANDIDATES: usize = LEVELS + SEASONS.len() * PER_SEASON;

/// The most that a shift is enlarged for a busier time.
const MAX_SHIFT_RATIO: f64 = 1.5;

/// The number of usual deviations between days that make a level new.
const NEW_LEVEL_DEVIATIONS: f64 = 6.0;

impl Season {
    fn class(self, calendar: &Calendar, local: i64) -> i64 {
        match self {
            Self::MinuteOfHour | Self::TimeOfDay => 0,
            Self::KindOfDay => calendar.is_working_day(local).into(),
            Self::Weekday => calendar.weekday(local),
        }
    }

    /// Returns the levels at the times that resemble `local`, backwards from `until`.
    fn similar(self, series: &TrainingSeries, local: i64, until: i64) -> Vec<Levels> {
        let period = if self == Self::MinuteOfHour { HOUR } else { DAY };
        let latest = until - (until - local).rem_euclid(period);
        let oldest = series.rows.first().map_or(0, |row| row.local);
        let class = self.class(series.calendar, local);
        (0..SEARCH_PERIODS)
            .map(|count| latest - count * period)
            .take_while(|time| *time >= oldest)
            .filter(|time| self.class(series.calendar, *time) == class)
            .filter_map(|time| series.levels_at(time))
            .take(SIMILAR_TIMES)
            .collect()
    }
}

/// All candidates for one time.
pub(super) struct CandidateSet {
    pub(super) values: [f64; CANDIDATES],
    /// How much similar days differ at that time.
    pub(super) spread: f64,
}

/// A row from which forecasts start. They use no later row.
pub(super) struct ForecastOrigin<'a> {
    series: &'a TrainingSeries<'a>,
    row: &'a TrainingRow,
    levels: Levels,
    similar: [Vec<Levels>; SEASONS.len()],
    /// Whether the series has left the level of a season's similar times. That is too rare for a backtest to learn.
    is_outdated: [bool; SEASONS.len()],
}

impl<'a> ForecastOrigin<'a> {
    pub(super) fn new(series: &'a TrainingSeries<'a>, row: &'a TrainingRow) -> Self {
        let similar = SEASONS.map(|season| season.similar(series, row.local, row.local - 1));
        let mut levels = row.levels;
        let mut is_outdated = [false; SEASONS.len()];
        if !series.calendar.is_holiday(row.local) && !series.calendar.is_holiday(row.local - DAY) {
            is_outdated = outdated_seasons(row, &similar, DAY_LEVEL);
            // The median of a day shows a step only after twelve hours. Unlike a peak, a step stays flat.
            let plateau = levels[HOUR_LEVEL];
            let is_flat = levels[..HOUR_LEVEL]
                .iter()
                .all(|level| (level - plateau).abs() < (levels[DAY_LEVEL] - plateau).abs() / 10.0);
            if is_flat && matches!(outdated_seasons(row, &similar, HOUR_LEVEL), [_, true, true, _]) {
                levels[HOUR_LEVEL..].fill(plateau);
                is_outdated.fill(true);
            }
        }
        Self { series, row, levels, similar, is_outdated }
    }

    /// Returns how far the series moves if a recent step proves temporary, or 0.
    pub(super) fn step_back(&self) -> f64 {
        self.row.levels[DAY_LEVEL] - self.levels[DAY_LEVEL]
    }

    /// Returns the candidates for a local time.
    pub(super) fn candidates(&self, local: i64) -> CandidateSet {
        let now = &self.levels;
        let mut set = CandidateSet { values: [0.0; CANDIDATES], spread: 0.0 };
        set.values[..LEVELS].copy_from_slice(now);
        let mut values = [now[HOUR_LEVEL]; PER_SEASON];
        let mut days = Vec::new();
        for (index, (season, starts)) in SEASONS.into_iter().zip(&self.similar).enumerate() {
            let ends = season.similar(self.series, local, self.row.local);
            if let Some(latest) = ends.first() {
                let usual = median_of(ends.len(), |rank| ends[rank][0]);
                values = [usual; PER_SEASON];
                values[1] = latest[0];
                let pairs = ends.len().min(starts.len());
                for (value, level) in values[2..].iter_mut().zip(SHIFTS).filter(|_| pairs > 0) {
                    let is_relative = level > 0 && self.series.has_ratios && !self.is_outdated[index];
                    *value = median_of(pairs, |rank| {
                        shift(starts[rank][level], ends[rank][0], now[level], is_relative)
                    });
                }
                if self.is_outdated[index] {
                    let shifted = values[PER_SEASON - 1];
                    values[..2].fill(shifted);
                }
                if season == Season::KindOfDay {
                    set.spread = median_of(ends.len(), |rank| (ends[rank][0] - usual).abs());
                }
            }
            set.values[LEVELS + index * PER_SEASON..][..PER_SEASON].copy_from_slice(&values);
            let has_peak = match season {
                Season::MinuteOfHour => false,
                Season::TimeOfDay => {
                    days = ends;
                    false
                }
                Season::KindOfDay => self.is_recurring_peak(ends.iter().chain(&days)),
                Season::Weekday => self.is_recurring_peak(ends.iter()),
            };
            // A short job hardly counts in a backtest, so the candidates that cannot know it would outvote it.
            if has_peak {
                for (position, value) in set.values[..LEVELS + index * PER_SEASON].iter_mut().enumerate() {
                    *value = if position < LEVELS {
                        values[FLAT_SHIFTS[position]]
                    } else {
                        values[(position - LEVELS) % PER_SEASON]
                    };
                }
            }
        }
        set
    }

    /// Returns whether the last three similar times were all far from their day's level, by about as much.
    fn is_recurring_peak<'l>(&self, times: impl Iterator<Item = &'l Levels>) -> bool {
        let mut heights = times.map(|levels| levels[0] - levels[DAY_LEVEL]);
        let Some(first) = heights.next().filter(|height| height.abs() > 3.0 * self.row.range) else {
            return false;
        };
        heights.take(2).filter(|height| (0.5..2.0).contains(&(height / first))).count() == 2
    }
}

/// Returns for each season whether `row` has left the `level` of its similar times.
fn outdated_seasons(
    row: &TrainingRow,
    similar: &[Vec<Levels>; SEASONS.len()],
    level: usize,
) -> [bool; SEASONS.len()] {
    let usual = |times: &[Levels]| median_of(times.len(), |rank| times[rank][level]);
    let [_, days, _, weeks] = similar;
    let centre = usual(days);
    let deviation = median_of(days.len(), |rank| (days[rank][level] - centre).abs());
    let tolerance = row.range + NEW_LEVEL_DEVIATIONS * deviation;
    let differs =
        |times: &[Levels]| !times.is_empty() && (row.levels[level] - usual(times)).abs() > tolerance;
    // A weekend differs from the days before it, but not from earlier weekends.
    let has_moved = days.len() > 2 && (weeks.is_empty() || differs(weeks));
    similar.each_ref().map(|times| has_moved && differs(times))
}

/// Returns what follows `now`, if `end` followed `start`.
fn shift(start: f64, end: f64, now: f64, is_relative: bool) -> f64 {
    let ratio = if is_relative && start > 0.0 { (end / start).min(MAX_SHIFT_RATIO) } else { 1.0 };
    end + (now - start) * ratio
}

fn median_of(count: usize, value: impl Fn(usize) -> f64) -> f64 {
    let mut values = [0.0; SIMILAR_TIMES];
    (0..count).for_each(|rank| values[rank] = value(rank));
    median(&mut values[..count])
}
