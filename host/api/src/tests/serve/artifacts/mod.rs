//! Artifacts: downloads, resumable uploads, signatures and limits.

mod downloads;
mod uploads;

use kailash_core::artifact::ArtifactHash;
use reqwest::{Method, RequestBuilder};
use serde_json::Value as Json;

use crate::testing::{TestServer, read_response};

/// Returns `len` bytes without a short period, so that a misplaced range changes them.
fn content(len: usize) -> Vec<u8> {
    (0..len as u64).map(|index| (index.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56) as u8).collect()
}

fn route(content: &[u8]) -> String {
    format!("/artifacts/{}", ArtifactHash::of(content))
}

fn put(server: &TestServer, content: &[u8]) -> RequestBuilder {
    server.request(Method::PUT, &route(content)).body(content.to_vec())
}

/// Returns the status and the JSON of the response.
async fn send(request: RequestBuilder) -> (u16, Json) {
    let (status, body) = read_response(request.send().await.unwrap()).await;
    (status.as_u16(), body)
}

/// Returns the status and the error code of the response, such as `404 artifact.missing`.
async fn outcome(request: RequestBuilder) -> String {
    let (status, body) = send(request).await;
    format!("{status} {}", body["code"].as_str().unwrap_or_default()).trim_end().to_owned()
}
