//! A peak that returns at the same time of the day, such as a backup: every night, or on some days of the week.
use serde::{Deserialize, Serialize};

use super::{
    cadence::{DAY, HOUR, MINUTE},
    excursion::Excursion,
};

/// A peak is expected once it has come this often.
const MIN_OCCURRENCES: u8 = 3;
/// The number of occurrences over which time, height and duration are averaged.
const WINDOW: u8 = 16;
/// Time and height may differ by this many of their mean deviations, and always by the minimum below.
const TOLERANCE_DEVIATIONS: f64 = 5.0;
const MIN_TIME_TOLERANCE: f64 = 10.0 * MINUTE;
const MIN_HEIGHT_TOLERANCE: f64 = 0.25;
/// The highest accepted probability that peaks at random times have formed the routine.
const MAX_CHANCE: f64 = 1e-4;
/// More frequent peaks are a part of the ordinary course, which the tails learn.
const MAX_PEERS_PER_DAY: f32 = 4.0;
const WEEKS_AGO: u32 = 1 << 7 | 1 << 14 | 1 << 21;

/// A moving mean, with the mean deviation from it.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Estimate {
    mean: f32,
    deviation: f32,
}

impl Estimate {
    fn new(mean: f64, deviation: f64) -> Self {
        Self { mean: mean as f32, deviation: deviation as f32 }
    }

    fn update(&mut self, error: f64, count: u8) {
        self.mean += error as f32 / f32::from(count);
        self.deviation += (error.abs() as f32 - self.deviation) / f32::from(count);
    }

    fn tolerance(self) -> f64 {
        TOLERANCE_DEVIATIONS * f64::from(self.deviation)
    }
}

/// The default is an unused entry.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Routine {
    /// Seconds after midnight.
    start: Estimate,
    height: Estimate,
    duration: f32,
    /// The day of the nearest occurrence, counted from 1970.
    today: i32,
    /// Bit `n` is set if the peak came `n` days ago.
    came: u32,
    /// Bit `n` is set if its time passed without it `n` days ago.
    missed: u32,
    /// Peaks of a similar height at other times, those of them without a routine, and the days in which they came. All
    /// three decay.
    peers: f32,
    strays: f32,
    days: f32,
    occurrences: u8,
    /// How often in a row it was due and did not come or end, and how often it came with another height or duration.
    absences: u8,
    odd_sizes: u8,
    pub(super) was_established: bool,
    /// Whether today's occurrence has been judged, or cannot be.
    pub(super) is_settled: bool,
}

impl Routine {
    pub(super) fn new(first: Excursion) -> Self {
        Self {
            start: Estimate::new(first.start.rem_euclid(DAY), MIN_TIME_TOLERANCE),
            height: Estimate::new(first.height, MIN_HEIGHT_TOLERANCE * first.height.abs() / 2.0),
            duration: first.duration as f32,
            today: (first.start / DAY).floor() as i32,
            came: 1,
            occurrences: 1,
            is_settled: true,
            ..Self::default()
        }
    }

    pub(super) fn is_used(&self) -> bool {
        self.occurrences > 0
    }

    /// Moves on to the occurrence that is nearest to `local`. A peak that has stayed away for long is forgotten.
    pub(super) fn advance(&mut self, local: f64) {
        let days = (self.lateness(local) / DAY).round() as i32;
        // A late reading, or a clock that is not set yet, must not erase what is known.
        if days == 0 || (days < 0 && self.was_established) {
            return;
        }
        let shift = |bits: u32| bits.checked_shl(days.cast_unsigned()).unwrap_or(0);
        self.came = shift(self.came);
        self.missed = shift(self.missed);
        self.today = self.today.saturating_add(days);
        self.is_settled = false;
        let kept = 1.0 - 1.0 / f32::from(WINDOW);
        self.peers *= kept;
        self.strays *= kept;
        self.days = self.days * kept + 1.0;
        if self.came.trailing_zeros() > if self.occurrences < MIN_OCCURRENCES { 7 } else { 21 } {
            *self = Self::default();
        }
    }

    /// Returns how long after today's usual start `local` is.
    pub(super) fn lateness(&self, local: f64) -> f64 {
        local - f64::from(self.today) * DAY - f64::from(self.start.mean)
    }

    pub(super) fn time_tolerance(&self) -> f64 {
        self.start.tolerance().clamp(MIN_TIME_TOLERANCE, HOUR)
    }

    pub(super) fn height(&self) -> f64 {
        self.height.mean.into()
    }

    pub(super) fn height_tolerance(&self) -> f64 {
        self.height.tolerance().max(MIN_HEIGHT_TOLERANCE * self.height().abs())
    }

    pub(super) fn duration(&self) -> f64 {
        self.duration.into()
    }

    /// Returns how much a table loses with this entry.
    pub(super) fn worth(&self) -> f64 {
        self.height().abs() * f64::from(self.occurrences)
    }

