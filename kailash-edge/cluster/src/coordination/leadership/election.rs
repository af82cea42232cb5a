//! Elections that a caller requests one at a time: campaign, read the leader, resign.

use kailash_core::{Error, ErrorKind, Result, Text, exec::FencingToken};
use tokio::time::timeout;

use super::group_lease;
use crate::coordination::{
    Consistency, Coordinator,
    state::{Hlc, LeaseGrant, check_name},
};

/// Separates a candidate's name from its host in the holder of a lease. No host id contains it.
const HOST_SEPARATOR: char = '@';

/// How often a campaign is sent before a win that is confirmed too late counts as a failure. The first attempt may have
/// waited for the cluster to form.
const CAMPAIGN_ATTEMPTS: usize = 2;

/// The leader of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupLeader {
    /// The name under which the leader has campaigned.
    pub name: Text,
    /// The host that renews its lease.
    pub host: Text,
    /// The fencing token of its lease.
    pub token: FencingToken,
    /// The number of leaders that the group has had.
    pub term: u64,
    /// The time of its election.
    pub since: Hlc,
}

impl From<LeaseGrant> for GroupLeader {
    fn from(grant: LeaseGrant) -> Self {
        let holder = &*grant.holder;
        let (name, host) = holder.rsplit_once(HOST_SEPARATOR).unwrap_or((holder, holder));
        Self {
            name: name.into(),
            host: host.into(),
            token: grant.token,
            term: grant.epoch,
            since: grant.since,
        }
    }
}

impl Coordinator {
    /// Campaigns for the leadership of `group` as `candidate`, and returns the leader. If that has the name `candidate`,
    /// this host renews its lease until it [resigns](Self::resign) or stops.
    ///
    /// # Errors
    /// As [`Coordinator::propose`]. Code `coordinate.candidate` if `candidate` is the id of another member, with kind
    /// `Invalid`, or if it leads through another member, with kind `Conflict`.
    pub async fn campaign(&self, group: &str, candidate: &str) -> Result<GroupLeader> {
        let lease = group_lease(group)?;
        let holder = self.holder_for(candidate)?;

        for _ in 0..CAMPAIGN_ATTEMPTS {
            let mut grant = self.campaign_for_lease(&lease, &holder).await?;
            if grant.holder != holder {
                let leader = GroupLeader::from(grant.clone());
                if *leader.name != *candidate {
                    return Ok(leader);
                }
                if self.status().members.len() > 1 {
                    return Err(name_taken(group, candidate));
                }
                // Without another member, the lease is that of an earlier process of this host.
                grant = self.take_over(&grant, &holder).await?;
            }

            let leader = GroupLeader::from(grant);
            if self.validity(&lease, leader.token).is_some() {
                self.0.held_leases.mark_reported(&lease);
                return Ok(leader);
            }
        }

        let message = "no majority of the members responded in time, so the lease may have expired";
        Err(Error::new(ErrorKind::Unavailable, "coordinate.no_quorum", message))
    }

    /// Returns the leader of `group`, as a majority confirms it.
    ///
    /// # Errors
    /// As [`Coordinator::get`].
    pub async fn leader_of(&self, group: &str) -> Result<Option<GroupLeader>> {
        let grant = self.holder(&group_lease(group)?, Consistency::Linearizable).await?.value;
        Ok(grant.map(GroupLeader::from))
    }

    /// Ends the leadership that `candidate` has in `group` through this host, and returns whether there was one. A task
    /// of [`while_leader`](Self::while_leader) is dropped first.
    ///
    /// # Errors
    /// As [`Coordinator::propose`]; kind `Timeout`, code `coordinate.resign`, if that task does not stop.
    pub async fn resign(&self, group: &str, candidate: &str) -> Result<bool> {
        let lease = group_lease(group)?;
        let holder = self.holder_for(candidate)?;
        let grant = self.holder(&lease, Consistency::Linearizable).await?.value;
        let Some(grant) = grant.filter(|grant| grant.holder == holder) else { return Ok(false) };

        // A candidacy that begins after the read gets another token, which the release below does not affect.
        if timeout(self.0.settings.patience, self.0.candidacies.end(&lease)).await.is_err() {
            let message = format!("the leader of `{group}` did not stop its task in time");
            return Err(Error::new(ErrorKind::Timeout, "coordinate.resign", message)
                .with_hint("keep polling the future of `while_leader`, and do not block in its task"));
        }
        self.release_held(&lease, grant.token).await?;
        Ok(true)
    }

    /// Returns the holder of the leases that `candidate` wins through this host. It includes the host, so that two
    /// members never both win under one name.
    fn holder_for(&self, candidate: &str) -> Result<Text> {
        check_name("candidate", candidate)?;
        let host = self.host();
        if *host == *candidate {
            return Ok(host);
        }

        if self.status().members.iter().any(|member| *member.host == *candidate) {
            let message =
                format!("`{host}` cannot stand for `{candidate}`, which is another member of the cluster");
            return Err(Error::invalid("coordinate.candidate", message).with_hint(OWN_ID_HINT));
        }
        Ok(format!("{candidate}{HOST_SEPARATOR}{host}").into())
    }
}

const OWN_ID_HINT: &str = "leave `node_id` out, so that each member stands under its own id";

fn name_taken(group: &str, candidate: &str) -> Error {
    let message = format!("`{candidate}` already leads `{group}` through another member");
    Error::new(ErrorKind::Conflict, "coordinate.candidate", message).with_hint(OWN_ID_HINT)
}
