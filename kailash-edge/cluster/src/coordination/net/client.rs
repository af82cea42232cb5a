//! The client side of the peer protocol: one connection per peer, opened on demand and reused.

use std::{
    collections::BTreeMap,
    future::Future,
    io,
    pin::Pin,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use futures_util::FutureExt;
use http_body_util::{BodyExt, Limited};
use hyper::{Request, Response, StatusCode, body::Incoming, client::conn::http2, header::HeaderValue};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use kailash_core::{Error, ErrorKind, Result, Retry, SyncBox, Text, TraceParent, locks::MutexExt};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use super::{
    Body, LocalIdentity, MAX_MESSAGE, PeerRequest, PeerResponse, TRACEPARENT, decode_message, encode_message,
    full_body,
    handshake::{ClusterId, RETIRED, ServerWelcome},
    invitation::Invitation,
    rpc::WireError,
};
use crate::coordination::raft::{ElectionPause, MemberId};

/// The timeout for opening a connection, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval and timeout of keepalive pings. A dead connection is closed quickly, so that a new one reaches the peer
/// as soon as it recovers.
const KEEPALIVE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_millis(1500));

/// A byte stream to a peer, with or without encryption.
pub trait PeerTransport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> PeerTransport for T {}

/// A connection attempt in progress.
pub type DialFuture = Pin<Box<dyn Future<Output = io::Result<Box<dyn PeerTransport>>> + Send>>;
/// A function that connects to an address of the form `host:port`.
pub type Dial = Arc<dyn Fn(Text) -> DialFuture + Send + Sync>;

/// Returns a dialer for unencrypted TCP connections.
#[must_use]
pub fn plain_dial() -> Dial {
    Arc::new(|address| {
        Box::pin(async move {
            let stream = tokio::net::TcpStream::connect(&*address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn PeerTransport>)
        })
    })
}

/// The connection pool of a member. Clones share the pool.
#[derive(Clone)]
pub struct Peers(Arc<PeersShared>);

struct PeersShared {
    local: Mutex<LocalIdentity>,
    dial: Dial,
    members: Mutex<BTreeMap<MemberId, Peer>>,
    /// The last known address of each member.
    addresses: Mutex<BTreeMap<MemberId, Text>>,
    retirement: OnceLock<Error>,
    /// While this is active, the Raft clients send no pre-votes. The pool carries it, because the public
    /// [`Network`](super::Network) has no other field.
    election_pause: ElectionPause,
    /// Cancelled when the local member has stopped.
    closed: CancellationToken,
}

impl Peers {
    /// Creates an empty pool.
    #[must_use]
    pub fn new(local: LocalIdentity, dial: Dial) -> Self {
        Self::with_election_pause(local, dial, ElectionPause::default())
    }

    /// Creates an empty pool for a member whose log reports its writes to `election_pause`.
    pub(in crate::coordination) fn with_election_pause(
        local: LocalIdentity,
        dial: Dial,
        election_pause: ElectionPause,
    ) -> Self {
        Self(Arc::new(PeersShared {
            local: Mutex::new(local),
            dial,
            members: Mutex::default(),
            addresses: Mutex::default(),
            retirement: OnceLock::new(),
            election_pause,
            closed: CancellationToken::new(),
        }))
    }

    pub(super) fn election_pause(&self) -> ElectionPause {
        self.0.election_pause.clone()
    }

    /// Ends all streams of entries, because the local member has stopped.
    pub(in crate::coordination) fn close(&self) {
        self.0.closed.cancel();
    }

    pub(super) fn closed(&self) -> CancellationToken {
        self.0.closed.clone()
    }

    /// Records that the cluster has continued without the local member, which then stops.
    pub(in crate::coordination) fn retire(&self, reason: &Error) {
        self.0.retirement.get_or_init(|| reason.clone());
    }

    pub(in crate::coordination) fn retirement(&self) -> Option<&Error> {
        self.0.retirement.get()
    }

    /// Returns the identity of the local member.
    #[must_use]
    pub fn local(&self) -> LocalIdentity {
        self.0.local.locked().clone()
    }

    /// Sets the cluster that the local member belongs to.
    pub fn set_cluster(&self, cluster: ClusterId) {
        self.0.local.locked().cluster = Some(cluster);
    }

    /// Sets the address of a member.
    pub fn set_address(&self, member: MemberId, address: &Text) {
        let mut addresses = self.0.addresses.locked();
        if addresses.get(&member) != Some(address) {
            addresses.insert(member, address.clone());
        }
    }

    /// Returns the client for a member, which connects to its current address.
    #[must_use]
    pub fn member(&self, member: MemberId) -> Peer {
        let mut members = self.0.members.locked();
        members.entry(member).or_insert_with(|| Peer::new(self.clone(), PeerTarget::Member(member))).clone()
    }

    /// Returns a client for any member that listens at `address`.
    #[must_use]
    pub fn at(&self, address: &Text) -> Peer {
        Peer::new(self.clone(), PeerTarget::Address(address.clone()))
    }