    /// Returns whether `excursion` has the direction of this routine, and starts at its time or while it usually runs.
    pub(super) fn covers(&self, excursion: Excursion) -> bool {
        let tolerance = self.time_tolerance();
        let running = if self.came & 1 == 1 { self.duration() } else { 0.0 };
        excursion.height * self.height() > 0.0
            && (-tolerance..=tolerance + running).contains(&self.lateness(excursion.start))
    }

    /// Returns whether `excursion` starts within the least tolerance of the usual time.
    pub(super) fn is_punctual(&self, excursion: Excursion) -> bool {
        self.lateness(excursion.start).abs() <= MIN_TIME_TOLERANCE
    }

    /// Returns whether `excursion` is large enough to be taken for this peak.
    pub(super) fn resembles(&self, excursion: Excursion) -> bool {
        excursion.height / self.height() > 1.0 / 3.0
    }

    fn days_unlike_last_week(&self) -> u32 {
        ((self.came & (self.missed >> 7)) | (self.missed & (self.came >> 7))).count_ones()
    }

    /// Returns whether the peak is known not to come on this day of the week.
    pub(super) fn has_day_off(&self) -> bool {
        self.came & WEEKS_AGO == 0 && (self.missed & WEEKS_AGO).count_ones() > 1
    }

    /// Returns whether the peak comes nearly every day, or on the same days of nearly every week.
    pub(super) fn is_regular(&self) -> bool {
        let like_last_week = self.came & (self.came >> 7);
        3 * self.missed.count_ones() <= self.came.count_ones()
            || 3 * self.days_unlike_last_week() <= like_last_week.count_ones()
    }

    /// Returns whether the peak has come too often to be chance, among readings that are `interval` apart.
    pub(super) fn is_established(&self, interval: f64) -> bool {
        let window = (2.0 * self.time_tolerance()).max(interval) / DAY;
        let came = self.came.count_ones();
        // Each day without the peak was a further opportunity for chance.
        let opportunities = f64::from(came + self.missed.count_ones()) / f64::from(came);
        let chance = f64::from(self.strays / self.days) * window * opportunities;
        came >= MIN_OCCURRENCES.into()
            && self.is_regular()
            && self.peers <= MAX_PEERS_PER_DAY * self.days
            && chance.powi(came.min(6).cast_signed() - 1) < MAX_CHANCE
    }

    /// Returns whether the peak should come today, judging by the same day of earlier weeks.
    fn is_due(&self) -> bool {
        let came = (self.came & WEEKS_AGO).count_ones();
        let is_mostly_there = self.came.count_ones() > 2 * self.missed.count_ones();
        // A peak that is shorter than the sampling interval is often missed. Each time makes two unlike days.
        let is_reliable = self.days_unlike_last_week() < 2 * u32::from(MIN_OCCURRENCES) - 1;
        is_reliable
            && self.absences < MIN_OCCURRENCES
            && (came >= 2 || (is_mostly_there && (came == 1 || self.missed & WEEKS_AGO == 0)))
    }

    pub(super) fn add_occurrence(&mut self, excursion: Excursion) {
        self.is_settled = true;
        if self.came & 1 == 1 {
            return;
        }
        self.came |= 1;
        self.missed &= !1;
        self.absences = 0;
        self.occurrences = self.occurrences.saturating_add(1).min(WINDOW);
        self.start.update(self.lateness(excursion.start), self.occurrences);
        // One odd night must not become the usual one, but three must.
        let error = excursion.height - self.height();
        let tolerance = self.height_tolerance();
        let duration = (excursion.duration as f32).max(self.duration / 2.0).min(2.0 * self.duration);
        let is_odd = error.abs() > tolerance || duration != excursion.duration as f32;
        self.odd_sizes = if is_odd { self.odd_sizes.saturating_add(1) } else { 0 };
        if self.odd_sizes < MIN_OCCURRENCES {
            self.height.update(error.max(-tolerance).min(tolerance), self.occurrences);
            self.duration += (duration - self.duration) / f32::from(self.occurrences.min(MIN_OCCURRENCES));
        } else {
            self.height = Self::new(excursion).height;
            self.duration = excursion.duration as f32;
        }
    }

    /// Returns whether the peak was due.
    pub(super) fn add_absence(&mut self) -> bool {
        let was_due = self.is_due();
        self.is_settled = true;
        self.missed |= 1;
        self.absences = self.absences.saturating_add(was_due.into());
        was_due
    }

    /// Counts a peak that may never end as an excursion, and gives the routine up if that continues.
    pub(super) fn add_overrun(&mut self) {
        self.absences = self.absences.saturating_add(1);
        if self.absences >= MIN_OCCURRENCES {
            *self = Self::default();
        }
    }

    /// Counts an `excursion` at another time, unless it is clearly smaller.
    pub(super) fn add_peer(&mut self, excursion: Excursion, is_stray: bool) {
        if self.is_used() && excursion.height / self.height() > 0.5 {
            self.peers += 1.0;
            self.strays += f32::from(is_stray);
        }
    }
}
