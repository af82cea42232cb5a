//! Keeps a member that was restored from a backup out of elections until it has caught up.
//!
//! Such a member has forgotten votes and acknowledgements. Together with a lagging member, it could elect or confirm a
//! leader that lacks committed entries. So it first asks its peers for the newest entry that exists.
//!
//! Joining as a new member instead would need a majority, which a cluster of two or of restored members
//! lacks.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use futures_util::future::join_all;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Text,
    locks::MutexExt,
    log::{Disk, RESTORED_MARK, disk_error},
};
use openraft::{ServerState, async_runtime::watch::WatchReceiver, raft::VoteResponse};
use tokio::time::{Instant, sleep};

use super::{
    Coordinator, Role, Status,
    net::{PeerRequest, PeerResponse, WireVoteRequest},
    raft::{LogId, RPC_TIMEOUT, Types, Vote},
    store::blocking,
};

/// How far a member can trust its own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestoreState {
    /// The member was restored, and does not know what it lacks. It supports no candidate and no leader.
    Unknown,
    /// The member supports only candidates and leaders that are as recent as this entry.
    Behind(LogId),
    /// The member was not restored, or has caught up.
    Current,
}

impl RestoreState {
    /// Checks that the member may vote for a candidate whose log ends with `last`.
    pub(super) fn check_candidate(self, last: Option<LogId>) -> Result<()> {
        self.check(|newest| last >= Some(newest))
    }

    /// Checks that the member may acknowledge the leader of `vote`.
    pub(super) fn check_leader(self, vote: &Vote) -> Result<()> {
        self.check(|newest| vote.leader_id >= newest.leader_id)
    }

    /// Checks that the member may stand for election.
    pub(super) fn check_current(self) -> Result<()> {
        self.check(|_| false)
    }

    fn check(self, is_recent: impl FnOnce(LogId) -> bool) -> Result<()> {
        match self {
            Self::Current => Ok(()),
            Self::Behind(newest) if is_recent(newest) => Ok(()),
            _ => {
                let message = "the member was restored from a backup, and has not caught up";
                Err(Error::new(ErrorKind::Unavailable, "coordinate.behind", message))
            }
        }
    }
}

/// The [`RestoreState`] of this member.
pub(super) struct RestoreProgress {
    disk: Arc<dyn Disk>,
    state: Mutex<RestoreState>,
    /// Whether the mark has content, which declares the folder outdated. Otherwise it may only have changed disks.
    is_backup: bool,
    /// The addresses to ask. Those in the restored membership may be outdated.
    contacts: Mutex<BTreeSet<Text>>,
}

impl RestoreProgress {
    pub(super) fn open(disk: Arc<dyn Disk>) -> Result<Self> {
        let files = disk.list().map_err(|error| disk_error(&error, "the folder of the cluster"))?;
        let is_marked = files.iter().any(|name| name == RESTORED_MARK);
        let state = if is_marked { RestoreState::Unknown } else { RestoreState::Current };
        let is_backup = is_marked && !matches!(disk.open(RESTORED_MARK).and_then(|mark| mark.size()), Ok(0));
        Ok(Self { disk, state: Mutex::new(state), is_backup, contacts: Mutex::default() })
    }

    pub(super) fn state(&self) -> RestoreState {
        *self.state.locked()
    }

    pub(super) fn is_current(&self) -> bool {
        self.state() == RestoreState::Current
    }

    pub(super) fn add_contact(&self, address: &Text) {
        if self.state() == RestoreState::Unknown {
            self.contacts.locked().insert(address.clone());
        }
    }
}

/// What a peer reports about its log.
struct LogReport {
    status: Status,
    /// Whether the peer leads a majority that does not include this member.
    is_confirmed_leader: bool,
    last: Option<LogId>,
}

impl Coordinator {
    /// Returns whether this member was restored as the only voter. It knows none of the voters that joined later.
    pub(super) fn waits_for_invitations(&self) -> bool {
        self.0.restore.state() == RestoreState::Unknown
            && !self.0.settings.address.is_empty()
            && self.is_only_voter()
    }

    /// Retires this member if it leads alone, although another voter has the entry `theirs` from after it became the
    /// only one. Its folder is then from before the cluster grew, and its log has forked.
    pub(super) fn check_not_outgrown(&self, theirs: LogId) -> Result<()> {
        let server = self.0.raft.server_metrics();
        if WatchReceiver::borrow_watched(&server).state != ServerState::Leader {
            return Ok(());
        }
        let since = *self.metrics().membership_config.log_id();
        if !self.is_only_voter() || since.is_none_or(|since| theirs <= since) {
            return Ok(());
        }
        let message = "this member has led alone from an old copy, while its cluster had other voters";
        let error = Error::new(ErrorKind::Conflict, "coordinate.retired", message)
            .with_retry(Retry::Never)
            .with_hint("stop the host, and delete its folder `cluster/`");
        self.0.peers.retire(&error);
        Err(error)
    }

