//! The peer protocol: MessagePack over HTTP/2, with one connection to each peer. Both sides prove that they have the
//! cluster token before any other request.
//!
//! ```text
//! POST /hello, /prove     mutual authentication                                handshake
//! POST /invite            a member is expected at the receiver's address       invitation
//! POST /attributes        the zones and formats of a host that joins           admission
//! POST /append            a stream of entries, and one of responses            network
//! POST /vote, /pre-vote   elections                                            vote
//! POST /transfer          a leader asks its successor to start an election     network
//! POST /snapshot          a snapshot file                                      snapshot
//! POST /time              a follower's clock for the cluster time              time
//! POST /ask               client requests, forwarded to the leader             rpc
//! ```
//! All input from peers has a size limit. `/ask` may carry its parent span in the `traceparent` header of W3C Trace
//! Context.

mod client;
mod frame;
mod handshake;
mod invitation;
mod network;
mod pending_appends;
mod rpc;
mod server;
mod snapshot;
mod stream;
mod validate;
mod vote;

pub use client::{Dial, DialFuture, Peer, PeerTransport, Peers, plain_dial};
pub use handshake::{AuthenticatedPeer, ClusterId, ClusterKey, LocalIdentity};
pub use network::Network;
pub use rpc::{PeerRequest, PeerResponse};
pub use server::{PeerHandler, serve_connection};
pub use stream::STREAM_PREFACE;
pub(in crate::coordination) use vote::WireVoteRequest;

use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Bytes;
use kailash_core::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};

/// The maximum size of a message, in bytes. Snapshots may be larger, because they are streamed.
pub const MAX_MESSAGE: usize = 64 << 20;

/// The header that carries the parent span of a request.
const TRACEPARENT: &str = "traceparent";

/// The body of a request or response.
type Body = UnsyncBoxBody<Bytes, std::convert::Infallible>;

/// Returns a body that consists of `bytes`.
fn full_body(bytes: impl Into<Bytes>) -> Body {
    UnsyncBoxBody::new(http_body_util::Full::new(bytes.into()))
}

/// Encodes a message.
fn encode_message<T: Serialize + ?Sized>(message: &T) -> Result<Vec<u8>> {
    rmp_serde::to_vec(message)
        .map_err(|error| Error::internal(format!("cannot encode a message to a peer: {error}")))
}

/// Decodes a message.
fn decode_message<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    super::msgpack::decode(bytes).map_err(|error| {
        Error::invalid("peer.message", format!("cannot decode a message from a peer: {error}"))
    })
}
