//! When something was used, and the chance that it is used again within a time: by the time of day and by how long its pauses are.
//!
//! Both are histograms whose bin is the very window that is asked for, so that no edge of a bin cuts a habit in two: on how many
//! of the days before was it used in this window, and how many of the pauses that lasted as long as this one ended in it. Each
//! day and each pause is a trial. One more trial says what uses without any habit would give (a Poisson process).

use std::{collections::VecDeque, fmt};

use serde::{Deserialize, Serialize};

/// A day in microseconds.
pub(super) const DAY: i64 = 86_400_000_000;
const HOUR: i64 = DAY / 24;
/// Uses whose pauses are no longer are one stretch.
const JOINED: i64 = 60_000_000;
/// How many stretches are remembered.
const STRETCHES: usize = 128;
/// How many days are looked back at most.
const DAYS: i32 = 28;
/// What is left of the weight of a day after one more, and of a pause after one more.
const DAY_DECAY: f64 = 0.9;
const PAUSE_DECAY: f64 = 0.95;
/// What the same day of the week weighs.
const SAME_WEEKDAY: f64 = 3.0;

/// The time that a question is about, in microseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) now: i64,
    /// How far ahead, a day at most.
    pub(super) horizon: i64,
    /// How far back uses count.
    pub(super) history: i64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Stretch {
    begin: i64,
    end: i64,
}

/// When something was used: the last 128 stretches of time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Habit {
    stretches: VecDeque<Stretch>,
}

/// The chance of a use, and what it follows from.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Chance {
    pub(super) probability: f64,
    /// When the use is to be expected, if there is one.
    pub(super) expected: i64,
    figures: Figures,
}

#[derive(Clone, Copy, Debug, Default)]
struct Figures {
    days: u32,
    days_used: u32,
    pauses: u32,
    pauses_ended: u32,
    idle: i64,
    horizon: i64,
}

/// Trials so far, by weight.
#[derive(Default)]
struct Tally {
    trials: f64,
    hits: f64,
    /// Sum of the times into the window at which uses were.
    offsets: f64,
}

impl Tally {
    fn trial(&mut self, weight: f64, offset: Option<i64>) {
        self.trials += weight;
        if let Some(offset) = offset {
            self.hits += weight;
            self.offsets += weight * offset as f64;
        }
    }
}

impl Habit {
    /// Notes a use. One out of order changes nothing; where the clock was set back by more than an hour, what seems to be
    /// ahead is forgotten.
    pub(super) fn used(&mut self, at: i64) {
        while self.stretches.back().is_some_and(|newest| newest.begin.saturating_sub(at) > HOUR) {
            self.stretches.pop_back();
        }
        match self.stretches.back_mut() {
            Some(newest) if newest.end.saturating_sub(at) > HOUR => newest.end = at.max(newest.begin),
            Some(newest) if at.saturating_sub(newest.end) <= JOINED => newest.end = newest.end.max(at),
            _ => {
                if self.stretches.len() >= STRETCHES {
                    self.stretches.pop_front();
                }
                self.stretches.push_back(Stretch { begin: at, end: at });
            }
        }
    }

    /// When it was used last.
    pub(super) fn last(&self) -> i64 {
        self.stretches.back().map_or(i64::MIN, |newest| newest.end)
    }

