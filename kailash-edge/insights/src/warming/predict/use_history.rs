//! Estimates the probability of a use within a horizon, from the times of day of past uses and the pauses between them.
//!
//! Both estimates are histograms whose bin is exactly the requested window, so that no bin boundary splits a pattern.
//! The first counts the previous days with a use in this window. The second counts the pauses that lasted as long as
//! the current one and then ended within the horizon. Each day and each pause is a trial. One additional trial
//! contributes the probability for uses without any pattern (a Poisson process).

use std::{collections::VecDeque, fmt};

use serde::{Deserialize, Serialize};

/// A day in microseconds.
pub(super) const DAY: i64 = 86_400_000_000;
const HOUR: i64 = DAY / 24;
/// Uses that are at most this far apart belong to one session.
const SESSION_GAP: i64 = 60_000_000;
/// The number of sessions that are stored.
const MAX_SESSIONS: usize = 128;
/// The maximum number of past days that are considered.
const MAX_LOOKBACK_DAYS: i32 = 28;
/// The decay factors of the trial weights, per day and per pause.
const DAY_DECAY: f64 = 0.9;
const PAUSE_DECAY: f64 = 0.95;
/// The weight multiplier for days with the same weekday.
const SAME_WEEKDAY_WEIGHT: f64 = 3.0;

/// The time range of a prediction, in microseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct PredictionWindow {
    pub(super) now: i64,
    /// How far ahead to predict, at most a day.
    pub(super) horizon: i64,
    /// The maximum age of the uses that are considered.
    pub(super) history: i64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct UseSession {
    begin: i64,
    end: i64,
}

/// The times of past uses, as the last 128 sessions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct UseHistory {
    #[serde(rename = "stretches")]
    sessions: VecDeque<UseSession>,
}

/// The probability of a use, and the counts that it is based on.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UseEstimate {
    pub(super) probability: f64,
    /// The expected time of the use, if one occurs.
    pub(super) expected: i64,
    counts: TrialCounts,
}

#[derive(Clone, Copy, Debug, Default)]
struct TrialCounts {
    days: u32,
    days_used: u32,
    pauses: u32,
    pauses_ended: u32,
    idle: i64,
    horizon: i64,
}

/// The weighted sums of the trials so far.
#[derive(Default)]
struct WeightedTrials {
    trials: f64,
    hits: f64,
    /// The weighted sum of the offsets of the uses within the window.
    offsets: f64,
}

impl WeightedTrials {
    fn add(&mut self, weight: f64, offset: Option<i64>) {
        self.trials += weight;
        if let Some(offset) = offset {
            self.hits += weight;
            self.offsets += weight * offset as f64;
        }
    }
}

impl UseHistory {
    /// Records a use. An out-of-order use has no effect. If the clock was set back by more than an hour, discards the
    /// sessions that are now in the future.
    pub(super) fn record_use(&mut self, at: i64) {
        while self.sessions.back().is_some_and(|newest| newest.begin.saturating_sub(at) > HOUR) {
            self.sessions.pop_back();
        }
        match self.sessions.back_mut() {
            Some(newest) if newest.end.saturating_sub(at) > HOUR => newest.end = at.max(newest.begin),
            Some(newest) if at.saturating_sub(newest.end) <= SESSION_GAP => newest.end = newest.end.max(at),
            _ => {
                if self.sessions.len() >= MAX_SESSIONS {
                    self.sessions.pop_front();
                }
                self.sessions.push_back(UseSession { begin: at, end: at });
            }
        }
    }

    /// Returns the time of the last use.
    pub(super) fn last_use(&self) -> i64 {
        self.sessions.back().map_or(i64::MIN, |newest| newest.end)
    }

