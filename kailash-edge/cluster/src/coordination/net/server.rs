//! The server side of the peer protocol: authenticates connections and routes requests.

use std::{collections::BTreeSet, convert::Infallible, future::Future, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::StreamExt;
use http_body_util::{BodyExt, Limited};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Bytes, Incoming},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use kailash_core::{Error, ErrorKind, Result, Text, TraceParent};
use openraft::{
    async_runtime::WatchReceiver,
    raft::{StreamAppendError, TransferLeaderRequest, VoteRequest},
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{
    Body, ClusterId, LocalIdentity, MAX_MESSAGE, PeerRequest, PeerResponse, TRACEPARENT, WireVoteRequest,
    decode_message, encode_message, frame, full_body,
    handshake::{AuthSession, AuthenticatedPeer},
    invitation::Invitation,
    rpc::WireError,
    snapshot, validate,
};
use crate::coordination::{
    RestoreState, TimeReport, Times,
    raft::{Raft, Types, Vote},
    store::MachineStore,
};

/// The maximum number of requests in flight on one connection.
const MAX_CONCURRENT_STREAMS: u32 = 256;
/// The time within which a peer must complete the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles the requests of peers.
#[async_trait]
pub trait PeerHandler: Send + Sync + 'static {
    /// Returns the identity of the local member.
    fn local(&self) -> LocalIdentity;

    /// Returns the Raft group and its state machine, while the member is running.
    fn raft(&self) -> Option<(Raft, MachineStore)>;

    /// Returns how far the local member can trust its log.
    fn restore_state(&self) -> RestoreState {
        RestoreState::Current
    }

    /// Checks that the local member may take entries from the leader of `vote`.
    ///
    /// # Errors
    /// The reason for which the stream of entries ends.
    fn check_leader(&self, vote: &Vote) -> Result<()> {
        self.restore_state().check_leader(vote)
    }

    /// Returns what a leader checks before it admits the local member.
    #[doc(hidden)]
    fn attributes(&self) -> BTreeSet<Text> {
        BTreeSet::new()
    }

    /// Called for each heartbeat and each batch of entries from an authenticated peer.
    fn heard(&self, from: &AuthenticatedPeer);

    /// Called when the member of `cluster` at `address` expects another member here. The invitation has been verified.
    fn invited(&self, _cluster: ClusterId, _address: Text) {}

    /// Records a peer's clock report, and returns the cluster time if it is known.
    fn exchange_time(&self, _from: &AuthenticatedPeer, _report: TimeReport) -> Option<Times> {
        None
    }

    /// Handles a client request that a peer forwards. `parent` is the request's trace context, if any.
    ///
    /// # Errors
    /// The error to send to the peer.
    async fn ask(
        &self,
        from: &AuthenticatedPeer,
        ask: PeerRequest,
        parent: Option<TraceParent>,
    ) -> Result<PeerResponse>;
}

/// Serves one connection until it closes.
pub async fn serve_connection<W, A>(transport: W, handler: Arc<A>)
where
    W: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    A: PeerHandler,
{
    let session = Arc::new(AuthSession::default());
    let service = service_fn({
        let session = Arc::clone(&session);
        move |request| handle(request, Arc::clone(&session), Arc::clone(&handler))
    });
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        // Peers do not use the `Date` header.
        .auto_date_header(false)
        .max_concurrent_streams(MAX_CONCURRENT_STREAMS)
        .max_header_list_size(4096)
        .keep_alive_interval(Some(Duration::from_secs(2)))
        .keep_alive_timeout(Duration::from_secs(5))
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20);
    let mut serving = std::pin::pin!(builder.serve_connection(TokioIo::new(transport), service));
    tokio::select! {
        biased;
        ended = &mut serving => return drop(ended),
        () = tokio::time::sleep(HANDSHAKE_TIMEOUT) => {}
    }
    if session.authenticated_peer().is_ok() {
        // The cause of a closed connection is not worth reporting.
        drop(serving.await);
    }
}

