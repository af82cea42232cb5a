//! Fuzzing of a peer's responses while the member joins, follows, campaigns and leads.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    Request, Response, StatusCode,
    body::{Frame, Incoming},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kailash_cluster::coordination::{
    Consistency, Role,
    net::{Dial, PeerRequest, PeerResponse, PeerTransport},
    raft::{ApplyResult, LogId, Types, Vote},
    state::CommandResponse,
};
use kailash_core::{ErrorKind, testing::SimulatedDisk};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use tokio::time::timeout;

use super::{
    fuzz,
    member::TestMember,
    messages,
    mutate::{Mutator, framed, pack},
    peer::{CLUSTER, FORMAT, Hello, PEER, RawClient, TOKEN, mac},
};

/// A peer that mutates one response in `rate`; none if that is 0.
#[derive(Clone)]
struct MockPeer {
    mutator: Arc<Mutex<Mutator>>,
    rate: usize,
}

impl MockPeer {
    /// Connects every address to this peer, in memory.
    fn dial(self) -> Dial {
        Arc::new(move |_| {
            let (near, far) = tokio::io::duplex(1 << 16);
            let peer = self.clone();
            let service = service_fn(move |request| peer.clone().respond(request));
            let server = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(server.serve_connection(TokioIo::new(far), service));
            Box::pin(async { Ok(Box::new(near) as Box<dyn PeerTransport>) })
        })
    }

    /// Returns `valid`, sometimes mutated by `mutate`.
    fn sometimes<T>(&self, valid: T, mutate: impl FnOnce(&mut Mutator, T) -> T) -> T {
        let mut mutator = self.mutator.lock().expect("no mutation panics");
        if self.rate > 0 && mutator.one_in(self.rate) { mutate(&mut mutator, valid) } else { valid }
    }

    async fn respond(
        self,
        request: Request<Incoming>,
    ) -> Result<Response<UnsyncBoxBody<Bytes, Infallible>>, hyper::Error> {
        // Without latency, simulated time would not advance in a retry loop.
        tokio::time::sleep(Duration::from_millis(5)).await;
        let (head, body) = request.into_parts();
        if head.uri.path() == "/append" {
            return Ok(Response::new(self.acknowledge(body)));
        }
        let valid = (StatusCode::OK, response(head.uri.path(), &body.collect().await?.to_bytes()));
        let (status, body) = self.sometimes(valid, |mutator, (status, body)| {
            let failed = pack(&(ErrorKind::Unavailable, "peer.code", "message", Some("hint"), false));
            let refused = (StatusCode::UNPROCESSABLE_ENTITY, failed);
            let (status, body) = if mutator.one_in(4) { refused } else { (status, body) };
            (status, mutator.message(body))
        });
        let mut response = Response::new(StreamBody::new(stream::iter([data(body)])).boxed_unsync());
        *response.status_mut() = status;
        Ok(response)
    }

    /// Responds to each request on an append stream. Requests are short, so each arrives in one chunk.
    fn acknowledge(self, body: Incoming) -> UnsyncBoxBody<Bytes, Infallible> {
        let responses = BodyStream::new(body).filter_map(move |chunk| {
            let peer = self.clone();
            async move {
                let chunk = chunk.ok()?.into_data().ok()?;
                let request: AppendEntriesRequest<Types> = rmp_serde::from_slice(chunk.get(4..)?).ok()?;
                let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
                let valid: StreamAppendResult<Types> = Ok(last);
                Some(data(peer.sometimes(framed(&pack(&valid)), |mutator, _| {
                    let conflict =
                        StreamAppendError::Conflict(request.prev_log_id.unwrap_or(messages::log_id(0)));
                    let outvoted =
                        StreamAppendError::HigherVote(Vote::new(request.vote.leader_id.term + 1, PEER));
                    let reply = pack(&mutator.pick(&[valid.clone(), valid, Err(conflict), Err(outvoted)]));
                    let reply = mutator.message(reply);
                    mutator.frame(&reply)
                })))
            }
        });
        StreamBody::new(responses).boxed_unsync()
    }
}

fn data(bytes: Vec<u8>) -> Result<Frame<Bytes>, Infallible> {
    Ok(Frame::data(bytes.into()))
}

/// The valid response to a request.
fn response(path: &str, request: &[u8]) -> Vec<u8> {
    match path {
        "/hello" => {
            let hello: Hello = rmp_serde::from_slice(request).expect("the member sends a hello");
            let mut welcome = (FORMAT, CLUSTER, PEER, 5, [0; 32]);
            welcome.4 = mac(TOKEN, "server", &hello, &welcome);
            pack(&welcome)
        }
        "/vote" | "/pre-vote" => {
            let vote_request: (Vote, Option<LogId>, bool) =
                rmp_serde::from_slice(request).expect("the member requests a vote");
            pack(&(vote_request.0, true, vote_request.1))
        }
        "/ask" => pack(&match rmp_serde::from_slice(request).expect("the member sends a request") {
            PeerRequest::Propose(_) => {
                let applied = ApplyResult(Some(Ok(CommandResponse::Deleted { existed: true })));
                PeerResponse::Proposed { index: 2, term: 2, applied }
            }
            PeerRequest::ReadIndex => PeerResponse::ReadIndex(Some(2)),
            PeerRequest::Join { .. } => PeerResponse::Done(CLUSTER),
            _ => PeerResponse::Leader(Some((PEER, messages::node()))),
        }),
        _ => pack(&()),
    }
}

/// Runs a member through its roles with the peer. Returns the member and the number of successful operations.
async fn run_with_peer(peer: MockPeer) -> (TestMember, usize) {
    let member = TestMember::open(SimulatedDisk::default(), peer.dial()).await;
    let coordinator = &member.coordinator;
    let step_timeout = Duration::from_millis(300);
    let joined = timeout(step_timeout, coordinator.join(&["fuzzer".into()], true)).await;
    let mut succeeded = usize::from(matches!(joined, Ok(Ok(_))));
    let append = framed(&messages::append(coordinator.member()));
    RawClient::authenticated(&member).await.post("/append", append).await;
    // The peer sends no heartbeats, so the member soon starts an election.
    for _ in 0..6 {
        let put = timeout(step_timeout, member.put()).await;
        let get = timeout(step_timeout, coordinator.get("probe", Consistency::Linearizable)).await;
        succeeded += usize::from(matches!(put, Ok(Ok(())))) + usize::from(matches!(get, Ok(Ok(_))));
        coordinator.full_status().await;
        tokio::time::sleep(step_timeout).await;
    }
    (member, succeeded)
}

#[test]
fn mutated_responses_leave_the_member_running() {
    fuzz(40, async |mutator| {
        let peer = MockPeer { rate: mutator.pick(&[2, 5, 20]), mutator: Arc::new(mutator.fork().into()) };
        assert_eq!(run_with_peer(peer).await.0.failure(), None);
    });
}

#[test]
fn the_unmutated_responses_let_the_member_lead() {
    super::once(async || {
        let (member, succeeded) =
            run_with_peer(MockPeer { rate: 0, mutator: Arc::new(Mutator::new(1).into()) }).await;
        assert_eq!((member.coordinator.status().role, succeeded), (Role::Leader, 13));
    });
}
