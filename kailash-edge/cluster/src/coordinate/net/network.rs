//! The group's own messages, as openraft sends them.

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

use super::{Peer, Peers, client::request, frame, snapshot, unanswered::Unanswered, validate};
use crate::coordinate::{
    raft::{ANSWER, Member, MemberId, Snapshot, Types, Vote},
    store::SnapshotFile,
};

/// How long a peer may leave entries unanswered. A slow disk takes its time; a connection into nowhere ends by itself.
const ENTRIES: Duration = Duration::from_secs(10);

/// The way to the peers.
#[derive(Clone)]
pub struct Network(pub Peers);

/// The way to one peer.
pub struct To(Peer);

impl RaftNetworkFactory<Types> for Network {
    type Network = To;

    async fn new_client(&mut self, target: MemberId, node: &Member) -> To {
        self.0.is_at(target, &node.address);
        To(self.0.member(target))
    }
}

type Rpc<T> = Result<T, RPCError<Types>>;

impl To {
    async fn request_vote(&self, path: &str, rpc: &VoteRequest<Types>) -> Rpc<VoteResponse<Types>> {
        let response: VoteResponse<Types> = self.0.call(path, rpc, ANSWER).await.map_err(rpc_error)?;
        validate::vote(&response.vote, response.last_log_id.as_ref()).map_err(rpc_error)?;
        Ok(response)
    }
}

impl RaftNetworkV2<Types> for To {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Rpc<AppendEntriesResponse<Types>> {
        let one = Box::pin(stream::once(async { rpc }));
        let mut answers = self.stream_append(one, option).await?;
        let answer = answers.next().await.unwrap_or_else(|| Err(broken("a peer answers nothing")))?;
        Ok(answer.into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<StreamAppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            // What is to be sent is asked for before anybody is dialed: that is where openraft waits a while after failures.
            let Some(first) = input.next().await else {
                return Ok(Box::pin(stream::empty()) as BoxStream<'s, _>);
            };
            let unanswered = Arc::new(Unanswered::default());
            let mut input = stream::iter([first]).chain(input);
            let sending = Arc::clone(&unanswered);
            let sent = stream::poll_fn(move |cx| sending.poll_next(&mut input, cx));
            let appending = request("/append", frame::body(sent)).map_err(rpc_error)?;
            let response = self.0.send(appending).await.map_err(rpc_error)?;
            let answers = Box::pin(frame::messages::<StreamAppendResult<Types>, _>(response.into_body()));
            let answered = stream::unfold(Some((answers, None)), move |state| {
                let unanswered = Arc::clone(&unanswered);
                async move {
                    let (mut answers, heard) = state?;
                    drop(heard);
                    loop {
                        match tokio::time::timeout(ENTRIES, answers.next()).await {
                            Ok(Some(Ok(answer))) if !unanswered.expects(&answer) => {
                                return Some((
                                    Err(broken("a peer answers entries that were not sent")),
                                    None,
                                ));
                            }
                            Ok(Some(Ok(answer))) => {
                                if let Some(hearing) = unanswered.answered(&answer) {
                                    return Some((Ok(answer), Some((answers, Some(hearing)))));
                                }
                            }
                            Ok(Some(Err(error))) => return Some((Err(rpc_error(error)), None)),
                            Ok(None) => return None,
                            Err(_) if !unanswered.is_empty() => {
                                return Some((Err(broken("a peer does not answer entries")), None));
                            }
                            // Nothing was sent that could be answered.
                            Err(_) => {}
                        }
                    }
                }
            });
            Ok(Box::pin(answered) as BoxStream<'s, _>)
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> Rpc<VoteResponse<Types>> {
        self.request_vote("/vote", &rpc).await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> Rpc<VoteResponse<Types>> {
        self.request_vote("/pre-vote", &rpc).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = snapshot::send(&self.0, vote, snapshot.snapshot);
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
    ) -> Rpc<TransferLeaderResponse<Types>> {
        self.0.call("/transfer", &rpc, ANSWER).await.map_err(rpc_error)
    }
}

/// What openraft makes of an error: it waits a while before it tries somebody again who cannot be reached.
fn rpc_error(error: Error) -> RPCError<Types> {
    match error.kind() {
        ErrorKind::Timeout => RPCError::Network(NetworkError::from_string(error)),
        _ => RPCError::Unreachable(Unreachable::from_string(error)),
    }
}

fn broken(why: &str) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(why))
}
