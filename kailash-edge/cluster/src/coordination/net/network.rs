//! openraft's network traits, implemented on the peer protocol.

use std::{future::Future, iter::repeat_with, sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt, stream};
use kailash_core::{Error, ErrorKind, exec::RetryDelays};
use openraft::{
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption, RaftNetworkFactory, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tokio_util::sync::CancellationToken;

use super::{
    Peer, Peers, WireVoteRequest, client::build_request, frame, pending_appends::PendingAppends, snapshot,
    validate,
};
use crate::coordination::{
    raft::{ElectionPause, Member, MemberId, RPC_TIMEOUT, Snapshot, Types, Vote},
    store::SnapshotFile,
};

/// The timeout for the response to an append. It is long to allow for slow disks; keepalive detects dead connections.
const APPEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The first pause after a failed attempt to send entries. Each further one is twice as long.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(200);
/// The longest such pause. openraft logs two warnings for each attempt. Heartbeats continue during a pause, and an
/// answer to one of them ends it.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);
/// The longest pause between attempts to send a snapshot, which no heartbeat can end.
const MAX_SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Creates the Raft client for each peer.
#[derive(Clone)]
pub struct Network(pub Peers);

/// The Raft client for one peer.
pub struct RaftPeerClient {
    peer: Peer,
    election_pause: ElectionPause,
    closed: CancellationToken,
    max_retry_delay: Duration,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = RaftPeerClient;

    async fn new_client(&mut self, target: MemberId, node: &Member) -> RaftPeerClient {
        self.0.set_address(target, &node.address);
        RaftPeerClient {
            peer: self.0.member(target),
            election_pause: self.0.election_pause(),
            closed: self.0.closed(),
            max_retry_delay: MAX_RETRY_DELAY,
        }
    }

    async fn new_snapshot_client(&mut self, target: MemberId, node: &Member) -> RaftPeerClient {
        RaftPeerClient { max_retry_delay: MAX_SNAPSHOT_RETRY_DELAY, ..self.new_client(target, node).await }
    }
}

type RpcResult<T> = Result<T, RPCError<Types>>;

impl RaftPeerClient {
    async fn request_vote(&self, path: &str, rpc: VoteRequest<Types>) -> RpcResult<VoteResponse<Types>> {
        let response: VoteResponse<Types> =
            self.peer.call(path, &WireVoteRequest::from(rpc), RPC_TIMEOUT).await.map_err(rpc_error)?;
        validate::vote(&response.vote, response.last_log_id.as_ref()).map_err(rpc_error)?;
        Ok(response)
    }

    /// Sends the requests of `input` on one stream, and returns their responses. These end after the first error.
    async fn send_appends(
        &self,
        mut input: impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    ) -> RpcResult<BoxStream<'static, RpcResult<AppendResult<Types>>>> {
        // The first request may be long in coming, and a peer needs no idle stream.
        let Some(first) = input.next().await else { return Ok(Box::pin(stream::empty())) };

        let pending = Arc::new(PendingAppends::default());
        let sent = Arc::clone(&pending);
        let requests = stream::iter([first]).chain(input).inspect(move |request| sent.push(request));
        let request = build_request("/append", frame::body(requests)).map_err(rpc_error)?;
        let response = self.peer.send(request).await.map_err(rpc_error)?;

        let responses: AppendResponses = Box::pin(frame::messages(response.into_body()));
        Ok(Box::pin(stream::try_unfold((responses, pending), async |(mut responses, pending)| {
            let next = next_response(&mut responses, &pending).await?;
            Ok(next.map(|result| (result, (responses, pending))))
        })))
    }
}

type AppendResponses = BoxStream<'static, kailash_core::Result<StreamAppendResult<Types>>>;

/// Waits for the response to the oldest pending request. Returns `None` at the end of the stream.
async fn next_response(
    responses: &mut AppendResponses,
    pending: &PendingAppends,
) -> RpcResult<Option<AppendResult<Types>>> {
    let response = loop {
        match tokio::time::timeout(APPEND_TIMEOUT, responses.next()).await {
            Ok(Some(response)) => break response.map_err(rpc_error)?,
            Ok(None) => return Ok(None),
            // No request is pending, so the stream is only idle.
            Err(_) if pending.is_empty() => {}
            Err(_) => return Err(network_error("the peer did not respond to an append in time")),
        }
    };

    if !pending.settle(&response) {
        return Err(network_error("the peer responded to entries that were not sent"));
    }
    Ok(Some(response.map_err(AppendError::from)))
}

impl RaftNetworkV2<Types> for RaftPeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        let single = Box::pin(stream::once(async { rpc }));
        let mut responses = self.stream_append(single, option).await?;
        let response = responses.next().await;
        response.unwrap_or_else(|| Err(network_error("the peer closed the append stream without a response")))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        // After a shutdown, openraft still waits for the responses, and keeps the log open meanwhile. A silent peer
        // would then keep the folder locked, so that the member could not start again.
        Box::pin(async move {
            let responses = match self.closed.run_until_cancelled(self.send_appends(input)).await {
                Some(opened) => opened?,
                None => return Err(network_error("this member has stopped")),
            };
            Ok(Box::pin(responses.take_until(self.closed.cancelled())) as BoxStream<'s, _>)
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> RpcResult<VoteResponse<Types>> {
        self.request_vote("/vote", rpc).await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> RpcResult<VoteResponse<Types>> {
        // Without pre-votes, openraft starts no election, and tries again after the next election timeout.
        if self.election_pause.is_active() {
            return Err(network_error("this member starts no election while it waits for its own disk"));
        }

        self.request_vote("/pre-vote", rpc).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = snapshot::send(&self.peer, vote, snapshot.snapshot);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sending => sent.map_err(|error| StreamingError::Unreachable(Unreachable::from_string(error))),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<Types>> {
        self.peer.call("/transfer", &rpc, RPC_TIMEOUT).await.map_err(rpc_error)
    }

    fn backoff(&self) -> Option<Backoff> {
        let mut delays = RetryDelays::new(MIN_RETRY_DELAY, self.max_retry_delay);
        Some(Backoff::new(repeat_with(move || delays.next_delay())))
    }
}

/// Converts an error for openraft, which backs off before it retries an unreachable peer.
fn rpc_error(error: Error) -> RPCError<Types> {
    match error.kind() {
        ErrorKind::Timeout => RPCError::Network(NetworkError::from_string(error)),
        _ => RPCError::Unreachable(Unreachable::from_string(error)),
    }
}

fn network_error(reason: &str) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(reason))
}
