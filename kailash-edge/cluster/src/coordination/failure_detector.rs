//! The leader's failure detector for the other members.
//!
//! openraft records when each member last responded to a heartbeat or to entries. The phi accrual detector compares
//! that with the member's history, so the usual pauses of a jittery link do not count as failures.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Text, exec::Monotonic};

use super::{GroupEvent, MemberStatus, Role, Status, raft::MemberId};
use crate::failure_detector::{FailureDetectorSettings, PhiAccrualDetector};

/// Tracks which members are unreachable while this member is the leader.
#[derive(Debug)]
pub(super) struct PeerFailureDetector {
    settings: FailureDetectorSettings,
    current: Option<TermState>,
}

#[derive(Debug)]
struct TermState {
    term: u64,
    peers: PhiAccrualDetector<MemberId>,
    lost: BTreeSet<MemberId>,
}

impl PeerFailureDetector {
    pub(super) fn new(settings: FailureDetectorSettings) -> Self {
        Self { settings, current: None }
    }

    /// Returns an event for each member that became unreachable or reachable since the last check. Each term starts
    /// with an empty history, because older samples are stale.
    pub(super) fn check(&mut self, status: &Status, now: Monotonic) -> Vec<GroupEvent> {
        let is_leader = status.role == Role::Leader;
        self.current = self.current.take().filter(|current| is_leader && current.term == status.term);
        if !is_leader {
            return Vec::new();
        }
        let current = self.current.get_or_insert_with(|| TermState {
            term: status.term,
            peers: PhiAccrualDetector::new(self.settings),
            lost: BTreeSet::new(),
        });
        let now = micros(now.saturating_since(Monotonic::default()).as_micros());
        let silences = other_members(status)
            .map(|member| (member.id, member.silent_ms.map(|silent| micros(u128::from(silent) * 1000))));
        let lost = current.peers.check(now, silences);
        let previously_lost = std::mem::replace(&mut current.lost, lost);
        let to_event = |member: &MemberStatus| {
            let host = member.host.clone();
            match (previously_lost.contains(&member.id), current.lost.contains(&member.id)) {
                (false, true) => Some(GroupEvent::PeerLost { host }),
                (true, false) => Some(GroupEvent::PeerBack { host }),
                _ => None,
            }
        };
        other_members(status).filter_map(to_event).collect()
    }

    /// Returns whether each other host is reachable. Omits hosts that have not responded yet and are not declared
    /// unreachable.
    pub(super) fn reachability(&self, status: &Status) -> BTreeMap<Text, bool> {
        let mut hosts = BTreeMap::new();
        let Some(current) = &self.current else { return hosts };
        for member in other_members(status) {
            let is_lost = current.lost.contains(&member.id);
            if is_lost || member.silent_ms.is_some() {
                // A host that lost its disk rejoins as another member with the same host name.
                *hosts.entry(member.host.clone()).or_default() |= !is_lost;
            }
        }
        if let Some(own) = status.members.iter().find(|member| member.id == status.member) {
            hosts.remove(&own.host);
        }
        hosts
    }
}

fn other_members(status: &Status) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(move |member| member.id != status.member)
}

fn micros(micros: u128) -> i64 {
    i64::try_from(micros).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::{Settings, events::tests::status};

    /// The leader of a two-member group.
    struct TestLeader {
        detector: PeerFailureDetector,
        now: u64,
        last_response: Option<u64>,
        term: u64,
    }

    impl TestLeader {
        fn new() -> Self {
            let detector = PeerFailureDetector::new(Settings::default().failure_detector_settings());
            Self { detector, now: 50_000, last_response: None, term: 4 }
        }

        fn status(&self) -> Status {
            let silent = self.last_response.map(|last_response| self.now - last_response);
            Status { term: self.term, ..status(Role::Leader, true, &[None, silent]) }
        }

        fn check(&mut self) -> Vec<&'static str> {
            let now = Monotonic::from_nanos(self.now * 1_000_000);
            self.detector.check(&self.status(), now).iter().map(GroupEvent::kind).collect()
        }

        /// Keeps the follower silent for `millis`, with a check every 50 ms.
        fn wait(&mut self, millis: u64) -> Vec<&'static str> {
            let events = (0..millis / 50).flat_map(|_| {
                self.now += 50;
                self.check()
            });
            events.collect()
        }

        /// Simulates 100 responses of the follower, cycling through the gaps in `silences`.
        fn respond_after(&mut self, silences: &[u64]) {
            for silence in silences.iter().cycle().take(100) {
                assert_eq!(self.wait(*silence), [""; 0], "{silence} ms");
                self.last_response = Some(self.now);
                assert_eq!(self.check(), [""; 0]);
            }
        }
    }

    const JITTERY: [u64; 7] = [100, 800, 300, 900, 200, 700, 500];

    #[test]
    fn regular_member_is_unreachable_after_about_twice_the_election_timeout() {
        let mut leader = TestLeader::new();
        leader.respond_after(&[100]);
        assert_eq!(leader.wait(900), [""; 0]);
        assert_eq!(leader.wait(300), ["peer.lost"]);
        assert_eq!(leader.detector.reachability(&leader.status()), BTreeMap::from([("h2".into(), false)]));
        leader.last_response = Some(leader.now);
        assert_eq!(leader.check(), ["peer.back"]);
        assert_eq!(leader.detector.reachability(&leader.status()), BTreeMap::from([("h2".into(), true)]));
    }

    #[test]
    fn jittery_member_is_unreachable_only_after_an_unusual_pause() {
        let mut leader = TestLeader::new();
        leader.respond_after(&JITTERY);
        let limit = u64::try_from(Settings::default().peer_timeout().as_millis()).unwrap();
        leader.respond_after(&[&JITTERY[..], &[limit + 300]].concat());
        assert_eq!(leader.wait(5000), ["peer.lost"]);
    }

    #[test]
    fn leader_pause_marks_no_member_unreachable() {
        let mut leader = TestLeader::new();
        leader.respond_after(&[100]);
        leader.now += 10_000;
        assert_eq!(leader.check(), [""; 0]);
        leader.respond_after(&[250]);
    }

    #[test]
    fn history_resets_each_term_and_followers_report_nothing() {
        let mut leader = TestLeader::new();
        assert_eq!(leader.wait(500), [""; 0]);
        assert!(leader.detector.reachability(&leader.status()).is_empty(), "the follower may still respond");
        assert_eq!(leader.wait(1000), ["peer.lost"], "for example the previous leader");
        leader.term += 1;
        assert_eq!(leader.wait(900), [""; 0]);
        assert_eq!(leader.wait(300), ["peer.lost"]);
        let follower = status(Role::Follower, true, &[None, None]);
        assert_eq!(leader.detector.check(&follower, Monotonic::default()), []);
        assert!(leader.detector.reachability(&follower).is_empty());
    }
}
