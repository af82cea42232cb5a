//! Authenticated byte streams between members, for traffic that must not share a connection with Raft.
//!
//! A stream starts with [`STREAM_PREFACE`] and the handshake of the peer protocol, each message after its length in two
//! bytes. What follows is up to the hosts.

use kailash_core::{Error, ErrorKind, Result};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{
    AuthenticatedPeer, decode_message, encode_message,
    handshake::{AuthSession, ServerWelcome},
    rpc::WireError,
};
use crate::coordination::{Coordinator, raft::MemberId};

/// The first bytes of a stream. Those of the peer protocol start with another letter.
pub const STREAM_PREFACE: &[u8; 16] = b"KAILASH-STREAM\r\n";

impl Coordinator {
    /// Authenticates a new connection to `member` as a stream. It has no timeout of its own.
    ///
    /// # Errors
    /// A broken connection; a peer with another token, of another cluster or with another id.
    pub async fn open_stream(
        &self,
        transport: &mut (impl AsyncRead + AsyncWrite + Unpin),
        member: MemberId,
    ) -> Result<()> {
        let local = self.0.peers.local();
        let hello = local.hello()?;
        send(transport, STREAM_PREFACE, &hello).await?;
        let welcome = receive::<std::result::Result<ServerWelcome, WireError>>(transport).await??;
        let proof = local.proof(&hello, &welcome)?;
        if welcome.member != member {
            return Err(broken("another member listens at its address"));
        }
        send(transport, &[], &proof).await
    }

    /// Authenticates a connection that a peer has opened as a stream. It has no timeout of its own.
    ///
    /// # Errors
    /// A broken connection; kind `Denied` for a peer without the token, or one that is not a member.
    pub async fn accept_stream(
        &self,
        transport: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ) -> Result<AuthenticatedPeer> {
        let mut preface = [0; STREAM_PREFACE.len()];
        transport.read_exact(&mut preface).await.map_err(broken)?;
        if preface != *STREAM_PREFACE {
            return Err(broken("the connection is not a stream"));
        }
        let session = AuthSession::default();
        let welcome = self.0.peers.local().welcome(&receive(transport).await?).map(|(welcome, expected)| {
            session.expect_proof(expected);
            welcome
        });
        send(transport, &[], &welcome.as_ref().map_err(WireError::from)).await?;
        welcome?;
        session.verify_proof(&receive(transport).await?)?;
        // The proof covers the member id, so the host's name comes from the membership.
        let member = session.authenticated_peer()?.member;
        let known = self.metrics().membership_config.membership().get_node(&member).cloned();
        let known =
            known.ok_or_else(|| Error::new(ErrorKind::Denied, "peer.unknown", "the peer is not a member"))?;
        Ok(AuthenticatedPeer { member, host: known.host })
    }
}

async fn send<T: Serialize>(
    transport: &mut (impl AsyncWrite + Unpin),
    prefix: &[u8],
    message: &T,
) -> Result<()> {
    let message = encode_message(message)?;
    let length = u16::try_from(message.len()).map_err(broken)?;
    transport.write_all(&[prefix, &length.to_be_bytes(), &message].concat()).await.map_err(broken)?;
    transport.flush().await.map_err(broken)
}

async fn receive<T: DeserializeOwned>(transport: &mut (impl AsyncRead + Unpin)) -> Result<T> {
    let mut message = vec![0; usize::from(transport.read_u16().await.map_err(broken)?)];
    transport.read_exact(&mut message).await.map_err(broken)?;
    decode_message(&message)
}

fn broken(reason: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Unavailable, "peer.unreachable", reason.to_string())
}
