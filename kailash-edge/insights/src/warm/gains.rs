//! What warming saved: how long uses took that found nothing ready, against those that were warmed for.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Decision, predict::EDGES};

/// How long what was made ready, or used, counts as warm, in microseconds.
const WARM: i64 = 300_000_000;

/// What was used so lately is still ready, in microseconds.
const LATELY: i64 = 60_000_000;

/// Uses that were measured, and how long they took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Times {
    count: u64,
    mean: f64,
}

impl Times {
    fn note(&mut self, seconds: f64) {
        self.count = self.count.saturating_add(1);
        self.mean += (seconds - self.mean) / self.count as f64;
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Known {
    used: Option<i64>,
    warmed: Option<i64>,
    /// From when until when the policy wants it to be loaded again.
    again: Option<(i64, i64)>,
    cold: Times,
    warm: Times,
    /// When the last use after a pause began, and whether it found something ready, while nobody has said how long it took.
    under_way: Option<(i64, bool)>,
}

/// What is known of each name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Ledger {
    known: BTreeMap<Box<str>, Known>,
    gains: Gains,
}

/// What warming did so far, and what uses gained by it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Gains {
    /// How often something was made ready.
    pub warmed: u64,
    /// How often that failed.
    pub failed: u64,
    /// How long it took altogether, in seconds.
    pub warming_seconds: f64,
    /// Uses that found something made ready for them.
    pub warm_uses: u64,
    /// Uses after a pause that found nothing ready.
    pub cold_uses: u64,
    /// What warm uses took less than cold ones of the same name, in seconds; negative if they took longer. Only uses that were
    /// measured count, and only where both kinds were.
    pub saved_seconds: f64,
}

impl Ledger {
    /// Notes a use that took `seconds`, or 0 if that is not known [yet](Self::took), and what is to be done with it until the
    /// next.
    pub(super) fn used(&mut self, name: &str, at: i64, seconds: f64, next: Decision) {
        let known = self.known(name);
        // Uses at the same time may be told in any order.
        let lately = known.used.filter(|last| at.abs_diff(*last) <= WARM.unsigned_abs());
        let warmed = known.warmed.is_some_and(|then| (0..=WARM).contains(&at.saturating_sub(then)));
        known.used = Some(lately.map_or(at, |last| last.max(at)));
        known.warmed = None;
        known.again = (!next.prewarm.is_zero()).then(|| {
            let [prewarm, keep] = [next.prewarm, next.keep_alive]
                .map(|time| i64::try_from(time.as_micros()).unwrap_or(i64::MAX));
            let from = at.saturating_add(prewarm);
            (from, from.saturating_add(keep))
        });
        // One that follows another finds everything ready, whatever was warmed.
        if lately.is_some() {
            return;
        }
        known.under_way = Some((at, warmed));
        if warmed {
            self.gains.warm_uses += 1;
        } else {
            self.gains.cold_uses += 1;
        }
        self.took(name, at, seconds);
    }

    /// Notes how long the use took that began at `at`.
    pub(super) fn took(&mut self, name: &str, at: i64, seconds: f64) {
        let Some(known) = self.known.get_mut(name) else { return };
        let Some((_, warmed)) = known.under_way.filter(|(began, _)| *began == at && seconds > 0.0) else {
            return;
        };
        known.under_way = None;
        if !warmed {
            known.cold.note(seconds);
            return;
        }
        known.warm.note(seconds);
        if known.cold.count > 0 {
            self.gains.saved_seconds += known.cold.mean - seconds;
        }
    }

    /// Whether a name was used so lately that nothing has to be made ready for it.
    pub(super) fn is_in_use(&self, name: &str, now: i64) -> bool {
        let used = self.known.get(name).and_then(|known| known.used);
        used.is_some_and(|last| (0..=LATELY).contains(&now.saturating_sub(last)))
    }

    /// Notes that a name was made ready in so many seconds, or that it failed.
    pub(super) fn warmed(&mut self, name: &str, at: i64, seconds: Option<f64>) {
        let Some(seconds) = seconds else {
            self.gains.failed += 1;
            return;
        };
        self.known(name).warmed = Some(at);
        self.gains.warmed += 1;
        self.gains.warming_seconds += seconds;
    }

    /// The names that the policy wants to be loaded now.
    pub(super) fn due(&self, now: i64) -> impl Iterator<Item = &str> {
        let due = move |known: &Known| known.again.is_some_and(|(from, until)| (from..=until).contains(&now));
        self.known.iter().filter(move |(_, known)| due(known)).map(|(name, _)| &**name)
    }

    /// How long cold and warm uses of each name take, in seconds, where both were measured.
    pub(super) fn times(&self) -> impl Iterator<Item = (&str, f64, f64)> {
        let both = self.known.iter().filter(|(_, known)| known.cold.count > 0 && known.warm.count > 0);
        both.map(|(name, known)| (&**name, known.cold.mean, known.warm.mean))
    }

    pub(super) fn gains(&self) -> Gains {
        self.gains
    }

    pub(super) fn is_sound(&self) -> bool {
        let finite = |known: &Known| known.cold.mean.is_finite() && known.warm.mean.is_finite();
        self.known.len() <= EDGES
            && self.known.values().all(finite)
            && self.gains.saved_seconds.is_finite()
            && self.gains.warming_seconds.is_finite()
    }

    /// What is known of `name`; where there are too many names, the one not used for longest gives way.
    fn known(&mut self, name: &str) -> &mut Known {
        if !self.known.contains_key(name) && self.known.len() >= EDGES {
            let oldest = self.known.iter().min_by_key(|(_, known)| known.used.max(known.warmed));
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                self.known.remove(&oldest);
            }
        }
        let nothing = Known {
            used: None,
            warmed: None,
            again: None,
            cold: Times::default(),
            warm: Times::default(),
            under_way: None,
        };
        self.known.entry(name.into()).or_insert(nothing)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const HOUR: i64 = 3_600_000_000;
    const STAYS: Decision = Decision { prewarm: Duration::ZERO, keep_alive: Duration::from_secs(600) };

    #[test]
    fn a_warm_use_saves_what_cold_ones_took_longer() {
        let mut ledger = Ledger::default();
        ledger.used("report", 0, 2.0, STAYS);
        ledger.used("report", 1, 0.1, STAYS);
        ledger.warmed("report", HOUR, Some(1.5));
        ledger.used("report", HOUR + 1, 0.0, STAYS);
        assert!(ledger.is_in_use("report", HOUR + 2) && !ledger.is_in_use("report", 2 * HOUR));
        ledger.took("report", HOUR, 9.0);
        ledger.took("report", HOUR + 1, 0.5);
        ledger.took("report", HOUR + 1, 9.0);
        let gains = ledger.gains();
        assert_eq!((gains.warm_uses, gains.cold_uses, gains.saved_seconds), (1, 1, 1.5));
        assert_eq!(ledger.times().collect::<Vec<_>>(), [("report", 2.0, 0.5)]);
    }

    #[test]
    fn what_is_to_be_loaded_again_is_due_in_its_time() {
        let mut ledger = Ledger::default();
        let again = Decision { prewarm: Duration::from_secs(3600), keep_alive: Duration::from_secs(600) };
        ledger.used("report", 0, 0.0, again);
        assert_eq!(ledger.due(HOUR - 1).count(), 0);
        assert_eq!(ledger.due(HOUR).collect::<Vec<_>>(), ["report"]);
        assert_eq!(ledger.due(2 * HOUR).count(), 0);
    }
}
