//! The handshake: both sides of a connection prove that they have the cluster token, without sending it.
//!
//! ```text
//! client                                  server
//!   │── hello: id, nonce a ───────────────────>│
//!   │<── id, nonce b, MAC("server", a, b) ─────│     the server is authenticated
//!   │── prove: MAC("client", a, b) ───────────>│     the client is authenticated
//! ```
//! The MAC is keyed BLAKE3, with a key derived from the token. An eavesdropper learns nothing that is valid on another
//! connection. Protection against tampering requires TLS.
//!
//! While the token is being replaced, a member accepts the MACs of a second token. It makes its own with the first.

use std::sync::{Mutex, OnceLock};

use kailash_core::{Error, ErrorKind, FormatVersion, Result, Retry, Text, locks::MutexExt};
use serde::{Deserialize, Serialize};

use crate::coordination::raft::{MemberId, random_words};

/// The version of the peer protocol.
const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// The code of the error for a member whose cluster was recovered without it.
pub(super) const RETIRED: &str = "coordinate.retired";

/// The random id of a cluster, generated when it is founded or recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub u128);

impl ClusterId {
    /// Generates the id of this cluster after a recovery. It is slightly higher, so the ids alone show the descent.
    pub(in crate::coordination) fn recovered(self) -> Result<Self> {
        let [random, _] = random_words()?;
        Ok(Self(self.0.wrapping_add(1 + u128::from(random >> 16))))
    }

    fn is_recovered_from(self, former: Self) -> bool {
        (1..=u128::from(u64::MAX)).contains(&self.0.wrapping_sub(former.0))
    }
}

impl std::fmt::Display for ClusterId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The secret key that the members of a cluster share.
#[derive(Clone)]
pub struct ClusterKey {
    own: [u8; 32],
    second: Option<[u8; 32]>,
}

impl ClusterKey {
    /// Derives the key from the cluster token.
    #[must_use]
    pub fn of(token: &str) -> Self {
        Self { own: blake3::derive_key("kailash 2026-11 peers of a cluster", token.as_bytes()), second: None }
    }

    /// Also accepts the peers that have `token`.
    pub(in crate::coordination) fn with_second(self, token: Option<&str>) -> Self {
        Self { second: token.map(|token| Self::of(token).own), ..self }
    }

    /// Returns the keys with which a peer may make its MACs.
    pub(super) fn accepted(&self) -> impl Iterator<Item = Self> {
        [self.own].into_iter().chain(self.second).map(|own| Self { own, second: None })
    }

    fn mac(&self, side: &str, hello: &ClientHello, welcome: (ClusterId, MemberId, u128)) -> [u8; 32] {
        let (cluster, member, nonce) = welcome;
        let mut hasher = blake3::Hasher::new_keyed(&self.own);
        hasher.update(side.as_bytes());
        for number in [hello.nonce, u128::from(hello.member), nonce, u128::from(member), cluster.0] {
            hasher.update(&number.to_le_bytes());
        }
        hasher.finalize().into()
    }

    /// Returns the MAC of an invitation to `cluster` from the member at `address`.
    pub(super) fn invitation_mac(&self, cluster: ClusterId, address: &str) -> [u8; 32] {
        let message = [b"invite", &cluster.0.to_le_bytes()[..], address.as_bytes()].concat();
        blake3::keyed_hash(&self.own, &message).into()
    }
}

impl std::fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClusterKey")
    }
}

/// The identity and key that the local member uses in handshakes.
#[derive(Clone, Debug)]
pub struct LocalIdentity {
    /// The member's cluster, or `None` until it founds or joins one.
    pub cluster: Option<ClusterId>,
    /// The member's id.
    pub member: MemberId,
    /// The name of the member's host.
    pub host: Text,
    /// The cluster's key.
    pub key: ClusterKey,
}

/// The client's first message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ClientHello {
    format: FormatVersion,
    cluster: Option<ClusterId>,
    member: MemberId,
    host: Text,
    nonce: u128,
}

