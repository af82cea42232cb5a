//! Cluster membership: founding a cluster, joining it and removing members.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, ErrorKind, Result, Retry, Text};
use openraft::ChangeMembers;
use tokio::time::{Instant, sleep};

use super::{
    Coordinator, Role,
    coordinator::stopped_error,
    net::{ClusterId, PeerRequest, PeerResponse},
    raft::{Member, MemberId},
};

impl Coordinator {
    /// Returns the cluster that this member belongs to.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.0.peers.local().cluster
    }

    /// Founds a cluster with this member as its only voter, unless the member already belongs to one.
    ///
    /// # Errors
    /// Storage failures.
    pub async fn found(&self) -> Result<ClusterId> {
        let identity = self.identity().get();
        let cluster = match identity.cluster {
            Some(cluster) => cluster,
            None => self.identity().found()?,
        };
        self.0.peers.set_cluster(cluster);
        let is_initialized = self.0.raft.is_initialized().await.map_err(|error| stopped_error(&error))?;
        if !is_initialized && (identity.founder || identity.cluster.is_none()) {
            let members = BTreeMap::from([(self.member(), self.local_member())]);
            self.0.raft.initialize(members).await.map_err(|error| stopped_error(&error))?;
        }
        Ok(cluster)
    }

    /// Joins the cluster of one of `seeds` (`host:port`), unless this member already belongs to it. `voter` selects
    /// whether the member joins as a voter or as a learner.
    ///
    /// # Errors
    /// Kind `Conflict`, code `peer.cluster`, if the member belongs to another cluster; kind `Denied`, code
    /// `peer.token`; kind `Unavailable` if no seed responds in time.
    pub async fn join(&self, seeds: &[Text], voter: bool) -> Result<ClusterId> {
        let deadline = Instant::now() + self.0.settings.patience;
        let mut addresses = seeds.to_vec();
        let mut last_error = None;
        while Instant::now() < deadline {
            for address in std::mem::replace(&mut addresses, seeds.to_vec()) {
                match self.join_at(&address, voter).await {
                    Ok(PeerResponse::Done(cluster)) => return Ok(cluster),
                    Ok(PeerResponse::Leader(Some((_, leader)))) => addresses = vec![leader.address],
                    Ok(_) => {}
                    Err(error) if error.retry() == Retry::Never => return Err(error),
                    Err(error) => last_error = Some(error),
                }
            }
            sleep(self.0.settings.heartbeat).await;
        }
        let message = last_error
            .map_or_else(|| "no seed reported a leader".to_owned(), |error| error.message().to_owned());
        Err(Error::new(ErrorKind::Unavailable, "coordinate.join", message))
    }

    /// Updates this member's host name and address in the membership, if they have changed.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn announce(&self) -> Result<()> {
        let id = self.member();
        let member = self.local_member();
        let is_current =
            |membership: &openraft::Membership<MemberId, Member>| membership.get_node(&id) == Some(&member);
        if is_current(self.metrics().membership_config.membership()) {
            return Ok(());
        }
        let voter = self.metrics().membership_config.voter_ids().any(|voter| voter == id);
        self.send_to_leader(|| PeerRequest::Join { id, member: member.clone(), voter }).await.map(drop)
    }

    async fn join_at(&self, address: &Text, voter: bool) -> Result<PeerResponse> {
        self.0.restore.add_contact(address);
        let peer = self.0.peers.at(address);
        let cluster = peer.cluster().await?;
        if self.cluster().is_none() {
            // Store the cluster first: the other members contact this one as soon as the leader adds it.
            self.identity().join(cluster)?;
            self.0.peers.set_cluster(cluster);
        }
        let status = self.status();
        let voters: Vec<MemberId> = self.metrics().membership_config.voter_ids().collect();
        if voters == [status.member] || status.role == Role::Leader && voters.contains(&status.member) {
            // A seed could only redirect to this member, at an address that may be outdated.
            self.announce().await?;
            return Ok(PeerResponse::Done(cluster));
        }
        let request = PeerRequest::Join { id: self.member(), member: self.local_member(), voter };
        peer.forward(&request, self.span(), self.0.settings.patience).await
    }

    /// Adds a member as a learner, then promotes it if `voter` is set. Runs on the leader.
    pub(super) async fn add_member(&self, id: MemberId, member: Member, voter: bool) -> Result<PeerResponse> {
        if self.is_outgrown_by(&member.address).await {
            return Ok(PeerResponse::Leader(None));
        }
        self.check_not_second_cluster()?;
        // The peer is authenticated, so the address that it reports is trusted.
        self.0.peers.set_address(id, &member.address);
        self.0.restore.add_contact(&member.address);
        if self.status().role != Role::Leader {
            return Ok(PeerResponse::Leader(self.leader()));
        }
        for former in self.former_members(id, &member).await {
            if let redirect @ PeerResponse::Leader(_) = self.remove_member(former).await? {
                return Ok(redirect);
            }
            tracing::warn!(target: "kailash_edge::coordinate::members", host = %member.host, former, "a host replaces its former member");
        }
        let membership = self.metrics().membership_config;
        let membership = membership.membership();
        if membership.get_node(&id) != Some(&member) {
            if membership.get_node(&id).is_some() {
                let moved = ChangeMembers::SetNodes(BTreeMap::from([(id, member.clone())]));
                if let Some(redirect) = self.change_membership(moved).await? {
                    return Ok(redirect);
                }
            } else {
                let _admission = self.begin_admission(&member).await?;
                let added = ChangeMembers::AddNodes(BTreeMap::from([(id, member)]));
                if let Some(redirect) = self.change_membership(added).await? {
                    return Ok(redirect);
                }
                self.wait_for_learner(id).await;
            }
        }
        if voter
            && let Some(redirect) =
                self.change_membership(ChangeMembers::AddVoterIds(BTreeSet::from([id]))).await?
        {
            return Ok(redirect);
        }
        self.done_response()
    }

    /// Waits until a new learner has nearly the whole log, so that it delays no commit as a voter.
    async fn wait_for_learner(&self, id: MemberId) {
        let added_at = self.metrics().membership_config.log_id().map(|entry| entry.index);
        let max_lag = self.0.raft.config().replication_lag_threshold;
        if let Err(error) = self.0.raft.wait(None).replication(id, added_at, max_lag).await {
            tracing::debug!(target: "kailash_edge::coordinate::members", %error, "cannot wait for a new learner");
        }
    }

    /// Returns the members that the host of member `id` was before it lost its disk.
    async fn former_members(&self, id: MemberId, member: &Member) -> Vec<MemberId> {
        let members = self.status().members;
        let is_new = members.iter().all(|other| other.id != id);
        let timeout = self.0.settings.peer_timeout();
        let mut former = Vec::new();
        for other in members.iter().filter(|other| other.id != id && other.id != self.member()) {
            // A generated host name is lost with the disk.
            let is_same_host = other.host == member.host || is_new && other.address == member.address;
            // A member that responds is another host with the same settings.
            let peer = self.0.peers.member(other.id);
            if is_same_host && peer.forward(&PeerRequest::Status, None, timeout).await.is_err() {
                former.push(other.id);
            }
        }
        former
    }

    /// Removes a member. Runs on the leader.
    pub(super) async fn remove_member(&self, id: MemberId) -> Result<PeerResponse> {
        let membership = self.metrics().membership_config;
        let voters: Vec<MemberId> = membership.voter_ids().collect();
        if voters == [id] {
            let error =
                Error::new(ErrorKind::Conflict, "coordinate.last_member", "the last voter cannot be removed");
            return Err(error.with_retry(Retry::Never));
        }
        let removed = BTreeSet::from([id]);
        for change in [ChangeMembers::RemoveVoters(removed.clone()), ChangeMembers::RemoveNodes(removed)] {
            if let Some(redirect) = self.change_membership(change).await? {
                return Ok(redirect);
            }
        }
        self.done_response()
    }

    /// Asks the leader to remove member `id`.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn remove(&self, id: MemberId) -> Result<()> {
        self.send_to_leader(|| PeerRequest::Leave { id }).await.map(drop)
    }

    pub(super) fn done_response(&self) -> Result<PeerResponse> {
        let cluster = self.cluster().ok_or_else(|| Error::internal("the leader belongs to no cluster"))?;
        Ok(PeerResponse::Done(cluster))
    }
}