    fn address(&self, member: MemberId) -> Option<Text> {
        self.0.addresses.locked().get(&member).cloned()
    }
}

/// The client for one peer. Clones share its connection.
#[derive(Clone)]
pub struct Peer(Arc<SyncBox<PeerShared>>);

struct PeerShared {
    peers: Peers,
    target: PeerTarget,
    connection: tokio::sync::Mutex<Option<Connection>>,
}

/// Identifies the peer to connect to.
enum PeerTarget {
    /// A specific member, at its current address.
    Member(MemberId),
    /// Any member at this address.
    Address(Text),
}

impl std::fmt::Display for PeerTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Member(member) => write!(f, "member {member}"),
            Self::Address(address) => address.fmt(f),
        }
    }
}

#[derive(Clone)]
struct Connection {
    sender: http2::SendRequest<Body>,
    cluster: ClusterId,
}

impl Peer {
    fn new(peers: Peers, target: PeerTarget) -> Self {
        Self(Arc::new(SyncBox::new(PeerShared { peers, target, connection: tokio::sync::Mutex::new(None) })))
    }

    /// Forwards a client request to the peer, with `parent` as its trace context.
    ///
    /// # Errors
    /// The error that the peer returns; kind `Timeout`, code `peer.timeout`; kind `Unavailable` if the member is
    /// unreachable, or if the request or response cannot be decoded.
    pub async fn forward(
        &self,
        message: &PeerRequest,
        parent: Option<TraceParent>,
        timeout: Duration,
    ) -> Result<PeerResponse> {
        let mut request = build_request("/ask", full_body(encode_message(message)?))?;
        if let Some(parent) = parent {
            let parent = HeaderValue::try_from(parent.to_string());
            let parent =
                parent.map_err(|error| Error::internal(format!("invalid traceparent header: {error}")))?;
            request.headers_mut().insert(TRACEPARENT, parent);
        }
        let result = self.round_trip(request, timeout).await;
        result.map_err(|error| if error.code() == "peer.message" { as_unavailable(&error) } else { error })
    }

    /// Sends `message` to `path` and returns the decoded response.
    ///
    /// # Errors
    /// The error that the peer returns; kind `Unavailable`, code `peer.unreachable`; kind `Timeout`, code
    /// `peer.timeout`.
    pub(in crate::coordination) async fn call<A, T>(
        &self,
        path: &str,
        message: &A,
        timeout: Duration,
    ) -> Result<T>
    where
        A: Serialize + Sync,
        T: DeserializeOwned,
    {
        self.round_trip(build_request(path, full_body(encode_message(message)?))?, timeout).await
    }

    /// Sends a request and decodes the response, within `timeout`.
    async fn round_trip<T: DeserializeOwned>(&self, request: Request<Body>, timeout: Duration) -> Result<T> {
        let result = tokio::time::timeout(timeout, async {
            let response = self.send(request).boxed().await?;
            let content = Limited::new(response.into_body(), MAX_MESSAGE).collect().await;
            content.map(|content| content.to_bytes()).map_err(|error| unreachable(&self.0.target, &error))
        });
        let timed_out = |_| {
            Error::new(
                ErrorKind::Timeout,
                "peer.timeout",
                format!("{} did not respond in time", self.0.target),
            )
        };
        decode_message(&result.await.map_err(timed_out)??)
    }

    /// Sends a request and returns the response. Converts an error response into an error.
    pub(super) async fn send(&self, request: Request<Body>) -> Result<Response<Incoming>> {
        let mut connection = self.connection().await?;
        match connection.sender.send_request(request).await {
            Ok(response) if response.status() == StatusCode::OK => Ok(response),
            Ok(response) => Err(decode_error(response).await),
            Err(error) => Err(unreachable(&self.0.target, &error)),
        }
    }

    /// Returns the cluster that the peer belongs to.
    ///
    /// # Errors
    /// Connection and handshake failures.
    pub async fn cluster(&self) -> Result<ClusterId> {
        Ok(self.connection().await?.cluster)
    }

    async fn connection(&self) -> Result<Connection> {
        let mut cached = self.0.connection.lock().await;
        if let Some(connection) = cached.as_ref().filter(|connection| !connection.sender.is_closed()) {
            return Ok(connection.clone());
        }
        let timed_out = |_| {
            let message = format!("{} cannot be reached in {} s", self.0.target, CONNECT_TIMEOUT.as_secs());
            Error::new(ErrorKind::Timeout, "peer.timeout", message)
        };
        let connection = tokio::time::timeout(CONNECT_TIMEOUT, self.connect()).await.map_err(timed_out)??;
        *cached = Some(connection.clone());
        Ok(connection)
    }

