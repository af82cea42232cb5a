//! Writing artifacts: interruptions, checksums, signatures and limits.

use kailash_core::artifact::{ArtifactHash, ArtifactSignature};
use kailash_host_base::artifacts::SigningKey;
use reqwest::{Method, RequestBuilder};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{content, outcome, put, route, send};
use crate::testing::{TestServer, wait_until};

fn put_range(server: &TestServer, content: &[u8], start: usize, end: usize) -> RequestBuilder {
    let range = format!("bytes {start}-{}/{}", end - 1, content.len());
    server
        .request(Method::PUT, &route(content))
        .header("content-range", range)
        .body(content[start..end].to_vec())
}

fn ask_offset(server: &TestServer, path: &str, len: usize) -> RequestBuilder {
    server.request(Method::PUT, path).header("content-range", format!("bytes */{len}"))
}

/// Starts an upload of all of `content`, and sends only its first `sent` bytes.
async fn start_upload(server: &TestServer, content: &[u8], sent: usize) -> TcpStream {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let path = route(content);
    let len = content.len();
    let head = format!("PUT {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len}\r\n\r\n");
    stream.write_all(&[head.as_bytes(), &content[..sent]].concat()).await.unwrap();
    stream
}

async fn wait_for_part(server: &TestServer, offset: u64) {
    let store = server.host.artifacts.store().unwrap();
    wait_until(|| store.parts().unwrap().first().is_some_and(|part| part.offset == offset)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_upload_resumes_after_a_restart() {
    let server = TestServer::new().await;
    let content = content(900_000);
    let path = route(&content);
    assert!(!server.host.config.host.data.join("artifacts").exists(), "the first upload creates the folder");
    let mut stream = start_upload(&server, &content, 600_000).await;
    wait_for_part(&server, 0).await;
    assert_eq!(outcome(ask_offset(&server, &path, 900_000)).await, "409 artifact.busy");
    assert_eq!(outcome(server.request(Method::DELETE, &path)).await, "409 artifact.busy");
    stream.shutdown().await.unwrap();
    wait_for_part(&server, 600_000).await;
    drop(stream);

    let server = server.restarted(&[]).await;
    let upload =
        |offset: u64| json!({ "hash": ArtifactHash::of(&content), "len": 900_000, "offset": offset });
    assert_eq!(send(ask_offset(&server, &path, 900_000)).await, (202, upload(600_000)));
    assert_eq!(server.get("/artifacts").await.1["uploads"], json!([upload(600_000)]));
    assert_eq!(outcome(server.request(Method::GET, &path)).await, "404 artifact.missing");
    let (status, gap) = send(put_range(&server, &content, 700_000, 700_010)).await;
    assert_eq!((status, &gap["code"], &gap["offset"]), (409, &json!("artifact.offset"), &json!(600_000)));
    assert_eq!(send(put_range(&server, &content, 600_000, 700_000)).await, (202, upload(700_000)));
    assert_eq!(outcome(put_range(&server, &content, 700_000, 900_000)).await, "201");
    assert_eq!(outcome(ask_offset(&server, &path, 900_000)).await, "200");
    assert!(server.request(Method::GET, &path).send().await.unwrap().bytes().await.unwrap() == content);
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_upload_is_cut_off_and_keeps_its_bytes() {
    let server = TestServer::with(&["http.body_timeout_s=1"]).await;
    let content = content(1000);
    let mut stream = start_upload(&server, &content, 400).await;
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 408");
    assert_eq!(outcome(put_range(&server, &content, 400, 1000)).await, "201");
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_content_and_excess_are_refused() {
    let server =
        TestServer::with(&["artifacts.max_mb=1", "artifacts.max_total_mb=2", "artifacts.max_parts=3"]).await;
    let forged = || server.request(Method::PUT, &route(b"right"));
    assert_eq!(outcome(forged().body("wrong")).await, "422 artifact.checksum");
    assert_eq!(server.get("/artifacts").await.1, json!({ "artifacts": [], "next": null, "uploads": [] }));
    assert_eq!(
        outcome(forged().header("content-range", "bytes 0-5/5").body("right!")).await,
        "422 artifact.range"
    );
    assert_eq!(
        outcome(forged().header("content-range", "bytes 0-1/5").body("right")).await,
        "422 artifact.length"
    );
    let chunked = || reqwest::Body::wrap_stream(futures_util::stream::iter([std::io::Result::Ok("right")]));
    assert_eq!(outcome(forged().body(chunked())).await, "411 artifact.length");
    assert_eq!(
        outcome(forged().header("content-range", "bytes 0-1/5").body(chunked())).await,
        "422 artifact.length"
    );
    assert_eq!(outcome(forged().header("content-range", "bytes 0-1/5").body("xx")).await, "202");
    assert_eq!(outcome(put(&server, b"right")).await, "201", "a whole upload replaces wrong bytes");

    let reserve = |name: &[u8], len| outcome(ask_offset(&server, &route(name), len));
    assert_eq!(reserve(b"a", (1 << 20) + 1).await, "413 artifact.too_large");
    assert_eq!(reserve(b"a", 1 << 20).await, "202");
    assert_eq!(reserve(b"b", 1 << 20).await, "429 artifact.full");
    assert_eq!([reserve(b"b", 1).await, reserve(b"c", 1).await], ["202", "202"]);
    assert_eq!(reserve(b"d", 1).await, "429 artifact.parts");
    assert_eq!(outcome(server.request(Method::DELETE, &route(b"a"))).await, "204");
    assert_eq!(reserve(b"d", 1 << 20).await, "202");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_trusted_signature_stores_any_byte() {
    let [trusted, successor, stranger] =
        [(); 3].map(|()| SigningKey::generate_text().unwrap().parse::<SigningKey>().unwrap());
    let keys =
        format!("artifacts.trusted_keys=[\"{}\", \"{}\"]", trusted.public_key(), successor.public_key());
    let server = TestServer::with(&[keys.as_str(), "artifacts.require_signature=true"]).await;
    let hash = ArtifactHash::of(b"model");
    let signed = |ArtifactSignature { key, signature }| {
        put(&server, b"model")
            .header("kailash-signer", key.as_str())
            .header("kailash-signature", signature.as_str())
    };
    assert_eq!(outcome(put(&server, b"model")).await, "403 artifact.unsigned");
    assert_eq!(outcome(signed(stranger.sign(&hash, 5))).await, "403 artifact.untrusted");
    let impersonated = ArtifactSignature { key: trusted.public_key().into(), ..stranger.sign(&hash, 5) };
    for wrong in [impersonated, trusted.sign(&hash, 6), trusted.sign(&ArtifactHash::of(b"other"), 5)] {
        assert_eq!(outcome(signed(wrong)).await, "403 artifact.signature");
    }
    let half = put(&server, b"model").header("kailash-signer", trusted.public_key());
    assert_eq!(outcome(half).await, "403 artifact.signature");
    assert!(!server.host.config.host.data.join("artifacts").exists());

    for (key, expected) in [(&trusted, 201), (&successor, 200)] {
        let signature = key.sign(&hash, 5);
        let (status, body) = send(signed(signature.clone())).await;
        assert_eq!((status, &body["signature"]), (expected, &json!(signature)));
        let response = server.request(Method::GET, &route(b"model")).send().await.unwrap();
        assert_eq!(response.headers()["kailash-signature"], signature.signature.as_str());
    }
}