    /// Returns whether this member is retired, or must retire because the host that joins from `address` votes already.
    pub(super) async fn is_outgrown_by(&self, address: &Text) -> bool {
        if self.is_only_voter()
            && *address != self.0.settings.address
            && let Some(LogReport { status, last: Some(last), .. }) = self.log_report(address.clone()).await
            && status.member != self.member()
            && status.members.iter().any(|member| member.voter && member.id == status.member)
        {
            return self.check_not_outgrown(last).is_err();
        }
        self.0.peers.retirement().is_some()
    }

    /// Lets a restored member vote again once it has caught up.
    pub(super) async fn finish_restore(self) {
        let restore = &self.0.restore;
        if restore.is_current() {
            return;
        }
        tracing::warn!(
            target: "kailash_edge::coordinate::restore",
            hint = "start the other voters; if there are none or a majority is lost, see `kailash cluster recover --help`",
            "this member was restored from a copy, and does not vote until it has caught up"
        );
        if let Some(newest) = self.newest_entry_of_peers().await {
            *restore.state.locked() = RestoreState::Behind(newest);
            while !self.0.log.last_durable().await.is_ok_and(|last| last >= Some(newest)) {
                sleep(self.0.settings.heartbeat).await;
            }
        }
        let disk = Arc::clone(&restore.disk);
        let unmark = move || disk.remove(RESTORED_MARK).map_err(|error| disk_error(&error, RESTORED_MARK));
        if let Err(error) = blocking(unmark).await {
            tracing::warn!(target: "kailash_edge::coordinate::restore", %error, "cannot remove the mark of a restore");
        }
        *restore.state.locked() = RestoreState::Current;
        self.0.raft.runtime_config().elect(true);
        tracing::info!(target: "kailash_edge::coordinate::restore", "this member has caught up");
    }

    /// Waits for reports from a confirmed leader, or else from all other voters. The newest of their logs has every
    /// committed entry that any of their disks still has.
    async fn newest_entry_of_peers(&self) -> Option<LogId> {
        let mut reports: Vec<LogReport> = Vec::new();
        // As for the first host of a cluster, this covers an election and a lost SYN.
        let invited_by = Instant::now() + 2 * self.0.settings.peer_timeout();
        loop {
            let own = self.status();
            let statuses = reports.iter().map(|report| &report.status).chain([&own]);
            // Silence does not prove that no voter has joined since a backup.
            let mut knows_voters =
                !self.waits_for_invitations() || !self.0.restore.is_backup && Instant::now() >= invited_by;
            let mut has_all_voters = true;
            for member in statuses.flat_map(|status| &status.members) {
                if member.voter && member.id != own.member {
                    self.0.restore.add_contact(&member.address);
                    knows_voters = true;
                    has_all_voters &= reports.iter().any(|report| report.status.member == member.id);
                }
            }
            if knows_voters && has_all_voters || reports.iter().any(|report| report.is_confirmed_leader) {
                // No leader could bring the entries that only a learner has.
                let voters = reports.iter().filter(|report| report.status.role != Role::Learner);
                return voters.filter_map(|report| report.last).max();
            }
            sleep(self.0.settings.election.0).await;
            let contacts = self.0.restore.contacts.locked().clone();
            let responses = join_all(contacts.into_iter().map(|address| self.log_report(address))).await;
            reports = responses.into_iter().flatten().collect();
        }
    }

    async fn log_report(&self, address: Text) -> Option<LogReport> {
        let peer = self.0.peers.at(&address);
        let Ok(PeerResponse::Status(status)) = peer.forward(&PeerRequest::Status, None, RPC_TIMEOUT).await
        else {
            return None;
        };
        let is_confirmed_leader = status.role == Role::Leader
            && status.quorum
            && matches!(
                peer.forward(&PeerRequest::ReadIndex, None, RPC_TIMEOUT).await,
                Ok(PeerResponse::ReadIndex(_))
            );
        // A pre-vote changes nothing, and members of every release respond with their last entry.
        let request = WireVoteRequest::new(Vote::new(0, self.member()), None);
        let response: VoteResponse<Types> = peer.call("/pre-vote", &request, RPC_TIMEOUT).await.ok()?;
        Some(LogReport { status, is_confirmed_leader, last: response.last_log_id })
    }
}
