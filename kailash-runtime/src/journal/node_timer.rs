//! Measures when the units of a journaled run start and how long they take.

use std::{collections::HashMap, time::Duration};

use kailash_core::{
    exec::{Clock, Monotonic, Timestamp},
    node::UnitKey,
};
use serde::{Deserialize, Serialize};

/// The start of a unit since 1970, and its duration, in microseconds. Two integers are cheaper to encode than a text.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeTime(i64, u64);

impl NodeTime {
    pub(crate) fn started_at(self) -> Timestamp {
        Timestamp::from_unix_micros(self.0)
    }

    pub(crate) fn duration(self) -> Duration {
        Duration::from_micros(self.1)
    }
}

/// The start times of the running units.
#[derive(Default)]
pub(crate) struct NodeTimer {
    /// One reading of both clocks, from which wall-clock times are derived. A clock that is set during the run therefore
    /// cannot reorder its nodes.
    origin: Option<(Timestamp, Monotonic)>,
    /// The unit that started last. Most units end before the next one starts, and never enter the map.
    latest: Option<(UnitKey, Monotonic)>,
    earlier: HashMap<UnitKey, Monotonic>,
}

impl NodeTimer {
    /// Notes that `unit` starts now. A unit that had to wait for a thread or for capacity starts a second time.
    pub(crate) fn start(&mut self, unit: UnitKey, clock: &dyn Clock) {
        let now = clock.monotonic();
        self.origin.get_or_insert_with(|| (clock.now(), now));
        if let Some((other, started)) = self.latest.replace((unit, now)).filter(|(other, _)| *other != unit) {
            self.earlier.insert(other, started);
        }
    }

    /// Notes that `unit` ends now. Returns `None` if it never started.
    pub(crate) fn stop(&mut self, unit: UnitKey, clock: &dyn Clock) -> Option<NodeTime> {
        let earlier = if self.earlier.is_empty() { None } else { self.earlier.remove(&unit) };
        let started = self.latest.take_if(|(latest, _)| *latest == unit).map(|(_, at)| at).or(earlier)?;
        let (wall, origin) = self.origin?;
        let micros = |from: Monotonic, to: Monotonic| {
            u64::try_from(to.saturating_since(from).as_micros()).unwrap_or(u64::MAX)
        };
        let started_at = wall.unix_micros().saturating_add_unsigned(micros(origin, started));
        Some(NodeTime(started_at, micros(started, clock.monotonic())))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::ManualClock;

    use super::*;

    #[test]
    fn queued_unit_is_timed_from_its_last_start() {
        let clock = ManualClock::default();
        let mut timer = NodeTimer::default();
        let [first, second] = [0, 1].map(|node| UnitKey { frame: 0, node });
        let origin = clock.now();
        let tick = Duration::from_millis(5);
        timer.start(first, &clock);
        timer.start(second, &clock);
        clock.advance(tick);
        timer.start(first, &clock);
        clock.advance(tick);
        let times = [first, second].map(|unit| timer.stop(unit, &clock).unwrap());
        let times = times.map(|time| (time.started_at(), time.duration()));
        assert_eq!(times, [(origin.after(tick), tick), (origin, 2 * tick)]);
        assert_eq!(timer.stop(first, &clock), None);
    }
}
