//! openraft's network traits, implemented on the peer protocol.

use std::{future::Future, sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt, stream};
use kailash_core::{Error, ErrorKind};
use openraft::{
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};

use super::{Peer, Peers, client::build_request, frame, pending_appends::PendingAppends, snapshot, validate};
use crate::coordination::{
    raft::{ElectionPause, Member, MemberId, RPC_TIMEOUT, Snapshot, Types, Vote},
    store::SnapshotFile,
};

/// The timeout for the response to an append. It is long to allow for slow disks; keepalive detects dead connections.
const APPEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates the Raft client for each peer.
#[derive(Clone)]
pub struct Network(pub Peers);

/// The Raft client for one peer.
pub struct RaftPeerClient {
    peer: Peer,
    election_pause: ElectionPause,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = RaftPeerClient;

    async fn new_client(&mut self, target: MemberId, node: &Member) -> RaftPeerClient {
        self.0.set_address(target, &node.address);
        RaftPeerClient { peer: self.0.member(target), election_pause: self.0.election_pause() }
    }
}

type RpcResult<T> = Result<T, RPCError<Types>>;

impl RaftPeerClient {
    async fn request_vote(&self, path: &str, rpc: &VoteRequest<Types>) -> RpcResult<VoteResponse<Types>> {
        let response: VoteResponse<Types> =
            self.peer.call(path, rpc, RPC_TIMEOUT).await.map_err(rpc_error)?;
        validate::vote(&response.vote, response.last_log_id.as_ref()).map_err(rpc_error)?;
        Ok(response)
    }
}

impl RaftNetworkV2<Types> for RaftPeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<Types>> {
        let single = Box::pin(stream::once(async { rpc }));
        let mut responses = self.stream_append(single, option).await?;
        let result = responses
            .next()
            .await
            .unwrap_or_else(|| Err(network_error("the peer closed the append stream without a response")))?;
        Ok(result.into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<StreamAppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            // Poll the first request before connecting, because openraft applies its backoff after failures there.
            let Some(first) = input.next().await else {
                return Ok(Box::pin(stream::empty()) as BoxStream<'s, _>);
            };
            let pending = Arc::new(PendingAppends::default());
            let mut input = stream::iter([first]).chain(input);
            let sending = Arc::clone(&pending);
            let sent = stream::poll_fn(move |cx| sending.poll_next(&mut input, cx));
            let appending = build_request("/append", frame::body(sent)).map_err(rpc_error)?;
            let response = self.peer.send(appending).await.map_err(rpc_error)?;
            let responses = Box::pin(frame::messages::<StreamAppendResult<Types>, _>(response.into_body()));
            let results = stream::unfold(Some((responses, None)), move |state| {
                let pending = Arc::clone(&pending);
                async move {
                    let (mut responses, previous_guard) = state?;
                    drop(previous_guard);
                    loop {
                        match tokio::time::timeout(APPEND_TIMEOUT, responses.next()).await {
                            Ok(Some(Ok(result))) if !pending.expects(&result) => {
                                return Some((
                                    Err(network_error("the peer responded to entries that were not sent")),
                                    None,
                                ));
                            }
                            Ok(Some(Ok(result))) => {
                                if let Some(guard) = pending.record_response(&result) {
                                    return Some((Ok(result), Some((responses, Some(guard)))));
                                }
                            }
                            Ok(Some(Err(error))) => return Some((Err(rpc_error(error)), None)),
                            Ok(None) => return None,
                            Err(_) if !pending.is_empty() => {
                                return Some((
                                    Err(network_error("the peer did not respond to an append in time")),
                                    None,
                                ));
                            }
                            // No request is pending, so the stream is only idle.
                            Err(_) => {}
                        }
                    }
                }
            });
            Ok(Box::pin(results) as BoxStream<'s, _>)
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> RpcResult<VoteResponse<Types>> {
        self.request_vote("/vote", &rpc).await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> RpcResult<VoteResponse<Types>> {
        // Without pre-votes, openraft starts no election, and tries again after the next election timeout.
        if self.election_pause.is_active() {
            return Err(network_error("this member starts no election while it waits for its own disk"));
        }

        self.request_vote("/pre-vote", &rpc).await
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