    /// The chance of a use in the window; none if none was seen in its history.
    pub(super) fn chance(&self, window: Window) -> Option<Chance> {
        let Window { now, horizon, history } = window;
        let oldest = now.saturating_sub(history);
        let counts = |stretch: &&Stretch| stretch.end >= oldest && stretch.begin <= now;
        let seen: Vec<Stretch> = self.stretches.iter().filter(counts).copied().collect();
        let (first, last) = (seen.first()?, seen.last()?);
        let idle = now.saturating_sub(last.end).max(0);
        let mut figures = Figures { idle, horizon, ..Figures::default() };
        let mut tally = Tally::default();
        for day in 1..=DAYS {
            let from = now.saturating_sub(i64::from(day) * DAY);
            // The first use is no evidence of a habit: without it there would be no history.
            if from < first.begin.max(oldest) {
                break;
            }
            let until = from.saturating_add(horizon);
            let used = seen.iter().find(|stretch| stretch.end > from && stretch.begin <= until);
            let weight = DAY_DECAY.powi(day) * if day % 7 == 0 { SAME_WEEKDAY } else { 1.0 };
            tally.trial(weight, used.map(|stretch| stretch.begin.saturating_sub(from).max(0)));
            figures.days += 1;
            figures.days_used += u32::from(used.is_some());
        }
        let mut weight = 1.0;
        for pair in seen.windows(2).rev() {
            let pause = pair[1].begin.saturating_sub(pair[0].end);
            if pause > idle {
                let ended = pause.saturating_sub(idle) <= horizon;
                tally.trial(weight, ended.then(|| pause.saturating_sub(idle)));
                figures.pauses += 1;
                figures.pauses_ended += u32::from(ended);
            }
            weight *= PAUSE_DECAY;
        }
        if idle <= JOINED && last.end > last.begin {
            // In the middle of a stretch the next use comes at once.
            tally.trial(1.0, Some(0));
        }
        let span = now.saturating_sub(first.begin).saturating_add(HOUR) as f64;
        let by_chance = 1.0 - (-(seen.len() as f64 - 0.5) * horizon as f64 / span).exp();
        let offset = if tally.hits > 0.0 { tally.offsets / tally.hits } else { horizon as f64 / 2.0 };
        Some(Chance {
            probability: (tally.hits + by_chance) / (tally.trials + 1.0),
            expected: now.saturating_add(offset.round() as i64),
            figures,
        })
    }
}

impl fmt::Display for Chance {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Figures { days, days_used, pauses, pauses_ended, idle, horizon } = self.figures;
        let [idle, horizon] = [idle, horizon].map(|micros| micros as f64 / 1e6);
        write!(formatter, "used in this window on {days_used} of the {days} days before; ")?;
        write!(
            formatter,
            "{pauses_ended} of {pauses} pauses longer than the present one ({idle:.0} s) ended within {horizon:.0} s of it"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000_000;
    const NINE: i64 = 20_000 * DAY + 9 * HOUR;

    fn daily(days: i64) -> Habit {
        let mut habit = Habit::default();
        (0..days).for_each(|day| habit.used(NINE + day * DAY + day % 3 * MINUTE));
        habit
    }

    fn chance(habit: &Habit, now: i64) -> f64 {
        habit.chance(Window { now, horizon: 5 * MINUTE, history: 28 * DAY }).unwrap().probability
    }

    #[test]
    fn a_daily_rhythm_is_foreseen_at_its_time_only() {
        let habit = daily(7);
        let before = chance(&habit, NINE + 7 * DAY - 2 * MINUTE);
        assert!(before > 0.8, "{before}");
        assert!(chance(&habit, NINE + 7 * DAY - 6 * HOUR) < 0.1);
    }

    #[test]
    fn a_broken_rhythm_loses_its_chance_day_by_day() {
        let habit = daily(14);
        let chances: Vec<f64> = (14..24).map(|day| chance(&habit, NINE + day * DAY - 2 * MINUTE)).collect();
        assert!(chances.is_sorted_by(|one, next| one > next), "{chances:?}");
        assert!(chances[0] > 0.8 && chances[9] < 0.5, "{chances:?}");
    }

    #[test]
    fn clocks_that_jump_and_extreme_times_do_no_harm() {
        let mut habit = Habit::default();
        for at in [i64::MIN, i64::MAX, 0, NINE, NINE, NINE - MINUTE, i64::MAX, NINE + 1] {
            habit.used(at);
            for now in [i64::MIN, 0, NINE, i64::MAX] {
                let window = Window { now, horizon: DAY, history: i64::MAX };
                let chance = habit.chance(window).map_or(0.0, |chance| chance.probability);
                assert!((0.0..=1.0).contains(&chance), "{at} {now} {chance}");
            }
        }
        (0..100_000).for_each(|second| habit.used(NINE + second * 2 * MINUTE));
        assert_eq!(habit.stretches.len(), STRETCHES);
    }
}
