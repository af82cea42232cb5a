//! Sends an artifact, or a range of it, in constant memory.

use std::{convert::Infallible, io::Read, ops::Range, time::Duration};

use axum::{
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{
    Error, Result,
    artifact::{ArtifactHash, missing_error},
    log::disk_error,
};
use kailash_host_base::keys::Scope;
use kailash_host_fleet::artifact_repair::ArtifactRepair;
use kailash_runtime::task;
use serde_json::json;
use tokio::sync::mpsc;

use super::{
    OCTET_STREAM, SIGNATURE_DESCRIPTION, find, hash_in_path,
    headers::{ContentRange, entity_tag, is_not_modified, requested_range, signature_headers},
    signature_schemas,
};
use crate::{
    access::Visibility::WholeHost, caller::Caller, openapi::Operation, path::PathParams, problem::Problem,
    route::Route, state::App, streams::StreamPermit,
};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/artifacts/{hash}", get).access(Scope::Read, WholeHost).describe(describe)]
}

fn describe(mut api: Operation) -> Operation {
    for (status, description) in [(200, "The content, as an attachment."), (206, "The range.")] {
        let [signer, signature] = signature_schemas(&mut api);
        api = api
            .returns_as(status, description, OCTET_STREAM, json!({ "type": "string", "format": "binary" }))
            .header(status, "ETag", "The hash in double quotes.")
            .optional_header(status, "Kailash-Signer", "The Ed25519 public key of the signer.", signer)
            .optional_header(status, "Kailash-Signature", SIGNATURE_DESCRIPTION, signature);
    }
    let text = || json!({ "type": "string" });
    api.named("getArtifact", "Download an artifact, or a range of it")
        .description("The host does not check the content while it sends it: compare its hash.")
        .with(hash_in_path)
        .parameter("header", "Range", "One range, such as `bytes=1024-`. Other values are ignored.", text())
        .parameter("header", "If-Range", "`Range` applies only if this is the entity tag.", text())
        .header(206, "Content-Range", "`bytes FIRST-LAST/LENGTH`")
        .returns_empty(304, "`If-None-Match` lists the artifact.")
        .error(404, "There is no such artifact.")
        .error(416, "The range is outside the content.")
        .header(416, "Content-Range", "`bytes */LENGTH`")
}

/// How many bytes are read from the disk at a time.
const READ_BYTES: u64 = 512 << 10;

/// How many bytes the client must accept within each `http.body_timeout_s`.
const FRAME_BYTES: usize = 64 << 10;

/// The size up to which any download checks the artifact. A short range must not make the host read a large file.
const SMALL_BYTES: u64 = 16 << 20;

/// How long a download waits for the check and the repair of its artifact.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(3);

type FrameSender = mpsc::Sender<Result<Bytes, Infallible>>;

/// Also serves `HEAD`.
async fn get(
    caller: Caller,
    State(app): State<App>,
    PathParams(hash): PathParams<String>,
    method: Method,
    request: HeaderMap,
) -> Result<Response, Problem> {
    let hash: ArtifactHash = hash.parse()?;
    let mut info = find(&app, hash).await?.ok_or_else(|| missing_error(&hash))?;
    // A cache must ask again, because the key may be revoked or the artifact deleted.
    let caching =
        [(header::ETAG, entity_tag(&hash)), (header::CACHE_CONTROL, "private, no-cache".to_owned())];
    if is_not_modified(&request, Some(&hash))? {
        return Ok((StatusCode::NOT_MODIFIED, caching).into_response());
    }
    let is_get = method == Method::GET;
    let is_whole = requested_range(&request, &hash, info.len).is_none_or(|range| range == (0..info.len));
    if is_get
        && (is_whole || info.len <= SMALL_BYTES)
        && let Some(repair) = app.0.host.service::<ArtifactRepair>()
    {
        drop(tokio::time::timeout(REPAIR_TIMEOUT, repair.check(hash)).await);
        // The damage may have changed the length.
        info = find(&app, hash).await?.ok_or_else(|| missing_error(&hash))?;
    }
    let len = info.len;
    let range = requested_range(&request, &hash, len).filter(|_| is_get);
    if range.as_ref().is_some_and(Range::is_empty) {
        return Ok(unsatisfiable(len));
    }
    let status = if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let content_range = range
        .clone()
        .map(|bytes| [(header::CONTENT_RANGE, ContentRange { bytes: Some(bytes), len }.to_string())]);
    let bytes = range.unwrap_or(0..len);
    // The content comes from users, so a browser must never render it in the origin of the host.
    let content = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{hash}\"")),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        (header::CONTENT_LENGTH, (bytes.end - bytes.start).to_string()),
    ];
    let body = if is_get { stream(&app, caller, hash, bytes).await? } else { Body::empty() };
    Ok((status, caching, content, content_range, signature_headers(info.signature.as_ref()), body)
        .into_response())
}

fn unsatisfiable(len: u64) -> Response {
    let error =
        Error::invalid("artifact.range", format!("the range is outside the {len} bytes of the artifact"));
    let problem = Problem::from(error.with_hint("ask for bytes below the length"));
    let content_range = [(header::CONTENT_RANGE, ContentRange { bytes: None, len }.to_string())];
    (content_range, problem.with_status(StatusCode::RANGE_NOT_SATISFIABLE)).into_response()
}

async fn stream(app: &App, caller: Caller, hash: ArtifactHash, bytes: Range<u64>) -> Result<Body, Problem> {
    let permit = StreamPermit::acquire(app, &caller)?;
    let store = app.0.host.artifacts.store()?;
    let Range { start, end } = bytes;
    let reader = task::blocking(move || store.read(&hash, start)).await?;
    let (frames, mut receiver) = mpsc::channel(2);
    let timeout = Duration::from_secs(app.0.config.body_timeout_s);
    // A separate task, because a body is not polled while its client does not read.
    task::spawn(async move {
        let must_close = tokio::select! {
            biased;
            sent = send(reader, end - start, &frames, timeout) => {
                !sent.inspect_err(|error| tracing::warn!(
                    target: "kailash::http::artifacts::download",
                    %hash,
                    %error,
                    "cannot send an artifact"
                )).unwrap_or(false)
            }
            () = permit.expired() => true,
        };
        if must_close {
            caller.connection.abort();
        }
    });
    Ok(Body::from_stream(futures_util::stream::poll_fn(move |task| receiver.poll_recv(task))))
}

/// Sends `remaining` bytes of `reader`. Returns whether the client has accepted all of them.
async fn send(
    mut reader: Box<dyn Read + Send>,
    mut remaining: u64,
    frames: &FrameSender,
    timeout: Duration,
) -> Result<bool> {
    while remaining > 0 {
        let count = remaining.min(READ_BYTES);
        remaining -= count;
        let read = move || {
            let mut block = vec![0; count as usize];
            reader.read_exact(&mut block).map_err(|error| disk_error(&error, "reading the content"))?;
            Ok((reader, Bytes::from(block)))
        };
        let block;
        (reader, block) = task::blocking(read).await?;
        for frame in block.chunks(FRAME_BYTES) {
            if frames.send_timeout(Ok(block.slice_ref(frame)), timeout).await.is_err() {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