/// The server's response, which authenticates the server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ServerWelcome {
    format: FormatVersion,
    pub(super) cluster: ClusterId,
    pub(super) member: MemberId,
    nonce: u128,
    mac: [u8; 32],
}

/// The client's second message, which authenticates the client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ClientProof {
    mac: [u8; 32],
}

impl LocalIdentity {
    /// Creates the client's first message.
    ///
    /// # Errors
    /// The operating system's random number generator fails.
    pub(super) fn hello(&self) -> Result<ClientHello> {
        let Self { cluster, member, host, .. } = self.clone();
        Ok(ClientHello { format: FORMAT, cluster, member, host, nonce: nonce()? })
    }

    /// Returns the server's response to `hello`, and the proof that the client must send next.
    ///
    /// # Errors
    /// Code `format.newer` for a client of a later version; kind `Conflict`, code `peer.cluster`, for a client of
    /// another cluster. Kind `Unavailable`, code `peer.no_cluster`, while the server belongs to no cluster.
    pub(super) fn welcome(&self, hello: &ClientHello) -> Result<(ServerWelcome, ExpectedProof)> {
        FORMAT.check_message(hello.format)?;
        let Some(cluster) = self.cluster else {
            let error =
                Error::new(ErrorKind::Unavailable, "peer.no_cluster", "this host belongs to no cluster yet");
            return Err(error.with_retry(Retry::Now));
        };
        // A member from before a recovery gets the welcome, which proves to it that it must stop.
        check_cluster(cluster, hello.cluster.filter(|former| !cluster.is_recovered_from(*former)))?;
        let nonce = nonce()?;
        let server = (cluster, self.member, nonce);
        let welcome = ServerWelcome {
            format: FORMAT,
            cluster,
            member: self.member,
            nonce,
            mac: self.key.mac("server", hello, server),
        };
        let peer = AuthenticatedPeer { member: hello.member, host: hello.host.clone() };
        let macs = self.key.accepted().map(|key| key.mac("client", hello, server)).collect();
        Ok((welcome, ExpectedProof { macs, peer }))
    }

    /// Verifies the server's response, and returns the client's proof.
    ///
    /// # Errors
    /// Kind `Denied`, code `peer.token`, if the server has another token; code `peer.cluster` if it belongs to another
    /// cluster, and [`RETIRED`] if that was recovered from this one.
    pub(super) fn proof(&self, hello: &ClientHello, welcome: &ServerWelcome) -> Result<ClientProof> {
        FORMAT.check_message(welcome.format)?;
        let server = (welcome.cluster, welcome.member, welcome.nonce);
        if !self.key.accepted().any(|key| constant_time_eq(&key.mac("server", hello, server), &welcome.mac)) {
            return Err(token_error("the peer has a different cluster token"));
        }
        if let Some(cluster) = self.cluster {
            if welcome.cluster.is_recovered_from(cluster) {
                let error =
                    Error::new(ErrorKind::Conflict, RETIRED, "the cluster was recovered without this member");
                return Err(error
                    .with_retry(Retry::Never)
                    .with_hint("stop the host, and delete its folder `cluster/`"));
            }
            check_cluster(cluster, Some(welcome.cluster))?;
        }
        Ok(ClientProof { mac: self.key.mac("client", hello, server) })
    }
}

/// A client that has completed the handshake.
#[derive(Clone, Debug)]
pub struct AuthenticatedPeer {
    /// The member's id.
    pub member: MemberId,
    /// The name of the member's host.
    pub host: Text,
}

/// The proof that authenticates a client, and the identity that the client claimed.
pub(super) struct ExpectedProof {
    macs: Vec<[u8; 32]>,
    peer: AuthenticatedPeer,
}

/// The server's authentication state for one connection.
#[derive(Default)]
pub(super) struct AuthSession {
    expected: Mutex<Option<ExpectedProof>>,
    peer: OnceLock<AuthenticatedPeer>,
}