    async fn connect(&self) -> Result<Connection> {
        let PeerShared { peers, target, .. } = &**self.0;
        let (address, member) = match target {
            PeerTarget::Member(member) => {
                let unknown = || {
                    Error::new(
                        ErrorKind::Unavailable,
                        "peer.unreachable",
                        format!("the address of {target} is unknown"),
                    )
                };
                (peers.address(*member).ok_or_else(unknown)?, Some(*member))
            }
            PeerTarget::Address(address) => (address.clone(), None),
        };
        let address = &address;
        let transport =
            (peers.0.dial)(address.clone()).await.map_err(|error| unreachable(address, &error))?;
        let (mut sender, driver) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(KEEPALIVE.0)
            .keep_alive_timeout(KEEPALIVE.1)
            .initial_stream_window_size(1 << 20)
            .initial_connection_window_size(4 << 20)
            .handshake(TokioIo::new(transport))
            .await
            .map_err(|error| unreachable(address, &error))?;
        // The task ends with the connection. Requests on the connection report its errors.
        tokio::spawn(async move { drop(driver.await) });
        let local = peers.local();
        let authenticated = handshake(&mut sender, peers, member, address).await;
        if let Err(error) = &authenticated
            && member.is_some()
            && matches!(error.code(), "peer.no_cluster" | "peer.cluster" | "peer.other")
            && let Some((cluster, own)) = local.cluster.zip(peers.address(local.member))
        {
            let invitation = Invitation::new(&local.key, cluster, own);
            // The next connection attempt sends it again. Hosts of version 0.1.0 reject it.
            if let Err(error) = exchange::<_, ()>(&mut sender, "/invite", &invitation, address).await {
                tracing::debug!(target: "kailash_edge::coordinate::net::client", %error, %address, "cannot invite a host");
            }
        }
        match authenticated {
            Ok(cluster) => Ok(Connection { sender, cluster }),
            // Another host may respond at this address, but the member itself is unreachable.
            Err(error) if member.is_some() => Err(as_unavailable(&error)),
            Err(error) => Err(error),
        }
    }
}

/// Authenticates both sides with the cluster token, and checks that the peer is `member`. Returns the peer's cluster.
async fn handshake(
    sender: &mut http2::SendRequest<Body>,
    peers: &Peers,
    member: Option<MemberId>,
    address: &Text,
) -> Result<ClusterId> {
    let local = peers.local();
    let hello = local.hello()?;
    let welcome: ServerWelcome = exchange(sender, "/hello", &hello, address).await?;
    let proof = local.proof(&hello, &welcome).inspect_err(|error| {
        if error.code() == RETIRED {
            peers.retire(error);
        }
    })?;
    if let Some(member) = member.filter(|member| *member != welcome.member) {
        let message = format!("the host at {address} is member {}, not {member}", welcome.member);
        return Err(Error::new(ErrorKind::Unavailable, "peer.other", message));
    }
    let () = exchange(sender, "/prove", &proof, address).await?;
    Ok(welcome.cluster)
}

/// Converts a failure between members into the error for clients. It is not a rejection: this or an earlier attempt may
/// have been applied.
fn as_unavailable(error: &Error) -> Error {
    let unavailable = Error::new(ErrorKind::Unavailable, error.code().to_owned(), error.message());
    match error.hint() {
        Some(hint) => unavailable.with_hint(hint),
        None => unavailable,
    }
    .with_retry(Retry::Now)
}

/// Sends one handshake message and returns the response.
async fn exchange<A, T>(
    sender: &mut http2::SendRequest<Body>,
    path: &str,
    message: &A,
    address: &Text,
) -> Result<T>
where
    A: Serialize,
    T: DeserializeOwned,
{
    let request = build_request(path, full_body(encode_message(message)?))?;
    let response = sender.send_request(request).await.map_err(|error| unreachable(address, &error))?;
    if response.status() != StatusCode::OK {
        return Err(decode_error(response).await);
    }
    let content = Limited::new(response.into_body(), 1 << 16).collect().await;
    decode_message(&content.map_err(|error| unreachable(address, &error))?.to_bytes())
}

/// Builds a request to a peer.
pub(super) fn build_request(path: &str, body: Body) -> Result<Request<Body>> {
    Request::post(format!("http://peer{path}"))
        .body(body)
        .map_err(|error| Error::internal(format!("cannot build a request to a peer: {error}")))
}

/// Decodes the error in an error response.
async fn decode_error(response: Response<Incoming>) -> Error {
    let status = response.status();
    let content = Limited::new(response.into_body(), 1 << 16).collect().await;
    let wire = content.ok().and_then(|content| decode_message::<WireError>(&content.to_bytes()).ok());
    wire.map_or_else(
        || {
            Error::new(
                ErrorKind::Unavailable,
                "peer.broken",
                format!("a peer responded with status {status}"),
            )
        },
        Error::from,
    )
}

fn unreachable(address: &dyn std::fmt::Display, error: &dyn std::fmt::Display) -> Error {
    Error::new(ErrorKind::Unavailable, "peer.unreachable", format!("{address}: {error}"))
        .with_retry(Retry::Now)
}
