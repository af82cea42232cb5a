//! The failure detector for a set of peers, and its settings.

use std::collections::{BTreeMap, BTreeSet};

use super::{arrival_window::ArrivalWindow, observed_clock::ObservedClock};

/// The phi at which a peer counts as failed. A live peer is this late one time in a hundred million.
const PHI_THRESHOLD: f64 = 8.0;

/// Caps a recorded interval at this multiple of the acceptable pause, so that one long outage does not delay detection
/// of the next.
const MAX_INTERVAL_FACTOR: i64 = 4;

/// Settings of the failure detector. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailureDetectorSettings {
    /// The expected heartbeat interval.
    pub expected: i64,
    /// The acceptable extra silence, for example while a peer is busy.
    pub pause: i64,
    /// The longest time between two checks that does not count as a local pause. Check more often than this.
    pub own_pause: i64,
}

#[derive(Clone, Debug)]
struct PeerHistory {
    /// Observed time of the last heartbeat, or of the start of monitoring.
    last_heartbeat: i64,
    /// The number of local pauses at that time.
    pauses: u32,
    arrivals: ArrivalWindow,
}

impl PeerHistory {
    /// Records a heartbeat at `moment`, in observed time.
    fn record_heartbeat(&mut self, moment: i64, pauses: u32, settings: &FailureDetectorSettings) {
        let interval = moment.saturating_sub(self.last_heartbeat);
        // The silence and the clock are read separately, so the same heartbeat can appear slightly later.
        if interval < settings.expected / 4 {
            return;
        }
        // An interval that contains a local pause is not a valid sample.
        if self.pauses == pauses {
            self.arrivals.add(interval.min(settings.pause.saturating_mul(MAX_INTERVAL_FACTOR)));
        }
        self.last_heartbeat = moment;
        self.pauses = pauses;
    }
}

/// Detects failed peers. `K` identifies a peer.
#[derive(Clone, Debug)]
pub struct PhiAccrualDetector<K> {
    settings: FailureDetectorSettings,
    clock: ObservedClock,
    peers: BTreeMap<K, PeerHistory>,
}

impl<K: Copy + Ord> PhiAccrualDetector<K> {
    /// Creates a detector without peers.
    #[must_use]
    pub fn new(settings: FailureDetectorSettings) -> Self {
        Self { settings, clock: ObservedClock::default(), peers: BTreeMap::new() }
    }

    /// Returns the peers that count as failed at time `at`.
    ///
    /// `silences` has the microseconds since each peer's last heartbeat, or `None` if it has sent none. Monitoring of a
    /// new peer starts now. Peers missing from `silences` are removed.
    pub fn check(&mut self, at: i64, silences: impl IntoIterator<Item = (K, Option<i64>)>) -> BTreeSet<K> {
        let now = self.clock.advance(at, self.settings.own_pause);
        let pauses = self.clock.pauses;
        let mut previous = std::mem::take(&mut self.peers);
        let mut failed = BTreeSet::new();
        for (name, silence) in silences {
            let mut peer = previous.remove(&name).unwrap_or_else(|| PeerHistory {
                last_heartbeat: now,
                pauses,
                arrivals: ArrivalWindow::expecting(self.settings.expected),
            });
            if let Some(silence) = silence {
                peer.record_heartbeat(now.saturating_sub(silence.max(0)), pauses, &self.settings);
            }
            if peer.arrivals.phi(now - peer.last_heartbeat, &self.settings) >= PHI_THRESHOLD {
                failed.insert(name);
            }
            self.peers.insert(name, peer);
        }
        failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;

    /// A detector and its simulated peers.
    struct TestCluster {
        peers: PhiAccrualDetector<char>,
        at: i64,
        last_heartbeat: BTreeMap<char, i64>,
    }

    impl TestCluster {
        /// Creates peers `a` and `b` that have sent one heartbeat per second for a minute.
        fn warmed_up() -> Self {
            let settings =
                FailureDetectorSettings { expected: SECOND, pause: 3 * SECOND, own_pause: 2 * SECOND };
            let mut group = Self {
                peers: PhiAccrualDetector::new(settings),
                at: 0,
                last_heartbeat: [('a', 0), ('b', 0)].into(),
            };
            assert_eq!(group.advance(60, "ab"), "");
            group
        }

        /// Advances by `seconds`, with one heartbeat per second from `beating` and two checks per second. Returns the
        /// failed peers.
        fn advance(&mut self, seconds: i64, beating: &str) -> String {
            for _ in 0..seconds {
                self.at += SECOND / 2;
                self.check();
                self.at += SECOND / 2;
                self.last_heartbeat.extend(beating.chars().map(|peer| (peer, self.at)));
                self.check();
            }
            self.check()
        }

        fn check(&mut self) -> String {
            let silences = self
                .last_heartbeat
                .iter()
                .map(|(peer, last_heartbeat)| (*peer, Some(self.at - last_heartbeat)));
            self.peers.check(self.at, silences).into_iter().collect()
        }
    }

    #[test]
    fn silent_peer_counts_as_failed_until_its_next_heartbeat() {
        let mut group = TestCluster::warmed_up();
        assert_eq!(group.advance(3, "b"), "");
        assert_eq!(group.advance(4, "b"), "a");
        assert_eq!(group.advance(4000, "b"), "a");
        assert_eq!(group.advance(1, "ab"), "");
        // The hour-long outage does not delay the next detection.
        assert_eq!(group.advance(20, "b"), "a");
    }

    #[test]
    fn local_pause_does_not_fail_peers() {
        let mut group = TestCluster::warmed_up();
        group.at += 3600 * SECOND;
        assert_eq!(group.check(), "");
        assert_eq!(group.advance(60, "ab"), "");
        assert_eq!(group.advance(7, "b"), "a", "the pause does not delay detection either");
    }

    #[test]
    fn clock_jump_neither_causes_nor_hides_failures() {
        let mut group = TestCluster::warmed_up();
        for jump in [-500_000 * SECOND, 900_000 * SECOND] {
            group.at += jump;
            group.last_heartbeat.values_mut().for_each(|last_heartbeat| *last_heartbeat += jump);
            assert_eq!(group.check(), "");
            assert_eq!(group.advance(60, "ab"), "");
        }
        assert_eq!(group.advance(10, ""), "ab");
    }

    #[test]
    fn new_peer_gets_a_grace_period_and_removed_peer_is_dropped() {
        let mut group = TestCluster::warmed_up();
        // Its last heartbeat is from long before monitoring starts.
        group.last_heartbeat.insert('c', group.at - 100 * SECOND);
        assert_eq!(group.advance(3, "ab"), "");
        assert_eq!(group.advance(5, "ab"), "c");
        group.last_heartbeat.remove(&'c');
        assert_eq!(group.check(), "");
        group.last_heartbeat.insert('c', 0);
        assert_eq!(group.check(), "", "monitoring restarts");
    }

    #[test]
    fn heartbeat_burst_does_not_shorten_the_timeout() {
        let mut group = TestCluster::warmed_up();
        for _ in 0..500 {
            group.at += 1000;
            group.last_heartbeat.insert('a', group.at);
            assert_eq!(group.check(), "");
        }
        assert_eq!(group.advance(5, "b"), "");
    }
}
