//! The peers that are watched.

use std::collections::{BTreeMap, BTreeSet};

use super::{arrivals::Arrivals, awake::Awake};

/// The phi from which on a peer counts as failed: one in a hundred million such silences ends by itself.
const THRESHOLD: f64 = 8.0;

/// How many of the pauses that are always fine a silence counts for at most: who was away for a day is not trusted for
/// another one.
const LONGEST: i64 = 4;

/// What to expect of peers. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SuspicionSettings {
    /// The usual distance between heartbeats.
    pub expected: i64,
    /// How much longer a silence may always be, such as for a busy moment.
    pub pause: i64,
    /// How long between two looks still counts as watching. Look more often than that.
    pub own_pause: i64,
}

#[derive(Clone, Debug)]
struct Peer {
    /// When its last heartbeat was, or else when its watch began, in watched time.
    heard: i64,
    /// How many pauses of our own there had been then.
    pauses: u32,
    arrivals: Arrivals,
}

impl Peer {
    /// Its last heartbeat was at `moment`, in watched time.
    fn hear(&mut self, moment: i64, pauses: u32, settings: &SuspicionSettings) {
        let distance = moment.saturating_sub(self.heard);
        // Silence and time are read one after the other, so that the same heartbeat may seem to be a little later.
        if distance < settings.expected / 4 {
            return;
        }
        // A distance with a pause of our own in it says nothing about the peer.
        if self.pauses == pauses {
            self.arrivals.add(distance.min(settings.pause.saturating_mul(LONGEST)));
        }
        (self.heard, self.pauses) = (moment, pauses);
    }
}

/// Says which peers are missing; `K` is what they are known by.
#[derive(Clone, Debug)]
pub struct Peers<K> {
    settings: SuspicionSettings,
    awake: Awake,
    peers: BTreeMap<K, Peer>,
}

impl<K: Copy + Ord> Peers<K> {
    /// Nobody is watched yet.
    #[must_use]
    pub fn new(settings: SuspicionSettings) -> Self {
        Self { settings, awake: Awake::default(), peers: BTreeMap::new() }
    }

    /// Looks at everybody at the time `at`, and tells who counts as failed. `silences` says how long ago each peer was
    /// heard, in microseconds, or that it never was. The watch of a new one begins now; who is not among them is forgotten.
    pub fn look(&mut self, at: i64, silences: impl IntoIterator<Item = (K, Option<i64>)>) -> BTreeSet<K> {
        let now = self.awake.look(at, self.settings.own_pause);
        let pauses = self.awake.pauses;
        let mut known = std::mem::take(&mut self.peers);
        let mut failed = BTreeSet::new();
        for (name, silence) in silences {
            let mut peer = known.remove(&name).unwrap_or_else(|| Peer {
                heard: now,
                pauses,
                arrivals: Arrivals::expecting(self.settings.expected),
            });
            if let Some(silence) = silence {
                peer.hear(now.saturating_sub(silence.max(0)), pauses, &self.settings);
            }
            if peer.arrivals.phi(now - peer.heard, &self.settings) >= THRESHOLD {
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

    /// Peers, and who watches them.
    struct Group {
        peers: Peers<char>,
        at: i64,
        heard: BTreeMap<char, i64>,
    }

    impl Group {
        /// Peers `a` and `b` that have beaten each second for a minute.
        fn beaten() -> Self {
            let settings = SuspicionSettings { expected: SECOND, pause: 3 * SECOND, own_pause: 2 * SECOND };
            let mut group = Self { peers: Peers::new(settings), at: 0, heard: [('a', 0), ('b', 0)].into() };
            assert_eq!(group.pass(60, "ab"), "");
            group
        }

        /// Lets `seconds` pass, in which the peers `beating` beat each second, with a look each half. Tells who counts as
        /// failed then.
        fn pass(&mut self, seconds: i64, beating: &str) -> String {
            for _ in 0..seconds {
                self.at += SECOND / 2;
                self.look();
                self.at += SECOND / 2;
                self.heard.extend(beating.chars().map(|peer| (peer, self.at)));
                self.look();
            }
            self.look()
        }

        fn look(&mut self) -> String {
            let silences = self.heard.iter().map(|(peer, heard)| (*peer, Some(self.at - heard)));
            self.peers.look(self.at, silences).into_iter().collect()
        }
    }

    #[test]
    fn a_silent_peer_counts_as_failed_until_it_is_heard_again() {
        let mut group = Group::beaten();
        assert_eq!(group.pass(3, "b"), "");
        assert_eq!(group.pass(4, "b"), "a");
        assert_eq!(group.pass(4000, "b"), "a");
        assert_eq!(group.pass(1, "ab"), "");
        // It was away for an hour, and is not trusted for another.
        assert_eq!(group.pass(20, "b"), "a");
    }

    #[test]
    fn a_pause_of_our_own_condemns_nobody() {
        let mut group = Group::beaten();
        group.at += 3600 * SECOND;
        assert_eq!(group.look(), "");
        assert_eq!(group.pass(60, "ab"), "");
        assert_eq!(group.pass(7, "b"), "a", "it is no reason to be patient either");
    }

    #[test]
    fn a_clock_that_jumps_condemns_nobody_and_hides_nobody() {
        let mut group = Group::beaten();
        for jump in [-500_000 * SECOND, 900_000 * SECOND] {
            group.at += jump;
            group.heard.values_mut().for_each(|heard| *heard += jump);
            assert_eq!(group.look(), "");
            assert_eq!(group.pass(60, "ab"), "");
        }
        assert_eq!(group.pass(10, ""), "ab");
    }

    #[test]
    fn a_new_peer_has_a_fair_chance_and_one_that_left_is_forgotten() {
        let mut group = Group::beaten();
        // Whoever watched before heard it long ago.
        group.heard.insert('c', group.at - 100 * SECOND);
        assert_eq!(group.pass(3, "ab"), "");
        assert_eq!(group.pass(5, "ab"), "c");
        group.heard.remove(&'c');
        assert_eq!(group.look(), "");
        group.heard.insert('c', 0);
        assert_eq!(group.look(), "", "its watch begins anew");
    }

    #[test]
    fn many_heartbeats_at_once_after_a_stall_do_not_make_it_hasty() {
        let mut group = Group::beaten();
        for _ in 0..500 {
            group.at += 1000;
            group.heard.insert('a', group.at);
            assert_eq!(group.look(), "");
        }
        assert_eq!(group.pass(5, "b"), "");
    }
}
