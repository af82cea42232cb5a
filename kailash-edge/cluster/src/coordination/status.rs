//! The status of a member and its Raft group, as that member sees it.

use std::{
    collections::BTreeMap,
    sync::{Mutex, atomic::Ordering::Relaxed},
    time::Duration,
};

use kailash_core::{Text, locks::MutexExt};
use openraft::{Instant as _, ServerState};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    Coordinator,
    net::{ClusterId, PeerRequest, PeerResponse},
    raft::MemberId,
};

/// The timeout of a status request to the leader.
const LEADER_STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The role of a member in its Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The member is the leader.
    Leader,
    /// The member replicates the log and votes.
    Follower,
    /// The member is requesting votes.
    Candidate,
    /// The member replicates the log but does not vote.
    Learner,
    /// The member has stopped.
    Stopped,
}

impl Role {
    /// Returns the serialized name of the role.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Stopped => "stopped",
        }
    }
}

/// The status of a member and its Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The member's cluster.
    pub cluster: Option<ClusterId>,
    /// The member's id.
    pub member: MemberId,
    /// The member's role.
    pub role: Role,
    /// The member's current term.
    pub term: u64,
    /// The leader, if this member knows one.
    pub leader: Option<MemberId>,
    /// Whether a quorum is available: a majority has recently acknowledged this leader, or a leader with a majority has
    /// recently contacted this member.
    pub quorum: bool,
    /// The index of the last entry in the member's log.
    pub last_log: Option<u64>,
    /// The index of the last entry that the member knows to be committed.
    pub committed: Option<u64>,
    /// The index of the last applied entry.
    pub applied: Option<u64>,
    /// The size of the log on disk, in bytes.
    pub log_bytes: u64,
    /// Whether the disk is full and the log waits for free space.
    pub disk_full: bool,
    /// The member's latest snapshot.
    pub snapshot: Option<SnapshotStatus>,
    /// All members of the group.
    pub members: Vec<MemberStatus>,
}

/// A member's latest snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotStatus {
    /// The index of the last entry that the snapshot includes.
    pub last: u64,
    /// The cluster time of that entry, in milliseconds since 1970-01-01T00:00:00Z.
    pub at: u64,
    /// The size of the snapshot, in bytes.
    pub bytes: u64,
}

/// The status of one member of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member's id.
    pub id: MemberId,
    /// The name of the member's host.
    pub host: Text,
    /// The address at which peers reach the member. Empty for a standalone member.
    pub address: Text,
    /// Whether the member is a voter.
    pub voter: bool,
    /// The number of entries by which the member lags behind the leader. Only the leader reports it.
    pub lag: Option<u64>,
    /// The milliseconds since the member last responded to the leader. Only the leader reports it.
    pub silent_ms: Option<u64>,
}

/// The time of the last heartbeat or entry from each member.
#[derive(Default)]
pub(super) struct LastContact(Mutex<BTreeMap<MemberId, Instant>>);

impl LastContact {
    pub(super) fn record(&self, member: MemberId) {
        self.0.locked().insert(member, Instant::now());
    }

    fn elapsed(&self, member: MemberId) -> Option<Duration> {
        self.0.locked().get(&member).map(Instant::elapsed)
    }
}

impl Coordinator {
    /// Returns the status of this member and its group, from local information only.
    #[must_use]
    pub fn status(&self) -> Status {
        let metrics = self.metrics();
        let shared = &self.0;
        let voters: Vec<MemberId> = metrics.membership_config.voter_ids().collect();
        let role = match metrics.state {
            _ if metrics.running_state.is_err() => Role::Stopped,
            ServerState::Leader => Role::Leader,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        };
        let peer_timeout = shared.settings.peer_timeout();
        let quorum = match role {
            _ if self.check_not_second_cluster().is_err() => false,
            // A single voter is a quorum.
            Role::Leader if voters == [shared.peers.local().member] => true,
            Role::Leader => metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < peer_timeout),
            _ if !shared.restore.is_current() => false,
            _ if shared.term_without_quorum.load(Relaxed) == metrics.current_term => false,
            Role::Follower | Role::Learner => metrics
                .current_leader
                .and_then(|leader| shared.last_contact.elapsed(leader))
                .is_some_and(|silent| silent < peer_timeout),
            Role::Candidate | Role::Stopped => false,
        };
        let own = self.member();
        let nodes = metrics.membership_config.membership().nodes();
        let members = nodes.map(|(id, member)| {
            // The leader has no lag and sends no heartbeats to itself.
            let matched = metrics.replication.as_ref().and_then(|by_member| by_member.get(id));
            let lag = matched.map(|matched| {
                let next = |last: Option<u64>| last.map_or(0, |last| last + 1);
                next(metrics.last_log_index).saturating_sub(next(matched.as_ref().map(|id| id.index)))
            });
            let acked = metrics.heartbeat.as_ref().and_then(|by_member| *by_member.get(id)?);
            let silent = acked.map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX));
            MemberStatus {
                id: *id,
                host: member.host.clone(),
                address: member.address.clone(),
                voter: voters.contains(id),
                lag: lag.filter(|_| *id != own).or((role == Role::Leader && *id == own).then_some(0)),
                silent_ms: silent.filter(|_| *id != own),
            }
        });
        Status {
            cluster: self.cluster(),
            member: own,
            role,
            term: metrics.current_term,
            leader: metrics.current_leader,
            quorum,
            last_log: metrics.last_log_index,
            committed: metrics.local_committed.map(|id| id.index),
            applied: metrics.last_applied.map(|id| id.index),
            log_bytes: shared.log.bytes(),
            disk_full: shared.log.waits_for_space(),
            snapshot: shared.machine.snapshot_status(),
            members: members.collect(),
        }
    }

    /// Returns the status with the leader's view of the members, if the leader responds within a second.
    pub async fn full_status(&self) -> Status {
        let mut status = self.status();
        if status.quorum
            && let Some(leader_status) = self.leader_status(&status).await
        {
            status.members = leader_status.members;
        }
        status
    }

    /// Keeps asking the leader whether it has a majority, because it also sends heartbeats without one. Never returns.
    pub(super) async fn follow_leader_quorum(self) {
        loop {
            let status = self.status();
            let voters = status.members.iter().filter(|member| member.voter).count();
            let is_majority_with_leader = status.role == Role::Follower && voters <= 3;
            if is_majority_with_leader {
                self.0.term_without_quorum.store(0, Relaxed);
            } else if let Some(leader) = self.leader_status(&status).await {
                self.0.term_without_quorum.store(if leader.quorum { 0 } else { status.term }, Relaxed);
            }
            tokio::time::sleep(self.0.settings.peer_timeout() / 2).await;
        }
    }

    /// Returns the status of the leader, if that is another member and responds.
    async fn leader_status(&self, own: &Status) -> Option<Status> {
        let leader = self.0.peers.member(own.leader.filter(|leader| *leader != own.member)?);
        match leader.forward(&PeerRequest::Status, self.span(), LEADER_STATUS_TIMEOUT).await {
            Ok(PeerResponse::Status(status)) => Some(status),
            _ => None,
        }
    }
}
