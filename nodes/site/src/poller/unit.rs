//! What the poller knows about a unit, and when it asks a silent one again.

use std::{collections::VecDeque, ops::Range, time::Duration};

use kailash_core::{Error, exec::RetryDelays};
use tokio::time::Instant;

/// A silent unit holds its line for a whole timeout, so it is asked less and less often, between these times.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const MAX_TEST_POINTS: usize = 16;

/// The time of the next attempt, after some that have failed.
pub(super) struct Backoff {
    pauses: RetryDelays,
    pub(super) retry_at: Instant,
    pub(super) failures: usize,
}

impl Backoff {
    pub(super) fn after(previous: Option<Self>) -> Self {
        let mut backoff = previous.unwrap_or_else(|| Self {
            pauses: RetryDelays::new(FIRST_PAUSE, LONGEST_PAUSE),
            retry_at: Instant::now(),
            failures: 0,
        });
        backoff.retry_at = Instant::now() + backoff.pauses.next_delay();
        backoff.failures += 1;
        backoff
    }
}

/// The time in which a unit answers nothing.
pub(super) struct Outage {
    pub(super) cause: Error,
    pub(super) backoff: Backoff,
}

#[derive(Default)]
pub(super) struct UnitState {
    /// The positions of its points among all.
    pub(super) points: Range<usize>,
    pub(super) outage: Option<Outage>,
    /// The requests that it ignores take turns at these attempts, so that they cost one timeout together.
    pub(super) retries: Option<Backoff>,
    /// A point of the last request that it has answered.
    pub(super) answered_point: Option<usize>,
    /// Whether the last request had no answer.
    pub(super) has_missed: bool,
}

impl UnitState {
    pub(super) fn record_answer(&mut self, point: usize) {
        self.outage = None;
        self.has_missed = false;
        self.answered_point = Some(point);
    }

    pub(super) fn record_outage(&mut self, cause: &Error) {
        let previous = self.outage.take().map(|outage| outage.backoff);
        self.outage = Some(Outage { cause: cause.clone(), backoff: Backoff::after(previous) });
    }

    /// Returns points that show whether the unit is there, the most promising first. They lie far apart, because the
    /// points of a missing module are neighbours.
    pub(super) fn test_points(&self) -> Vec<usize> {
        let Range { start, end } = self.points;
        let mut points = Vec::from_iter(self.answered_point);
        points.push(end - 1);
        if end - start > 1 {
            points.push(start);
        }

        let mut between = VecDeque::new();
        between.push_back(start + 1..end - 1);
        while points.len() < MAX_TEST_POINTS
            && let Some(range) = between.pop_front()
        {
            if !range.is_empty() {
                let middle = range.start.midpoint(range.end);
                points.push(middle);
                between.extend([range.start..middle, middle + 1..range.end]);
            }
        }
        points
    }
}