impl AuthSession {
    /// Stores the proof that the client must send next.
    pub(super) fn expect_proof(&self, expected: ExpectedProof) {
        *self.expected.locked() = Some(expected);
    }

    /// Verifies the client's proof. Each hello allows one attempt.
    ///
    /// # Errors
    /// Kind `Denied`, code `peer.token`.
    pub(super) fn verify_proof(&self, proof: &ClientProof) -> Result<()> {
        let expected = self.expected.locked().take();
        match expected.filter(|expected| expected.macs.iter().any(|mac| constant_time_eq(mac, &proof.mac))) {
            Some(ExpectedProof { peer, .. }) => {
                self.peer.get_or_init(|| peer);
                Ok(())
            }
            None => Err(token_error("wrong cluster token")),
        }
    }

    /// Returns the client if it is authenticated.
    ///
    /// # Errors
    /// Kind `Denied`, code `peer.unknown`.
    pub(super) fn authenticated_peer(&self) -> Result<&AuthenticatedPeer> {
        self.peer.get().ok_or_else(|| {
            Error::new(ErrorKind::Denied, "peer.unknown", "not authenticated").with_retry(Retry::Never)
        })
    }
}

fn check_cluster(own: ClusterId, other: Option<ClusterId>) -> Result<()> {
    match other.filter(|other| *other != own) {
        None => Ok(()),
        Some(other) => {
            let message = format!("a peer belongs to cluster {other}, not to {own}");
            // The seeds of a recovered host name the lost ones, which join it later.
            let kind =
                if other.is_recovered_from(own) { ErrorKind::Unavailable } else { ErrorKind::Conflict };
            Err(Error::new(kind, "peer.cluster", message))
        }
    }
}

pub(super) fn token_error(message: &str) -> Error {
    Error::new(ErrorKind::Denied, "peer.token", message)
        .with_retry(Retry::Never)
        .with_hint("use the same `identity.cluster_token` on all members of a cluster; `identity.second_cluster_token` lets you replace it")
}

/// Compares two MACs in constant time.
pub(super) fn constant_time_eq(left: &[u8; 32], right: &[u8; 32]) -> bool {
    blake3::Hash::from_bytes(*left) == blake3::Hash::from_bytes(*right)
}

fn nonce() -> Result<u128> {
    let [high, low] = random_words()?;
    Ok(u128::from(high) << 64 | u128::from(low))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::net::invitation::Invitation;

    fn member(token: &str, second: Option<&str>) -> LocalIdentity {
        let key = ClusterKey::of(token).with_second(second);
        LocalIdentity { cluster: Some(ClusterId(1)), member: 1, host: "edge".into(), key }
    }

    fn connect(client: &LocalIdentity, server: &LocalIdentity) -> Result<()> {
        let hello = client.hello()?;
        let (welcome, expected) = server.welcome(&hello)?;
        let session = AuthSession::default();
        session.expect_proof(expected);
        session.verify_proof(&client.proof(&hello, &welcome)?)
    }

    #[test]
    fn members_connect_if_they_are_at_most_one_step_of_a_rotation_apart() {
        let steps = [
            member("old", None),
            member("old", Some("new")),
            member("new", Some("old")),
            member("new", None),
        ];

        for (from, client) in steps.iter().enumerate() {
            for (to, server) in steps.iter().enumerate() {
                assert_eq!(connect(client, server).is_ok(), from.abs_diff(to) <= 1, "from {from} to {to}");
            }
        }
    }

    #[test]
    fn invitation_is_accepted_with_the_second_token() {
        let invitation = Invitation::new(&ClusterKey::of("old"), ClusterId(1), "edge:1".into());

        assert!(invitation.clone().verify(&member("new", Some("old")).key).is_ok());
        assert!(invitation.verify(&member("new", None).key).is_err());
    }
}
