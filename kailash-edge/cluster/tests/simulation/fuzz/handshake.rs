//! Fuzzing of the handshake by a caller without the cluster token.

use std::time::Duration;

use hyper::StatusCode;
use kailash_cluster::coordination::net::PeerRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    fuzz,
    member::TestMember,
    mutate::pack,
    peer::{RawClient, hello, mac},
};

const PROTECTED: [&str; 6] = ["/ask", "/append", "/vote", "/pre-vote", "/transfer", "/snapshot"];

#[test]
fn mutated_handshakes_never_authenticate() {
    fuzz(40, async |mutator| {
        let member = TestMember::leader().await;
        let mut client = RawClient::anonymous(&member).await;
        for _ in 0..8 {
            let response = client.post("/hello", mutator.message(pack(&hello()))).await;
            let welcome = response.and_then(|(_, body)| rmp_serde::from_slice(&body).ok());
            // The server's own MAC sent back, or one made with another token.
            let proof = welcome.map_or([0; 32], |welcome| {
                mutator.pick(&[mac("another token", "client", &hello(), &welcome), welcome.4])
            });
            let proof = if mutator.one_in(3) { pack(&(proof,)) } else { mutator.message(pack(&(proof,))) };
            assert_ne!(client.status("/prove", proof).await, Some(StatusCode::OK));
            let status = client.status(mutator.pick(&PROTECTED), pack(&PeerRequest::Status)).await;
            assert_eq!(status, Some(StatusCode::UNAUTHORIZED));
        }
        member.put().await.expect("the member still works");
    });
}

/// The bytes of an HTTP/2 connection that posts a hello.
fn connection() -> Vec<u8> {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        let length = u8::try_from(payload.len()).expect("the payload is short");
        [&[0, 0, length, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let settings = frame(4, 0, 0, &[0, 4, 0, 1, 0, 0]);
    let headers = b"\x83\x86\x44\x06/hello\x41\x04peer";
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    [preface, settings, frame(1, 4, 1, headers), frame(0, 1, 1, &pack(&hello()))].concat()
}

#[test]
fn mutated_http2_connections_are_closed_in_time() {
    fuzz(20, async |mutator| {
        let member = TestMember::follower().await;
        let mut streams = Vec::new();
        for _ in 0..20 {
            let bytes = (0..=mutator.below(3)).fold(connection(), |bytes, _| mutator.bytes(bytes));
            let mut stream = member.connect();
            stream.write_all(&bytes).await.expect("the bytes fit into the buffer");
            streams.push(stream);
        }
        for mut stream in streams {
            let closed =
                tokio::time::timeout(Duration::from_secs(6), stream.read_to_end(&mut Vec::new())).await;
            assert!(closed.is_ok(), "a connection without a handshake stays open");
        }
        let status = RawClient::authenticated(&member).await.status("/ask", pack(&PeerRequest::Status)).await;
        assert_eq!(status, Some(StatusCode::OK));
    });
}
