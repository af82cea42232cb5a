//! Whom the leader hears: each member is held against how it used to answer, so that one behind a jittery link is not lost
//! for its usual pauses.
//!
//! Openraft knows when each member answered last, be it a heartbeat or entries. `suspicion` judges that.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Text, exec::Monotonic};

use super::{Happened, MemberStatus, Role, Status, raft::MemberId};
use crate::suspicion::{Peers, SuspicionSettings};

/// What this member thinks of the others while it leads.
#[derive(Debug)]
pub(super) struct Hearing {
    settings: SuspicionSettings,
    lead: Option<Lead>,
}

#[derive(Debug)]
struct Lead {
    term: u64,
    peers: Peers<MemberId>,
    lost: BTreeSet<MemberId>,
}

impl Hearing {
    pub(super) fn new(settings: SuspicionSettings) -> Self {
        Self { settings, lead: None }
    }

    /// Who was lost and who is back since the last look. Each lead begins anew: what was heard before says nothing about now.
    pub(super) fn look(&mut self, status: &Status, now: Monotonic) -> Vec<Happened> {
        let leads = status.role == Role::Leader;
        self.lead = self.lead.take().filter(|lead| leads && lead.term == status.term);
        if !leads {
            return Vec::new();
        }
        let lead = self.lead.get_or_insert_with(|| Lead {
            term: status.term,
            peers: Peers::new(self.settings),
            lost: BTreeSet::new(),
        });
        let now = micros(now.saturating_since(Monotonic::default()).as_micros());
        let silences = others(status)
            .map(|member| (member.id, member.silent_ms.map(|silent| micros(u128::from(silent) * 1000))));
        let lost = lead.peers.look(now, silences);
        let before = std::mem::replace(&mut lead.lost, lost);
        let told = |member: &MemberStatus| {
            let host = member.host.clone();
            match (before.contains(&member.id), lead.lost.contains(&member.id)) {
                (false, true) => Some(Happened::PeerLost { host }),
                (true, false) => Some(Happened::PeerBack { host }),
                _ => None,
            }
        };
        others(status).filter_map(told).collect()
    }

    /// Whether each other host is heard; nothing of one that may only not have answered yet.
    pub(super) fn hosts(&self, status: &Status) -> BTreeMap<Text, bool> {
        let mut hosts = BTreeMap::new();
        let Some(lead) = &self.lead else { return hosts };
        for member in others(status) {
            let is_lost = lead.lost.contains(&member.id);
            if is_lost || member.silent_ms.is_some() {
                // A host that lost its disk is another member of the same name.
                *hosts.entry(member.host.clone()).or_default() |= !is_lost;
            }
        }
        if let Some(own) = status.members.iter().find(|member| member.id == status.member) {
            hosts.remove(&own.host);
        }
        hosts
    }
}

fn others(status: &Status) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(move |member| member.id != status.member)
}

fn micros(micros: u128) -> i64 {
    i64::try_from(micros).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinate::{Settings, noticing::tests::status};

    /// The leader of a group of two.
    struct Leader {
        hearing: Hearing,
        now: u64,
        heard: Option<u64>,
        term: u64,
    }

    impl Leader {
        fn new() -> Self {
            let hearing = Hearing::new(Settings::default().suspicion());
            Self { hearing, now: 50_000, heard: None, term: 4 }
        }

        fn status(&self) -> Status {
            let silent = self.heard.map(|heard| self.now - heard);
            Status { term: self.term, ..status(Role::Leader, true, &[None, silent]) }
        }

        fn look(&mut self) -> Vec<&'static str> {
            let now = Monotonic::from_nanos(self.now * 1_000_000);
            self.hearing.look(&self.status(), now).iter().map(Happened::kind).collect()
        }

        /// Lets the other be silent for `millis`, with a look each 50 ms.
        fn wait(&mut self, millis: u64) -> Vec<&'static str> {
            let looks = (0..millis / 50).flat_map(|_| {
                self.now += 50;
                self.look()
            });
            looks.collect()
        }

        /// Hears the other after each of `silences`, a hundred times in all.
        fn hear(&mut self, silences: &[u64]) {
            for silence in silences.iter().cycle().take(100) {
                assert_eq!(self.wait(*silence), [""; 0], "{silence} ms");
                self.heard = Some(self.now);
                assert_eq!(self.look(), [""; 0]);
            }
        }
    }

    const JITTERY: [u64; 7] = [100, 800, 300, 900, 200, 700, 500];

    #[test]
    fn a_member_that_answers_regularly_is_lost_about_when_somebody_else_would_lead() {
        let mut leader = Leader::new();
        leader.hear(&[100]);
        assert_eq!(leader.wait(900), [""; 0]);
        assert_eq!(leader.wait(300), ["peer.lost"]);
        assert_eq!(leader.hearing.hosts(&leader.status()), BTreeMap::from([("h2".into(), false)]));
        leader.heard = Some(leader.now);
        assert_eq!(leader.look(), ["peer.back"]);
        assert_eq!(leader.hearing.hosts(&leader.status()), BTreeMap::from([("h2".into(), true)]));
    }

    #[test]
    fn a_jittery_member_is_not_lost_for_its_usual_pauses_but_when_it_is_gone() {
        let mut leader = Leader::new();
        leader.hear(&JITTERY);
        let limit = u64::try_from(Settings::default().silence().as_millis()).unwrap();
        leader.hear(&[&JITTERY[..], &[limit + 300]].concat());
        assert_eq!(leader.wait(5000), ["peer.lost"]);
    }

    #[test]
    fn a_pause_of_the_leader_itself_loses_nobody() {
        let mut leader = Leader::new();
        leader.hear(&[100]);
        leader.now += 10_000;
        assert_eq!(leader.look(), [""; 0]);
        leader.hear(&[250]);
    }

    #[test]
    fn who_does_not_lead_judges_nobody_and_a_new_leader_begins_anew() {
        let mut leader = Leader::new();
        assert_eq!(leader.wait(500), [""; 0]);
        assert!(leader.hearing.hosts(&leader.status()).is_empty(), "it may still answer");
        assert_eq!(leader.wait(1000), ["peer.lost"], "the leader of before, say");
        leader.term += 1;
        assert_eq!(leader.wait(900), [""; 0]);
        assert_eq!(leader.wait(300), ["peer.lost"]);
        let follower = status(Role::Follower, true, &[None, None]);
        assert_eq!(leader.hearing.look(&follower, Monotonic::default()), []);
        assert!(leader.hearing.hosts(&follower).is_empty());
    }
}
