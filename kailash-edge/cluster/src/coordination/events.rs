//! Events of the Raft group, derived from changes of a member's status.

use kailash_core::Text;
use serde::Serialize;

use super::{MemberStatus, Role, Status, raft::MemberId};

/// An event of the Raft group, as this member observes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "type", content = "data")]
pub enum GroupEvent {
    /// The leader has changed, or there is no leader any more.
    #[serde(rename = "leader.changed")]
    LeaderChanged {
        /// The term.
        term: u64,
        /// The leader's host, if there is a leader.
        leader: Option<Text>,
    },
    /// This member has lost contact with the majority, and accepts no writes.
    #[serde(rename = "quorum.lost")]
    QuorumLost,
    /// This member is in contact with the majority again.
    #[serde(rename = "quorum.regained")]
    QuorumRegained,
    /// The leader has declared a member unreachable.
    #[serde(rename = "peer.lost")]
    PeerLost {
        /// The member's host.
        host: Text,
    },
    /// The leader can reach a member again.
    #[serde(rename = "peer.back")]
    PeerBack {
        /// The member's host.
        host: Text,
    },
    /// The membership has changed.
    #[serde(rename = "members.changed")]
    MembersChanged {
        /// The hosts of the voters.
        voters: Vec<Text>,
        /// The hosts of the learners.
        learners: Vec<Text>,
    },
    /// This member's disk is full, and its writes wait for free space.
    #[serde(rename = "disk.full")]
    DiskFull,
    /// This member's disk has free space again.
    #[serde(rename = "disk.has_room")]
    DiskHasRoom,
    /// This member has stopped because its storage failed.
    #[serde(rename = "member.stopped")]
    MemberStopped,
}

impl GroupEvent {
    /// Returns the event type, such as `leader.changed`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::LeaderChanged { .. } => "leader.changed",
            Self::QuorumLost => "quorum.lost",
            Self::QuorumRegained => "quorum.regained",
            Self::PeerLost { .. } => "peer.lost",
            Self::PeerBack { .. } => "peer.back",
            Self::MembersChanged { .. } => "members.changed",
            Self::DiskFull => "disk.full",
            Self::DiskHasRoom => "disk.has_room",
            Self::MemberStopped => "member.stopped",
        }
    }

    /// Writes the event to the log.
    pub(super) fn log(&self) {
        match self {
            Self::LeaderChanged { term, leader: Some(leader) } => {
                tracing::info!(target: "kailash_edge::coordinate::events", term, %leader, "the cluster has a leader");
            }
            Self::LeaderChanged { term, leader: None } => {
                tracing::warn!(target: "kailash_edge::coordinate::events", term, "the cluster has no leader");
            }
            Self::QuorumLost => {
                tracing::warn!(target: "kailash_edge::coordinate::events", "quorum lost: this host accepts no writes that need a majority");
            }
            Self::QuorumRegained => {
                tracing::info!(target: "kailash_edge::coordinate::events", "quorum regained");
            }
            Self::PeerLost { host } => {
                tracing::warn!(target: "kailash_edge::coordinate::events", %host, "a cluster member is unreachable");
            }
            Self::PeerBack { host } => {
                tracing::info!(target: "kailash_edge::coordinate::events", %host, "a cluster member is reachable again");
            }
            Self::MembersChanged { voters, learners } => {
                let voters = voters.len();
                let learners = learners.len();
                tracing::info!(target: "kailash_edge::coordinate::events", voters, learners, "the cluster membership changed");
            }
            Self::DiskFull => {
                tracing::warn!(target: "kailash_edge::coordinate::events", "the disk is full: cluster writes wait for free space");
            }
            Self::DiskHasRoom => {
                tracing::info!(target: "kailash_edge::coordinate::events", "the disk has free space again");
            }
            Self::MemberStopped => {
                tracing::error!(target: "kailash_edge::coordinate::events", "this host stopped participating in its cluster: its storage failed");
            }
        }
    }
}

/// Derives events from consecutive statuses. `PeerFailureDetector` emits the events about peers.
#[derive(Debug, Default)]
pub(super) struct StatusDiff {
    previous: Option<PreviousStatus>,
}

#[derive(Debug)]
struct PreviousStatus {
    leader: Option<(u64, MemberId)>,
    quorum: bool,
    members: Vec<(MemberId, bool)>,
    disk_full: bool,
    stopped: bool,
}

