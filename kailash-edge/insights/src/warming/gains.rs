//! Measures the time that warming saves, by comparing the durations of cold and warmed uses.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Decision, predict::MAX_EDGES};

/// How long a name counts as warm after it was warmed or used, in microseconds.
const WARM_MICROS: i64 = 300_000_000;

/// A name that was used within this time needs no warming, in microseconds.
const IN_USE_MICROS: i64 = 60_000_000;

/// The number and mean duration of measured uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct MeanDuration {
    count: u64,
    mean: f64,
}

impl MeanDuration {
    fn record(&mut self, seconds: f64) {
        self.count = self.count.saturating_add(1);
        self.mean += (seconds - self.mean) / self.count as f64;
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct NameStats {
    used: Option<i64>,
    warmed: Option<i64>,
    /// The interval in which the policy schedules the name for reloading.
    #[serde(rename = "again")]
    reload_window: Option<(i64, i64)>,
    cold: MeanDuration,
    warm: MeanDuration,
    /// The start time of the last use after a pause, and whether it was warm. Set until its duration is recorded.
    #[serde(rename = "under_way")]
    unmeasured_use: Option<(i64, bool)>,
}

/// The warming statistics of each name, and their totals.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct GainsTracker {
    #[serde(rename = "known")]
    stats: BTreeMap<Box<str>, NameStats>,
    gains: Gains,
}

/// Totals of the warming so far, and the time that it saved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Gains {
    /// The number of successful warming attempts.
    pub warmed: u64,
    /// The number of failed warming attempts.
    pub failed: u64,
    /// The total time spent on warming, in seconds.
    pub warming_seconds: f64,
    /// The number of uses that were warmed in advance.
    pub warm_uses: u64,
    /// The number of uses after a pause that were not warmed.
    pub cold_uses: u64,
    /// The time that warm uses saved over cold uses of the same name, in seconds; negative if they were slower. Counts
    /// only measured uses, and only names with measurements of both kinds.
    pub saved_seconds: f64,
}

impl GainsTracker {
    /// Records a use and the policy's decision for the time until the next one. `seconds` is the duration of the use,
    /// or 0 if it is not known [yet](Self::record_duration).
    pub(super) fn record_use(&mut self, name: &str, at: i64, seconds: f64, next: Decision) {
        let stats = self.stats_mut(name);
        // Concurrent uses may be recorded in any order.
        let recent_use = stats.used.filter(|last| at.abs_diff(*last) <= WARM_MICROS.unsigned_abs());
        let warmed =
            stats.warmed.is_some_and(|warmed_at| (0..=WARM_MICROS).contains(&at.saturating_sub(warmed_at)));
        stats.used = Some(recent_use.map_or(at, |last| last.max(at)));
        stats.warmed = None;
        stats.reload_window = (!next.prewarm.is_zero()).then(|| {
            let [prewarm, keep_alive] = [next.prewarm, next.keep_alive]
                .map(|time| i64::try_from(time.as_micros()).unwrap_or(i64::MAX));
            let from = at.saturating_add(prewarm);
            (from, from.saturating_add(keep_alive))
        });
        // A use shortly after another one is warm regardless of warming, so it does not count.
        if recent_use.is_some() {
            return;
        }
        stats.unmeasured_use = Some((at, warmed));
        if warmed {
            self.gains.warm_uses += 1;
        } else {
            self.gains.cold_uses += 1;
        }
        self.record_duration(name, at, seconds);
    }

    /// Records the duration of the use that started at `at`.
    pub(super) fn record_duration(&mut self, name: &str, at: i64, seconds: f64) {
        let Some(stats) = self.stats.get_mut(name) else { return };
        let Some((_, warmed)) = stats.unmeasured_use.filter(|(started, _)| *started == at && seconds > 0.0)
        else {
            return;
        };
        stats.unmeasured_use = None;
        if !warmed {
            stats.cold.record(seconds);
            return;
        }
        stats.warm.record(seconds);
        if stats.cold.count > 0 {
            self.gains.saved_seconds += stats.cold.mean - seconds;
        }
    }

    /// Returns whether a name was used so recently that it needs no warming.
    pub(super) fn is_in_use(&self, name: &str, now: i64) -> bool {
        let used = self.stats.get(name).and_then(|stats| stats.used);
        used.is_some_and(|last| (0..=IN_USE_MICROS).contains(&now.saturating_sub(last)))
    }