async fn handle<A: PeerHandler>(
    request: Request<Incoming>,
    session: Arc<AuthSession>,
    handler: Arc<A>,
) -> Result<Response<Body>, Infallible> {
    let result = route(request, &session, &handler).await;
    Ok(result.unwrap_or_else(|error| {
        let body = encode_message(&WireError::from(&error))
            .map(full_body)
            .unwrap_or_else(|_| full_body(Bytes::new()));
        let mut response = Response::new(body);
        *response.status_mut() = match error.kind() {
            ErrorKind::Denied => StatusCode::UNAUTHORIZED,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        response
    }))
}

async fn route<A: PeerHandler>(
    request: Request<Incoming>,
    session: &AuthSession,
    handler: &Arc<A>,
) -> Result<Response<Body>> {
    if request.method() != Method::POST {
        return Err(unknown_path());
    }
    let (head, body) = request.into_parts();
    match head.uri.path() {
        "/hello" => {
            let (welcome, expected) = handler.local().welcome(&read_message(body, 4096).await?)?;
            session.expect_proof(expected);
            return encode_response(&welcome);
        }
        "/prove" => return encode_response(&session.verify_proof(&read_message(body, 4096).await?)?),
        "/invite" => {
            let (cluster, address) =
                read_message::<Invitation>(body, 4096).await?.verify(&handler.local().key)?;
            handler.invited(cluster, address);
            return encode_response(&());
        }
        _ => {}
    }
    // All other routes require an authenticated peer.
    let peer = session.authenticated_peer()?;
    if head.uri.path() == "/ask" {
        let parent =
            head.headers.get(TRACEPARENT).and_then(|parent| TraceParent::parse(parent.to_str().ok()?));
        let peer_request = read_message(body, MAX_MESSAGE).await?;
        if let PeerRequest::Propose(proposed) = &peer_request {
            // In the log, an unreadable proposal would stop every member, after each restart too.
            proposed
                .proposal()
                .map_err(|error| Error::invalid("peer.message", error.message().to_owned()))?;
        }
        return encode_response(&handler.ask(peer, peer_request, parent).await?);
    }
    let (raft, store) = handler.raft().ok_or_else(|| {
        Error::new(ErrorKind::Unavailable, "coordinate.stopped", "the cluster member is not running")
    })?;
    let restore = handler.restore_state();
    match head.uri.path() {
        "/append" => {
            if restore == RestoreState::Unknown {
                // The leader backs off after an error, but not after a stream that ends.
                restore.check_current()?;
            }
            handler.heard(peer);
            let member = Arc::clone(handler);
            let entries = frame::messages(body).map(move |message| {
                let valid = message.and_then(|request| validate::append(&request).map(|()| request));
                let valid = valid.and_then(|request| member.check_leader(&request.vote).map(|()| request));
                valid.inspect_err(|error| tracing::debug!(target: "kailash_edge::coordinate::net::server", %error, "an append stream has failed"))
            });
            let entries = entries.take_while(|message| std::future::ready(message.is_ok()));
            let stream_handler = Arc::clone(handler);
            let peer = peer.clone();
            let entries = entries.filter_map(move |message| {
                stream_handler.heard(&peer);
                std::future::ready(message.ok())
            });
            let responses = raft.stream_append(entries);
            let responses = responses.take_while(|result| std::future::ready(result.is_ok()));
            let responses = responses.filter_map(|result| std::future::ready(result.ok()));
            let responses = responses.map(|result| result.map_err(StreamAppendError::from));
            Ok(Response::new(frame::body(responses)))
        }
        "/vote" => {
            let request = vote_request(&raft, body).await?;
            restore.check_candidate(request.last_log_id)?;
            raft_response(raft.vote(request)).await
        }
        "/pre-vote" => {
            let request = vote_request(&raft, body).await?;
            // A request without a log comes from another restored member, which asks for the last entry.
            if request.last_log_id.is_some() {
                restore.check_candidate(request.last_log_id)?;
            }
            raft_response(raft.pre_vote(request)).await
        }
        "/transfer" => {
            restore.check_current()?;
            let request: TransferLeaderRequest<Types> = read_message(body, 1 << 16).await?;
            validate::leader(request.from_leader(), request.last_log_id())?;
            raft_response(raft.handle_transfer_leader(request)).await
        }
        "/attributes" => encode_response(&handler.attributes()),
        "/time" => encode_response(&handler.exchange_time(peer, read_message(body, 4096).await?)),
        "/snapshot" => encode_response(&snapshot::receive_and_install(&raft, &store, body).await?),
        _ => Err(unknown_path()),
    }
}

async fn vote_request(raft: &Raft, body: Incoming) -> Result<VoteRequest<Types>> {
    let request: WireVoteRequest = read_message(body, 1 << 16).await?;
    validate::vote(&request.vote, request.last_log_id.as_ref())?;

    let current = raft.server_metrics().borrow_watched().vote;
    Ok(request.for_voter(current))
}

/// Awaits a call into the Raft group, and encodes its result as the response.
async fn raft_response<T, E>(call: impl Future<Output = std::result::Result<T, E>>) -> Result<Response<Body>>
where
    T: Serialize,
    E: std::fmt::Display,
{
    match call.await {
        Ok(response) => encode_response(&response),
        Err(error) => Err(Error::new(ErrorKind::Unavailable, "coordinate.stopped", error.to_string())),
    }
}

async fn read_message<T: DeserializeOwned>(body: Incoming, max_bytes: usize) -> Result<T> {
    let content = Limited::new(body, max_bytes).collect().await;
    let content = content.map_err(|error| Error::invalid("peer.message", error.to_string()))?;
    decode_message(&content.to_bytes())
}

fn encode_response<T: Serialize>(message: &T) -> Result<Response<Body>> {
    Ok(Response::new(full_body(encode_message(message)?)))
}

fn unknown_path() -> Error {
    Error::missing("peer.path", "no such route in the peer protocol")
}