impl StatusDiff {
    /// Returns the events since the previous call.
    pub(super) fn update(&mut self, status: &Status) -> Vec<GroupEvent> {
        let stopped = status.role == Role::Stopped;
        let previous = self.previous.get_or_insert(PreviousStatus {
            leader: None,
            quorum: false,
            members: Vec::new(),
            disk_full: false,
            stopped: false,
        });
        let mut events = Vec::new();
        let host =
            |id| status.members.iter().find(|member| member.id == id).map(|member| member.host.clone());
        let members: Vec<_> = status.members.iter().map(|member| (member.id, member.voter)).collect();
        if members != previous.members {
            previous.members = members;
            events.push(members_changed(&status.members));
        }
        // A member without a quorum reports no leader.
        let leader = status.leader.filter(|_| status.quorum).map(|leader| (status.term, leader));
        if leader != previous.leader {
            previous.leader = leader;
            let leader = leader.and_then(|(_, id)| host(id));
            events.push(GroupEvent::LeaderChanged { term: status.term, leader });
        }
        if status.quorum != previous.quorum {
            previous.quorum = status.quorum;
            events.push(if status.quorum { GroupEvent::QuorumRegained } else { GroupEvent::QuorumLost });
        }
        if status.disk_full != previous.disk_full {
            previous.disk_full = status.disk_full;
            events.push(if status.disk_full { GroupEvent::DiskFull } else { GroupEvent::DiskHasRoom });
        }
        if stopped && !previous.stopped {
            events.push(GroupEvent::MemberStopped);
        }
        previous.stopped = stopped;
        events
    }
}

fn members_changed(members: &[MemberStatus]) -> GroupEvent {
    let hosts = |voter: bool| {
        members.iter().filter(|member| member.voter == voter).map(|member| member.host.clone()).collect()
    };
    GroupEvent::MembersChanged { voters: hosts(true), learners: hosts(false) }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns the status of a group led by member 1. `silent` has the milliseconds since each member's last response.
    pub(in crate::coordination) fn status(role: Role, quorum: bool, silent: &[Option<u64>]) -> Status {
        let member = |(index, silent_ms): (usize, &Option<u64>)| MemberStatus {
            id: index as u64 + 1,
            host: format!("h{}", index + 1).into(),
            address: Text::default(),
            voter: true,
            lag: None,
            silent_ms: *silent_ms,
        };
        Status {
            cluster: None,
            member: 1,
            role,
            term: 4,
            leader: Some(1),
            quorum,
            last_log: None,
            committed: None,
            applied: None,
            log_bytes: 0,
            disk_full: false,
            snapshot: None,
            members: silent.iter().enumerate().map(member).collect(),
        }
    }

    fn kinds(events: &[GroupEvent]) -> Vec<&'static str> {
        events.iter().map(GroupEvent::kind).collect()
    }

    #[test]
    fn partition_and_recovery_are_reported_once() {
        let mut diff = StatusDiff::default();
        let all = [None, Some(10), Some(20)];
        let events = diff.update(&status(Role::Leader, true, &all));
        assert_eq!(kinds(&events), ["members.changed", "leader.changed", "quorum.regained"]);
        assert_eq!(diff.update(&status(Role::Leader, true, &all)), []);
        let events = diff.update(&status(Role::Leader, false, &all));
        assert_eq!(kinds(&events), ["leader.changed", "quorum.lost"]);
        assert_eq!(events[0], GroupEvent::LeaderChanged { term: 4, leader: None });
        let events = diff.update(&status(Role::Leader, true, &all));
        assert_eq!(kinds(&events), ["leader.changed", "quorum.regained"]);
    }

    #[test]
    fn full_disk_and_stopped_member_are_reported() {
        let mut diff = StatusDiff::default();
        let healthy = || status(Role::Follower, true, &[None, None]);
        diff.update(&healthy());
        assert_eq!(kinds(&diff.update(&Status { disk_full: true, ..healthy() })), ["disk.full"]);
        assert_eq!(kinds(&diff.update(&healthy())), ["disk.has_room"]);
        let events = diff.update(&status(Role::Stopped, false, &[None, None]));
        assert_eq!(kinds(&events), ["leader.changed", "quorum.lost", "member.stopped"]);
    }
}
