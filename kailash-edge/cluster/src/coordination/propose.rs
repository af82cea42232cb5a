//! Proposes commands and routes requests to the leader, with retries until a timeout.

use std::time::Duration;

use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Error, ErrorKind, Result, Retry};
use openraft::{
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, ForwardReason, RaftError},
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{
    Coordinator,
    coordinator::stopped_error,
    net::{PeerRequest, PeerResponse},
    raft::{ApplyResult, EncodedProposal, LeaderTerm, MemberId},
    state::{Command, CommandResponse, Proposal, Request, SETTLED},
};

/// The delay before the next attempt to reach a leader.
const LEADER_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The maximum number of consecutive redirects before a delay.
const MAX_REDIRECTS: usize = 3;

/// The suffix of the message for a write whose outcome is unknown. Nodes show messages without their hints.
pub(super) const UNCONFIRMED: &str = "the change may still be applied";

const NO_QUORUM: &str = "coordinate.no_quorum";

/// A command that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedCommand {
    /// The log index at which the command was applied, even if it was sent several times.
    pub index: u64,
    /// The term of the leader that responded.
    pub term: u64,
    /// The state machine's response.
    pub answer: CommandResponse,
}

impl Coordinator {
    /// Proposes `command` and waits until it is committed and applied. It is applied once, even if it is sent several
    /// times.
    ///
    /// # Errors
    /// The rejection of the command; kind `Limit`, code `coordinate.too_large`; kind `Unavailable`, code
    /// `coordinate.no_quorum`, on a timeout. After a timeout the command may still be applied.
    pub async fn propose(&self, command: Command) -> Result<AppliedCommand> {
        self.propose_with_limit(self.0.settings.max_proposal, command).await
    }

    /// Like [`Coordinator::propose`], with a size limit of `max_bytes`.
    pub(super) async fn propose_with_limit(
        &self,
        max_bytes: usize,
        command: Command,
    ) -> Result<AppliedCommand> {
        let guard = self.next_request();
        let at = self.proposal_millis();
        let encoded = EncodedProposal::of(&Proposal { request: guard.request, at, command })?;
        let bytes = encoded.0.len();
        if bytes > max_bytes {
            let message = format!("the proposal has {bytes} bytes, more than the limit of {max_bytes}");
            return Err(Error::new(ErrorKind::Limit, "coordinate.too_large", message)
                .with_retry(Retry::Never)
                .with_fixed_limit("store large data as an artifact, and pass its hash"));
        }
        let started = Instant::now();
        let response = self.send_to_leader(|| PeerRequest::Propose(encoded.clone())).await.map_err(
            |error| match error.code() {
                NO_QUORUM => unconfirmed(&error),
                _ => error,
            },
        )?;
        self.0.settings.observing.0.committed(started.elapsed());
        match response {
            // The stored response was evicted, so the outcome is unknown.
            PeerResponse::Proposed { applied: ApplyResult(Some(Err(refusal))), .. }
                if &*refusal.code == SETTLED =>
            {
                Err(unconfirmed(&refusal.into()))
            }
            PeerResponse::Proposed { index, term, applied: ApplyResult(Some(result)) } => {
                Ok(AppliedCommand { index, term, answer: result? })
            }
            _ => Err(Error::internal("unexpected response to a proposal")),
        }
    }

    /// Proposes an expiry, if this member is still the leader of `leader_term`. The command must not be forwarded,
    /// because the next leader restarts all timers.
    pub(super) fn propose_expiry(&self, leader_term: LeaderTerm, command: Command) {
        let at = self.proposal_millis();
        // Expiry is idempotent, so its response need not be stored.
        let encoded = EncodedProposal::of(&Proposal { request: Request::ANY, at, command });
        let raft = self.0.raft.clone();
        tokio::spawn(async move {
            let written = match encoded {
                Ok(encoded) => {
                    raft.write(encoded).with_leader(leader_term).await.map_err(|error| stopped_error(&error))
                }
                Err(error) => Err(error),
            };
            if let Err(error) = written {
                tracing::debug!(target: "kailash_edge::coordinate::propose", %error, "cannot expire a lease or an entry");
            }
        });
    }

    /// Sends a request to the leader, and retries until it responds or the request timeout expires.
    pub(super) fn send_to_leader<'a>(
        &'a self,
        make_request: impl Fn() -> PeerRequest + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<PeerResponse>> {
        // Boxed, so that the futures of callers contain none of Raft and HTTP/2.
        async move { self.retry_at_leader(&make_request).await }.boxed()
    }

