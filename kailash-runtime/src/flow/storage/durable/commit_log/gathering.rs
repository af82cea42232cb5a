//! Lets flows that get their messages at the same moment share one commit.

use std::time::{Duration, Instant};

/// The silence after which the next items begin a new burst. A log that is busier than that makes no flow wait, because
/// its flows gather during each sync anyway.
const QUIET_TIME: Duration = Duration::from_millis(5);

/// How long the first flow of a burst waits for the others at most.
const PATIENCE: Duration = Duration::from_millis(3);

/// Expects as many flows in a burst as the last one had. A single flow thus never waits.
#[derive(Default)]
pub(super) struct Gathering {
    /// The starts of the flows in the present burst.
    flows: Vec<u32>,
    expected: usize,
    /// The times of its first and its last items.
    span: Option<(Instant, Instant)>,
}

impl Gathering {
    /// Records that the flow `start` has items `now`. Returns how long their commit waits for other flows.
    pub(super) fn join(&mut self, start: u32, now: Instant) -> Duration {
        let began = match self.span {
            Some((began, last)) if now.saturating_duration_since(last) < QUIET_TIME => began,
            _ => {
                self.expected = self.flows.len();
                self.flows.clear();
                now
            }
        };
        self.span = Some((began, now));
        if !self.flows.contains(&start) {
            self.flows.push(start);
        }

        if self.flows.len() >= self.expected {
            return Duration::ZERO;
        }
        (began + PATIENCE).saturating_duration_since(now)
    }

    /// Forgets a flow that has stopped.
    pub(super) fn leave(&mut self, start: u32) {
        self.flows.retain(|flow| *flow != start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the wait in milliseconds for each of the `arrivals`, which are a flow and a millisecond.
    fn waits(arrivals: &[(u32, u64)]) -> Vec<u128> {
        let origin = Instant::now();
        let mut gathering = Gathering::default();
        let wait =
            |(flow, at): &(u32, u64)| gathering.join(*flow, origin + Duration::from_millis(*at)).as_millis();
        arrivals.iter().map(wait).collect()
    }

    #[test]
    fn single_flow_never_waits() {
        assert_eq!(waits(&[(1, 0), (1, 1), (1, 100), (1, 200)]), [0, 0, 0, 0]);
    }

    #[test]
    fn flows_of_the_last_burst_wait_until_the_last_of_them_has_come() {
        assert_eq!(waits(&[(1, 0), (2, 0), (3, 1), (2, 100), (1, 101), (3, 101)]), [0, 0, 0, 3, 2, 0]);
    }

    #[test]
    fn flow_that_stays_away_delays_only_the_beginning_of_one_burst() {
        assert_eq!(waits(&[(1, 0), (2, 0), (1, 100), (1, 104), (1, 200)]), [0, 0, 3, 0, 0]);
    }
}
