//! A client that sends arbitrary bytes to a member. Its independent handshake implementation also pins that format.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kailash_cluster::coordination::net::ClusterId;
use kailash_core::FormatVersion;

use super::{member::TestMember, mutate::pack};

pub(super) const TOKEN: &str = "a token of the fuzzer";
pub(super) const CLUSTER: ClusterId = ClusterId(42);
/// The member number of the fuzzer.
pub(super) const PEER: u64 = 7;
pub(super) const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// Format, cluster, member, host and nonce.
pub(super) type Hello = (FormatVersion, Option<ClusterId>, u64, String, u128);
/// Format, cluster, member, nonce and MAC.
pub(super) type Welcome = (FormatVersion, ClusterId, u64, u128, [u8; 32]);

pub(super) fn hello() -> Hello {
    (FORMAT, None, PEER, "fuzzer".to_owned(), 99)
}

/// The MAC with which `side` proves that it knows `token`.
pub(super) fn mac(token: &str, side: &str, hello: &Hello, welcome: &Welcome) -> [u8; 32] {
    let key = blake3::derive_key("kailash 2026-11 peers of a cluster", token.as_bytes());
    let mut hasher = blake3::Hasher::new_keyed(&key);
    hasher.update(side.as_bytes());
    for number in [hello.4, hello.2.into(), welcome.3, welcome.2.into(), welcome.1.0] {
        hasher.update(&number.to_le_bytes());
    }
    hasher.finalize().into()
}

/// One connection to a member.
pub(super) struct RawClient(http2::SendRequest<Full<Bytes>>);

impl RawClient {
    /// A connection before the handshake.
    pub(super) async fn anonymous(member: &TestMember) -> Self {
        let connected = http2::handshake(TokioExecutor::new(), TokioIo::new(member.connect())).await;
        let (sender, driver) = connected.expect("the member speaks HTTP/2");
        tokio::spawn(driver);
        Self(sender)
    }

    /// A connection after the handshake.
    pub(super) async fn authenticated(member: &TestMember) -> Self {
        let mut client = Self::anonymous(member).await;
        let (_, welcome) = client.post("/hello", pack(&hello())).await.expect("the member responds");
        let welcome = rmp_serde::from_slice(&welcome).expect("the member sends a welcome");
        let proof = pack(&(mac(TOKEN, "client", &hello(), &welcome),));
        assert_eq!(client.status("/prove", proof).await, Some(StatusCode::OK));
        client
    }

    /// The status and the body of the response; none if the member resets the stream or takes a second.
    pub(super) async fn post(&mut self, path: &str, body: Vec<u8>) -> Option<(StatusCode, Bytes)> {
        let request = Request::post(format!("http://peer{path}")).body(Full::from(body));
        let response = async {
            let response = self.0.send_request(request.expect("the path is valid")).await.ok()?;
            Some((response.status(), response.into_body().collect().await.ok()?.to_bytes()))
        };
        tokio::time::timeout(Duration::from_secs(1), response).await.ok()?
    }

    pub(super) async fn status(&mut self, path: &str, body: Vec<u8>) -> Option<StatusCode> {
        self.post(path, body).await.map(|(status, _)| status)
    }
}
