//! Leadership transfer, which lets a leader stop without an election timeout.

use kailash_core::{Error, ErrorKind, Result};
use tokio::time::timeout;

use super::{
    Coordinator, MemberStatus, Role,
    coordinator::stopped_error,
    net::{PeerRequest, PeerResponse},
};

impl Coordinator {
    /// Asks the current leader to transfer leadership to the voter with the most complete log.
    ///
    /// # Errors
    /// Kind `Conflict`, code `coordinate.no_successor`, if no other voter is reachable; kind `Unavailable` if there is
    /// no leader or it does not respond.
    pub async fn step_down(&self) -> Result<()> {
        let response = match self.leader() {
            Some((leader, _)) if leader == self.member() => self.transfer_leadership().await?,
            Some((leader, _)) => {
                self.0
                    .peers
                    .member(leader)
                    .forward(&PeerRequest::HandOver, self.span(), self.0.settings.patience)
                    .await?
            }
            None => PeerResponse::Leader(None),
        };
        match response {
            PeerResponse::Done(_) => Ok(()),
            _ => Err(Error::new(ErrorKind::Unavailable, "coordinate.no_leader", "the cluster has no leader")),
        }
    }

    /// Transfers leadership to another voter, if this member is the leader.
    pub(super) async fn transfer_leadership(&self) -> Result<PeerResponse> {
        let status = self.status();
        if status.role != Role::Leader {
            return Ok(PeerResponse::Leader(self.leader()));
        }
        let silence = u64::try_from(self.0.settings.peer_timeout().as_millis()).unwrap_or(u64::MAX);
        let can_lead = |member: &&MemberStatus| {
            member.voter && member.silent_ms.is_some_and(|silent| silent < silence) && member.lag.is_some()
        };
        let successor = status.members.iter().filter(can_lead).min_by_key(|member| member.lag);
        let successor = successor.ok_or_else(|| {
            let message = "no other voter is reachable";
            Error::new(ErrorKind::Conflict, "coordinate.no_successor", message)
        })?;
        self.0.raft.trigger().transfer_leader(successor.id).await.map_err(|error| stopped_error(&error))?;
        let mut metrics = self.0.raft.metrics();
        let transferred = async {
            while self.status().role == Role::Leader {
                metrics.changed().await.map_err(|error| stopped_error(&error))?;
            }
            self.done_response()
        };
        timeout(self.0.settings.peer_timeout(), transferred).await.unwrap_or_else(|_| {
            let message = format!("`{}` did not take over as leader", successor.host);
            Err(Error::new(ErrorKind::Unavailable, "coordinate.no_successor", message))
        })
    }
}
