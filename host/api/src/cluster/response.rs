//! The status of a cluster, which the command line also reads.

use kailash_edge::{coordination::Status, lifecycle::State as Lifecycle};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::hex;

/// The status of the cluster as one member sees it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Cluster")]
pub struct ClusterStatus {
    /// The cluster id.
    pub cluster: Option<String>,
    /// The id of this member.
    #[schemars(pattern("^[0-9a-f]{16}$"))]
    pub member: String,
    /// Its role.
    #[schemars(extend("enum" = ["leader", "follower", "candidate", "learner", "stopped"]))]
    pub role: String,
    /// The current Raft term.
    pub term: u64,
    /// The member id of the leader.
    pub leader: Option<String>,
    /// Whether a majority is known to be reachable.
    pub quorum: bool,
    /// The index of the last log entry.
    pub last_log: Option<u64>,
    /// The index of the last entry that a majority is known to have.
    pub committed: Option<u64>,
    /// The index of the last applied entry.
    pub applied: Option<u64>,
    /// The size of the log on disk, in bytes.
    pub log_bytes: u64,
    /// Whether the log is blocked because the disk is full.
    #[serde(default)]
    pub disk_full: bool,
    /// The last snapshot.
    pub snapshot: Option<SnapshotInfo>,
    /// All members.
    pub members: Vec<MemberStatus>,
}

/// A snapshot of the replicated state.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotInfo {
    /// The index of the last entry in the snapshot.
    pub last: u64,
    /// The cluster time of that entry, in milliseconds since 1970-01-01T00:00:00Z.
    pub at_ms: u64,
    /// The size of the snapshot.
    pub bytes: u64,
}

/// A member of the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MemberStatus {
    /// The id of the member.
    #[schemars(pattern("^[0-9a-f]{16}$"))]
    pub id: String,
    /// The name of its host.
    pub host: String,
    /// The address at which peers reach the member; empty for a standalone host.
    pub address: String,
    /// Whether the member counts towards the majority.
    pub voter: bool,
    /// Whether it is the last known leader.
    pub leader: bool,
    /// The lifecycle state of the member's host. `gone` means unreachable: silent for 5 s without having announced a
    /// shutdown.
    #[schemars(extend("enum" = ["initialized", "warming", "active", "draining", "terminated", "gone"]))]
    pub lifecycle: String,
    /// The number of entries by which the member is behind the leader's log.
    pub lag: Option<u64>,
    /// Milliseconds since the leader last received a message from the member.
    pub silent_ms: Option<u64>,
}

impl ClusterStatus {
    pub(super) fn of(status: &Status, lifecycles: &[Option<Lifecycle>]) -> Self {
        let members = status.members.iter().zip(lifecycles).map(|(member, lifecycle)| MemberStatus {
            id: hex(member.id),
            host: member.host.to_string(),
            address: member.address.to_string(),
            voter: member.voter,
            leader: status.leader == Some(member.id),
            lifecycle: lifecycle.map_or("gone", Lifecycle::as_str).to_owned(),
            lag: member.lag,
            silent_ms: member.silent_ms,
        });
        let snapshot = status.snapshot.map(|snapshot| SnapshotInfo {
            last: snapshot.last,
            at_ms: snapshot.at,
            bytes: snapshot.bytes,
        });
        Self {
            cluster: status.cluster.map(|cluster| cluster.to_string()),
            member: hex(status.member),
            role: status.role.as_str().to_owned(),
            term: status.term,
            leader: status.leader.map(hex),
            quorum: status.quorum,
            last_log: status.last_log,
            committed: status.committed,
            applied: status.applied,
            log_bytes: status.log_bytes,
            disk_full: status.disk_full,
            snapshot,
            members: members.collect(),
        }
    }

    /// Returns the name of the leader, if the cluster has a quorum.
    pub fn leader(&self) -> Option<&str> {
        self.members.iter().find(|member| member.leader && self.quorum).map(|member| member.host.as_str())
    }
}

/// How recent a read is.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct ReadFreshness {
    /// The log index after the last command that the read includes.
    pub(super) index: u64,
    /// Whether the data may be stale.
    pub(super) stale: bool,
}