    /// Records a warming attempt that took `seconds`, or a failed attempt if that is `None`.
    pub(super) fn record_warming(&mut self, name: &str, at: i64, seconds: Option<f64>) {
        let Some(seconds) = seconds else {
            self.gains.failed += 1;
            return;
        };
        self.stats_mut(name).warmed = Some(at);
        self.gains.warmed += 1;
        self.gains.warming_seconds += seconds;
    }

    /// Returns the names that the policy schedules for loading at `now`.
    pub(super) fn due(&self, now: i64) -> impl Iterator<Item = &str> {
        let due = move |stats: &NameStats| {
            stats.reload_window.is_some_and(|(from, until)| (from..=until).contains(&now))
        };
        self.stats.iter().filter(move |(_, stats)| due(stats)).map(|(name, _)| &**name)
    }

    /// Returns the mean cold and warm duration, in seconds, of each name for which both are measured.
    pub(super) fn mean_durations(&self) -> impl Iterator<Item = (&str, f64, f64)> {
        let measured = self.stats.iter().filter(|(_, stats)| stats.cold.count > 0 && stats.warm.count > 0);
        measured.map(|(name, stats)| (&**name, stats.cold.mean, stats.warm.mean))
    }

    pub(super) fn gains(&self) -> Gains {
        self.gains
    }

    pub(super) fn is_valid(&self) -> bool {
        let finite = |stats: &NameStats| stats.cold.mean.is_finite() && stats.warm.mean.is_finite();
        self.stats.len() <= MAX_EDGES
            && self.stats.values().all(finite)
            && self.gains.saved_seconds.is_finite()
            && self.gains.warming_seconds.is_finite()
    }

    /// Returns the statistics of `name`, and inserts them if needed. At the limit, evicts the least recently used name.
    fn stats_mut(&mut self, name: &str) -> &mut NameStats {
        if !self.stats.contains_key(name) && self.stats.len() >= MAX_EDGES {
            let oldest = self.stats.iter().min_by_key(|(_, stats)| stats.used.max(stats.warmed));
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                self.stats.remove(&oldest);
            }
        }
        let empty = NameStats {
            used: None,
            warmed: None,
            reload_window: None,
            cold: MeanDuration::default(),
            warm: MeanDuration::default(),
            unmeasured_use: None,
        };
        self.stats.entry(name.into()).or_insert(empty)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const HOUR: i64 = 3_600_000_000;
    const STAY_LOADED: Decision = Decision { prewarm: Duration::ZERO, keep_alive: Duration::from_secs(600) };

    #[test]
    fn warm_use_saves_the_difference_to_the_cold_mean() {
        let mut tracker = GainsTracker::default();
        tracker.record_use("report", 0, 2.0, STAY_LOADED);
        tracker.record_use("report", 1, 0.1, STAY_LOADED);
        tracker.record_warming("report", HOUR, Some(1.5));
        tracker.record_use("report", HOUR + 1, 0.0, STAY_LOADED);
        assert!(tracker.is_in_use("report", HOUR + 2) && !tracker.is_in_use("report", 2 * HOUR));
        tracker.record_duration("report", HOUR, 9.0);
        tracker.record_duration("report", HOUR + 1, 0.5);
        tracker.record_duration("report", HOUR + 1, 9.0);
        let gains = tracker.gains();
        assert_eq!((gains.warm_uses, gains.cold_uses, gains.saved_seconds), (1, 1, 1.5));
        assert_eq!(tracker.mean_durations().collect::<Vec<_>>(), [("report", 2.0, 0.5)]);
    }

    #[test]
    fn name_is_due_only_within_its_reload_window() {
        let mut tracker = GainsTracker::default();
        let reload = Decision { prewarm: Duration::from_secs(3600), keep_alive: Duration::from_secs(600) };
        tracker.record_use("report", 0, 0.0, reload);
        assert_eq!(tracker.due(HOUR - 1).count(), 0);
        assert_eq!(tracker.due(HOUR).collect::<Vec<_>>(), ["report"]);
        assert_eq!(tracker.due(2 * HOUR).count(), 0);
    }
}