    /// Estimates the probability of a use within the window. Returns `None` if the history of the window contains no
    /// use.
    pub(super) fn estimate(&self, window: PredictionWindow) -> Option<UseEstimate> {
        let PredictionWindow { now, horizon, history } = window;
        let oldest = now.saturating_sub(history);
        let in_history = |session: &&UseSession| session.end >= oldest && session.begin <= now;
        let sessions: Vec<UseSession> = self.sessions.iter().filter(in_history).copied().collect();
        let first = sessions.first()?;
        let last = sessions.last()?;
        let idle = now.saturating_sub(last.end).max(0);
        let mut counts = TrialCounts { idle, horizon, ..TrialCounts::default() };
        let mut tally = WeightedTrials::default();
        for day in 1..=MAX_LOOKBACK_DAYS {
            let from = now.saturating_sub(i64::from(day) * DAY);
            // The first use is no evidence of a pattern, because every history starts with one.
            if from < first.begin.max(oldest) {
                break;
            }
            let until = from.saturating_add(horizon);
            let used = sessions.iter().find(|session| session.end > from && session.begin <= until);
            let weight = DAY_DECAY.powi(day) * if day % 7 == 0 { SAME_WEEKDAY_WEIGHT } else { 1.0 };
            tally.add(weight, used.map(|session| session.begin.saturating_sub(from).max(0)));
            counts.days += 1;
            counts.days_used += u32::from(used.is_some());
        }
        let mut weight = 1.0;
        for pair in sessions.windows(2).rev() {
            let pause = pair[1].begin.saturating_sub(pair[0].end);
            if pause > idle {
                let ended = pause.saturating_sub(idle) <= horizon;
                tally.add(weight, ended.then(|| pause.saturating_sub(idle)));
                counts.pauses += 1;
                counts.pauses_ended += u32::from(ended);
            }
            weight *= PAUSE_DECAY;
        }
        if idle <= SESSION_GAP && last.end > last.begin {
            // During a session, the next use is imminent.
            tally.add(1.0, Some(0));
        }
        let span = now.saturating_sub(first.begin).saturating_add(HOUR) as f64;
        let poisson = 1.0 - (-(sessions.len() as f64 - 0.5) * horizon as f64 / span).exp();
        let offset = if tally.hits > 0.0 { tally.offsets / tally.hits } else { horizon as f64 / 2.0 };
        Some(UseEstimate {
            probability: (tally.hits + poisson) / (tally.trials + 1.0),
            expected: now.saturating_add(offset.round() as i64),
            counts,
        })
    }
}

impl fmt::Display for UseEstimate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TrialCounts { days, days_used, pauses, pauses_ended, idle, horizon } = self.counts;
        let [idle, horizon] = [idle, horizon].map(|micros| micros as f64 / 1e6);
        write!(formatter, "used in this window on {days_used} of the {days} days before; ")?;
        write!(
            formatter,
            "{pauses_ended} of {pauses} pauses longer than the current one ({idle:.0} s) ended within {horizon:.0} s of it"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000_000;
    const NINE: i64 = 20_000 * DAY + 9 * HOUR;

    fn daily(days: i64) -> UseHistory {
        let mut history = UseHistory::default();
        (0..days).for_each(|day| history.record_use(NINE + day * DAY + day % 3 * MINUTE));
        history
    }

    fn probability(history: &UseHistory, now: i64) -> f64 {
        history
            .estimate(PredictionWindow { now, horizon: 5 * MINUTE, history: 28 * DAY })
            .unwrap()
            .probability
    }

    #[test]
    fn daily_use_is_predicted_only_at_its_time() {
        let history = daily(7);
        let before = probability(&history, NINE + 7 * DAY - 2 * MINUTE);
        assert!(before > 0.8, "{before}");
        assert!(probability(&history, NINE + 7 * DAY - 6 * HOUR) < 0.1);
    }

    #[test]
    fn probability_decays_after_a_daily_pattern_stops() {
        let history = daily(14);
        let probabilities: Vec<f64> =
            (14..24).map(|day| probability(&history, NINE + day * DAY - 2 * MINUTE)).collect();
        assert!(probabilities.is_sorted_by(|previous, next| previous > next), "{probabilities:?}");
        assert!(probabilities[0] > 0.8 && probabilities[9] < 0.5, "{probabilities:?}");
    }

    #[test]
    fn history_tolerates_clock_jumps_and_extreme_times() {
        let mut history = UseHistory::default();
        for at in [i64::MIN, i64::MAX, 0, NINE, NINE, NINE - MINUTE, i64::MAX, NINE + 1] {
            history.record_use(at);
            for now in [i64::MIN, 0, NINE, i64::MAX] {
                let window = PredictionWindow { now, horizon: DAY, history: i64::MAX };
                let estimate = history.estimate(window).map_or(0.0, |estimate| estimate.probability);
                assert!((0.0..=1.0).contains(&estimate), "{at} {now} {estimate}");
            }
        }
        (0..100_000).for_each(|second| history.record_use(NINE + second * 2 * MINUTE));
        assert_eq!(history.sessions.len(), MAX_SESSIONS);
    }
}
