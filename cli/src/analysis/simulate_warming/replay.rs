//! Replays a usage log minute by minute to evaluate a warming policy.
//!
//! The rules follow "Serverless in the Wild" (Shahrad et al., USENIX ATC 2020), as in the accuracy tests. A use takes
//! no time, and of several uses of a key in one minute only the first can be cold.
//!
//! ```text
//! prewarm 0      use ══ keep_alive ══╡
//! prewarm > 0    use ── prewarm ──╞══ keep_alive ══╡     ═ loaded: the next use is warm
//! ```

use std::{collections::HashMap, ops::Range};

use kailash_edge::warming::Decision;

use super::minutes;

/// A use of a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyUse {
    /// Minutes since 1970.
    pub(super) minute: i64,
    pub(super) key: String,
}

/// The result of a replay. Times are in minutes since 1970.
#[derive(Debug, Default)]
pub(super) struct ReplayOutcome {
    /// The total number of uses. Uses of a key within one minute count once.
    pub(super) uses: usize,
    /// The minutes of the cold starts, in order.
    pub(super) cold: Vec<i64>,
    /// The intervals in which a key was loaded but not used.
    pub(super) idle: Vec<Range<i64>>,
    /// The end of the log.
    pub(super) end: i64,
}

impl ReplayOutcome {
    /// Returns the total idle time of all keys.
    pub(super) fn idle_minutes(&self) -> i64 {
        self.idle.iter().map(|span| span.end - span.start).sum()
    }

    /// Records that a key was idle during `span`, cut off at `until`, the time of its next use.
    fn add_idle(&mut self, span: &Range<i64>, until: i64) {
        let idle = span.start..span.end.min(until);
        if !idle.is_empty() {
            self.idle.push(idle);
        }
    }
}

/// Replays `uses`, which must be sorted. `decide` receives each key, minute and count, and returns the decision that
/// applies until the next use of the key.
pub(super) fn replay<'a>(
    uses: &'a [KeyUse],
    mut decide: impl FnMut(&'a str, i64, u64) -> Decision,
) -> ReplayOutcome {
    let end = uses.last().map_or(0, |last| last.minute + 1);
    let mut outcome = ReplayOutcome { end, ..ReplayOutcome::default() };
    let mut loaded: HashMap<&str, Range<i64>> = HashMap::new();
    for group in uses.chunk_by(|left, right| left == right) {
        let [KeyUse { minute, key }, ..] = group else { continue };
        let decision = decide(key, *minute, group.len() as u64);
        let start = minute + minutes(decision.prewarm);
        let previous = loaded.insert(key, start..start + minutes(decision.keep_alive));
        if let Some(span) = &previous {
            outcome.add_idle(span, *minute);
        }
        // A key that is unloaded in this same minute still counts as loaded.
        if previous.is_none_or(|span| !(span.start..=span.end).contains(minute)) {
            outcome.cold.push(*minute);
        }
        outcome.uses += 1;
    }
    for span in loaded.values() {
        outcome.add_idle(span, end);
    }
    outcome
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kailash_edge::warming::{Config, Policy};

    use super::*;
    use crate::analysis::simulate_warming::MINUTE;

    fn uses(entries: &[(i64, &str)]) -> Vec<KeyUse> {
        entries.iter().map(|(minute, key)| KeyUse { minute: *minute, key: (*key).to_owned() }).collect()
    }

    /// Returns the minutes of the cold starts and the idle minutes for a constant decision.
    fn fixed(uses: &[KeyUse], prewarm: u64, keep_alive: u64) -> (Vec<i64>, i64) {
        let [prewarm, keep_alive] = [prewarm, keep_alive].map(|minutes| Duration::from_secs(60 * minutes));
        let outcome = replay(uses, |_, _, _| Decision { prewarm, keep_alive });
        let idle = outcome.idle_minutes();
        (outcome.cold, idle)
    }

    #[test]
    fn key_is_warm_until_its_keep_alive_expires() {
        let uses = uses(&[(0, "a"), (0, "a"), (3, "b"), (5, "a"), (15, "a"), (30, "a")]);
        assert_eq!(fixed(&uses, 0, 10), (vec![0, 3, 30], 5 + 10 + 10 + 1 + 10));
    }

    #[test]
    fn prewarmed_key_is_cold_outside_its_window() {
        let uses = uses(&[(0, "a"), (10, "a"), (30, "a"), (66, "a")]);
        assert_eq!(fixed(&uses, 20, 5), (vec![0, 10, 66], 5));
    }

    #[test]
    fn half_hourly_timer_soon_starts_warm_with_little_idle_time() {
        let uses: Vec<_> =
            (0..48).map(|half| KeyUse { minute: half * 30, key: "timer".to_owned() }).collect();
        let (cold, idle) = fixed(&uses, 0, 10);
        assert_eq!((cold.len(), idle), (48, 47 * 10 + 1));
        let mut policy = Policy::new(Config::default()).unwrap();
        let adaptive = replay(&uses, |key, minute, count| policy.record_use(&key, minute * MINUTE, count));
        assert!(adaptive.cold.len() < 5 && adaptive.idle_minutes() < idle, "{adaptive:?}");
    }
}