    async fn retry_at_leader(&self, make_request: &(dyn Fn() -> PeerRequest + Sync)) -> Result<PeerResponse> {
        self.check_not_second_cluster()?;
        let deadline = Instant::now() + self.0.settings.patience;
        let mut last_error = None;
        let mut hint = None;
        let mut redirects = 0;
        let mut cursor = 0;
        loop {
            let known_leader = self.leader().map(|(id, _)| id);
            let target = hint.take().or(known_leader).or_else(|| self.next_peer(&mut cursor));
            let result = match target {
                Some(id) if id == self.member() => {
                    timeout_at(deadline, self.handle_request(make_request())).await
                }
                Some(id) => timeout_at(deadline, self.send_to_peer(id, make_request())).await,
                None => Ok(Ok(PeerResponse::Leader(None))),
            };
            match result {
                Ok(Ok(PeerResponse::Leader(leader))) => {
                    hint = leader.map(|(id, member)| {
                        self.0.peers.set_address(id, &member.address);
                        id
                    });
                    redirects += 1;
                    if redirects < MAX_REDIRECTS && hint.is_some_and(|hint| Some(hint) != target) {
                        continue;
                    }
                }
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) if is_transient(&error) => last_error = Some(error),
                Ok(Err(error)) => return Err(error),
                Err(_) => return Err(no_quorum(last_error.as_ref())),
            }
            redirects = 0;
            let changed = async {
                tokio::select! {
                    biased;
                    () = self.wait_for_leader_change(known_leader) => {}
                    () = sleep(LEADER_RETRY_DELAY) => {}
                }
            };
            if timeout_at(deadline, changed).await.is_err() || Instant::now() >= deadline {
                return Err(no_quorum(last_error.as_ref()));
            }
        }
    }

    /// Waits until the leader differs from `known_leader`. Other metrics changes must not trigger a retry, because
    /// every request to the group causes one.
    async fn wait_for_leader_change(&self, known_leader: Option<MemberId>) {
        let mut metrics = self.0.raft.metrics();
        while self.leader().map(|(id, _)| id) == known_leader {
            if metrics.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Returns the next other member, in round-robin order.
    fn next_peer(&self, cursor: &mut usize) -> Option<MemberId> {
        let metrics = self.metrics();
        let members = metrics.membership_config.membership().nodes().map(|(id, _)| *id);
        let others: Vec<MemberId> = members.filter(|id| *id != self.member()).collect();
        *cursor += 1;
        others.get(*cursor % others.len().max(1)).copied()
    }

    /// Handles a request from this member or from a peer.
    pub(super) async fn handle_request(&self, request: PeerRequest) -> Result<PeerResponse> {
        match request {
            PeerRequest::Propose(encoded) => self.propose_as_leader(encoded).await,
            PeerRequest::ReadIndex => self.read_index().await,
            PeerRequest::Join { id, member, voter } => self.add_member(id, member, voter).await,
            PeerRequest::Leave { id } => self.remove_member(id).await,
            PeerRequest::Status => Ok(PeerResponse::Status(self.status())),
            PeerRequest::HandOver => self.transfer_leadership().await,
            // Boxed because of recursion: an owner sends its own requests to the leader.
            PeerRequest::State { state_id, ask: request } => {
                Box::pin(self.serve_if_owner(&state_id, request)).await
            }
            PeerRequest::Run { run, ask: request } => Box::pin(self.serve_run_request(run, request)).await,
        }
    }

    /// Sends a request to a peer, and gives up when another leader is elected. A partitioned peer never responds, and
    /// every request is safe to repeat.
    async fn send_to_peer(&self, id: MemberId, request: PeerRequest) -> Result<PeerResponse> {
        let known_leader = self.leader().map(|(leader, _)| leader);
        // All forwarded requests wait here, so use the server metrics: they change with the leader and the membership,
        // not with every entry.
        let mut server = self.0.raft.server_metrics();
        let elected = async {
            loop {
                if let Some((leader, member)) = self.leader()
                    && leader != id
                    && Some(leader) != known_leader
                {
                    return Some((leader, member));
                }
                if server.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        };
        let peer = self.0.peers.member(id);
        tokio::select! {
            biased;
            response = peer.forward(&request, self.span(), self.0.settings.patience) => response,
            leader = elected => Ok(PeerResponse::Leader(leader)),
        }
    }

    /// Writes a proposal to the log and waits until it is applied. Returns a redirect if this member is not the leader.
    pub(super) async fn propose_as_leader(&self, encoded: EncodedProposal) -> Result<PeerResponse> {
        if self.0.log.waits_for_space() {
            let error = Error::new(ErrorKind::Unavailable, "log.full", "the leader's disk is full");
            return Err(error.with_retry(Retry::After(Duration::from_secs(1))));
        }
        let _admissions = self.pause_admissions_for(&encoded).await;
        let mut metrics = self.0.raft.data_metrics();
        loop {
            let last = metrics.borrow_and_update().last_quorum_acked;
            let forward = match self.0.raft.client_write(encoded.clone()).await {
                Ok(written) => {
                    // A repeated request has a new entry, but its effect belongs to the first one.
                    let request = encoded.request()?;
                    let first = self.0.machine.with_state(|machine, _| machine.meta.index_of(request));
                    let index = first.unwrap_or(written.log_id.index);
                    let term = written.log_id.leader_id.term;
                    return Ok(PeerResponse::Proposed { index, term, applied: written.data });
                }
                Err(RaftError::APIError(
                    ClientWriteError::ForwardToLeader(forward) | ClientWriteError::LogEntryDiscarded(forward),
                )) => forward,
                Err(error) => return Err(stopped_error(&error)),
            };
            // Over slow links, the leader's lease is valid only briefly after each quorum acknowledgement. A remote
            // client would rarely hit that window, so wait for it here. Other metrics changes must not trigger a retry,
            // because every attempt causes one.
            let acknowledged = metrics.wait_for(|now| now.last_quorum_acked != last);
            if forward.reason != ForwardReason::LeaseExpired || acknowledged.await.is_err() {
                return Ok(PeerResponse::redirect(forward));
            }
        }
    }
}

/// Returns whether a retry may succeed.
pub(super) fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) && error.retry() != Retry::Never
}

/// Converts `error` into the error for a proposal whose outcome is unknown.
fn unconfirmed(error: &Error) -> Error {
    let message = format!("{}; {UNCONFIRMED}", error.message());
    Error::new(ErrorKind::Unavailable, error.code().to_owned(), message)
        .with_hint("read the state before repeating the change; `kailash cluster status` shows the members")
}

fn no_quorum(last_error: Option<&Error>) -> Error {
    let cause = last_error.map(|error| format!(": {}", error.message())).unwrap_or_default();
    let message = format!("no majority of the members responded in time{cause}");
    Error::new(ErrorKind::Unavailable, NO_QUORUM, message)
        .with_hint("the request may still be applied; `kailash cluster status` shows the members")
}
