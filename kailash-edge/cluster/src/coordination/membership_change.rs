//! How a leader changes the membership: one change at a time, and each to its end.
//!
//! A change of voters takes two entries. The first is a *joint* membership, which needs a majority of both the old and
//! the new voters. If the leader is lost before the second, or its caller gives up, openraft leaves the cluster there.
//! The cluster then tolerates fewer failures than either set of voters would, so the leader completes such a change.

use std::collections::BTreeSet;

use kailash_core::{Error, ErrorKind, Result};
use openraft::{
    ChangeMembers, ServerState,
    errors::{ClientWriteError, RaftError},
};
use tokio::time::sleep;

use super::{
    Coordinator,
    coordinator::stopped_error,
    net::PeerResponse,
    raft::{LogId, Member, MemberId, Membership},
};

type Change = ChangeMembers<MemberId, Member>;

impl Coordinator {
    /// Makes `change` unless it is in effect, and waits until it is committed. Returns a redirect if this member is not
    /// the leader.
    pub(super) async fn change_membership(&self, change: Change) -> Result<Option<PeerResponse>> {
        let _exclusive = self.0.membership_change.lock().await;
        if let Some(redirect) = self.settle_membership().await? {
            return Ok(Some(redirect));
        }

        // Every member repeats its join at each start.
        if is_in_effect(&change, self.metrics().membership_config.membership()) {
            return Ok(None);
        }
        self.commit_change(change, DemotedVoters::StayLearners).await
    }

    /// Completes each abandoned change of voters while this member leads. Returns when the member stops.
    pub(super) async fn complete_abandoned_changes(self) {
        let mut server = self.0.raft.server_metrics();
        loop {
            let leads_joint = server.wait_for(|now| {
                now.state == ServerState::Leader && is_joint(now.membership_config.membership())
            });
            if leads_joint.await.is_err() {
                return;
            }

            // A change that is still in progress holds the lock until its end.
            let exclusive = self.0.membership_change.lock().await;
            if let Err(error) = self.settle_membership().await {
                tracing::debug!(target: "kailash_edge::coordinate::membership_change", %error, "cannot complete a change of voters");
            }
            drop(exclusive);

            sleep(self.0.settings.heartbeat).await;
        }
    }

    /// Waits until this leader may begin a change, and completes an abandoned one. Returns a redirect if this member is
    /// not the leader.
    ///
    /// openraft logs an error for each change that it refuses. It refuses while a leader is unsure of its majority, has
    /// not committed an entry of its own, or has not committed the previous change.
    async fn settle_membership(&self) -> Result<Option<PeerResponse>> {
        let read_index = match self.read_index().await? {
            PeerResponse::ReadIndex(index) => index,
            redirect => return Ok(Some(redirect)),
        };

        let index_of = |id: Option<LogId>| id.map(|id| id.index);
        let mut metrics = self.0.raft.metrics();
        let settled = metrics.wait_for(|now| {
            let required = read_index.max(index_of(*now.membership_config.log_id()));
            now.state != ServerState::Leader || index_of(now.local_committed) >= required
        });
        settled.await.map_err(|error| stopped_error(&error))?;

        let metrics = self.metrics();
        if metrics.state != ServerState::Leader {
            return Ok(Some(PeerResponse::Leader(self.leader())));
        }
        if !is_joint(metrics.membership_config.membership()) {
            return Ok(None);
        }

        tracing::info!(target: "kailash_edge::coordinate::membership_change", "completing an interrupted change of voters");
        // A change that adds no voter leads to the new voters of the joint membership. Only a removal demotes a voter.
        self.commit_change(ChangeMembers::AddVoterIds(BTreeSet::new()), DemotedVoters::Leave).await
    }

    async fn commit_change(&self, change: Change, demoted: DemotedVoters) -> Result<Option<PeerResponse>> {
        match self.0.raft.change_membership(change, demoted == DemotedVoters::StayLearners).await {
            Ok(_) => Ok(None),
            Err(RaftError::APIError(
                ClientWriteError::ForwardToLeader(forward) | ClientWriteError::LogEntryDiscarded(forward),
            )) => Ok(Some(PeerResponse::redirect(forward))),
            Err(RaftError::APIError(error)) => {
                Err(Error::new(ErrorKind::Unavailable, "coordinate.membership", error.to_string()))
            }
            Err(error) => Err(stopped_error(&error)),
        }
    }
}

/// What becomes of the members that a change takes out of the voters.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DemotedVoters {
    /// They still get entries, and so learn that they no longer vote.
    StayLearners,
    Leave,
}

fn is_joint(membership: &Membership) -> bool {
    membership.get_joint_config().len() > 1
}

fn is_in_effect(change: &Change, membership: &Membership) -> bool {
    let voters: BTreeSet<MemberId> = membership.voter_ids().collect();
    match change {
        ChangeMembers::AddVoterIds(ids) => ids.is_subset(&voters),
        ChangeMembers::RemoveVoters(ids) => ids.is_disjoint(&voters),
        ChangeMembers::RemoveNodes(ids) => ids.iter().all(|id| membership.get_node(id).is_none()),
        _ => false,
    }
}
