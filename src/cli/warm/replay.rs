//! What would have come of a policy: a log of uses, replayed minute by minute.
//!
//! The rules are those of "Serverless in the Wild" (Shahrad et al., USENIX ATC 2020), as on the scoreboard: a use takes no
//! time, and of several uses of a key in a minute only the first can be cold.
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
pub(super) struct Use {
    /// Minutes since 1970.
    pub(super) minute: i64,
    pub(super) key: String,
}

/// What came of a policy, in minutes since 1970.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Uses in all; those of a key within a minute are one.
    pub(super) uses: usize,
    /// The minutes of those among them that met their key not loaded, in order.
    pub(super) cold: Vec<i64>,
    /// From when until when keys were loaded without a use.
    pub(super) idle: Vec<Range<i64>>,
    /// Where the log ends.
    pub(super) end: i64,
}

impl Outcome {
    /// How long all keys together were loaded without a use.
    pub(super) fn idle_minutes(&self) -> i64 {
        self.idle.iter().map(|span| span.end - span.start).sum()
    }

    /// Notes that a key was loaded for a `span`, or for as much of it as was over `until` its next use.
    fn add_idle(&mut self, span: &Range<i64>, until: i64) {
        let idle = span.start..span.end.min(until);
        if !idle.is_empty() {
            self.idle.push(idle);
        }
    }
}

/// Goes through `uses`, which are sorted. `decide` is told of each key, minute and count, and says what is done until the key
/// is used again.
pub(super) fn replay<'a>(uses: &'a [Use], mut decide: impl FnMut(&'a str, i64, u64) -> Decision) -> Outcome {
    let end = uses.last().map_or(0, |last| last.minute + 1);
    let mut outcome = Outcome { end, ..Outcome::default() };
    let mut loaded: HashMap<&str, Range<i64>> = HashMap::new();
    for same in uses.chunk_by(|one, other| one == other) {
        let [Use { minute, key }, ..] = same else { continue };
        let decision = decide(key, *minute, same.len() as u64);
        let begin = minute + minutes(decision.prewarm);
        let before = loaded.insert(key, begin..begin + minutes(decision.keep_alive));
        if let Some(span) = &before {
            outcome.add_idle(span, *minute);
        }
        // What is unloaded within the minute is met loaded.
        if before.is_none_or(|span| !(span.start..=span.end).contains(minute)) {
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
    use crate::cli::warm::MINUTE;

    fn uses(of: &[(i64, &str)]) -> Vec<Use> {
        of.iter().map(|(minute, key)| Use { minute: *minute, key: (*key).to_owned() }).collect()
    }

    /// The minutes of cold starts, and how many minutes were idle, if each decision is the same.
    fn fixed(uses: &[Use], prewarm: u64, keep_alive: u64) -> (Vec<i64>, i64) {
        let [prewarm, keep_alive] = [prewarm, keep_alive].map(|minutes| Duration::from_secs(60 * minutes));
        let outcome = replay(uses, |_, _, _| Decision { prewarm, keep_alive });
        let idle = outcome.idle_minutes();
        (outcome.cold, idle)
    }

    #[test]
    fn what_is_kept_is_warm_until_its_time_is_over() {
        let uses = uses(&[(0, "a"), (0, "a"), (3, "b"), (5, "a"), (15, "a"), (30, "a")]);
        assert_eq!(fixed(&uses, 0, 10), (vec![0, 3, 30], 5 + 10 + 10 + 1 + 10));
    }

    #[test]
    fn what_is_loaded_again_is_cold_before_and_after() {
        let uses = uses(&[(0, "a"), (10, "a"), (30, "a"), (66, "a")]);
        assert_eq!(fixed(&uses, 20, 5), (vec![0, 10, 66], 5));
    }

    #[test]
    fn a_timer_of_half_an_hour_is_soon_met_warm_for_little() {
        let uses: Vec<_> = (0..48).map(|half| Use { minute: half * 30, key: "timer".to_owned() }).collect();
        let (cold, idle) = fixed(&uses, 0, 10);
        assert_eq!((cold.len(), idle), (48, 47 * 10 + 1));
        let mut policy = Policy::new(Config::default()).unwrap();
        let learnt = replay(&uses, |key, minute, count| policy.record_use(&key, minute * MINUTE, count));
        assert!(learnt.cold.len() < 5 && learnt.idle_minutes() < idle, "{learnt:?}");
    }
}
