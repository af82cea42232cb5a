//! Receives an artifact, whole or in ranges, in constant memory.
//!
//! ```text
//! PUT                                   the whole content       201, or 200 if the host has it
//! PUT  Content-Range: bytes */LEN       no body                 202 with the offset at which to continue
//! PUT  Content-Range: bytes A-B/LEN     from that offset on     202, and 201 after the last byte
//! ```

use std::time::Duration;

use axum::{
    body::{Body, HttpBody},
    extract::{Request, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use http_body_util::BodyExt;
use kailash_core::{
    Error, ErrorKind, Result,
    artifact::{ArtifactHash, ArtifactInfo, ArtifactPart, PartInfo},
};
use kailash_host_base::{artifacts::UploadStart, keys::Scope::Manage};
use kailash_runtime::task;
use serde_json::json;
use tokio::time::Instant;

use super::{
    OCTET_STREAM, SIGNATURE_DESCRIPTION, find, hash_in_path,
    headers::{ContentRange, check_preconditions, entity_tag, read_signature},
    signature_schemas,
};
use crate::{
    access::Visibility::WholeHost,
    audit::Audit,
    body::discard,
    caller::Caller,
    openapi::{Operation, problem_schema, remove},
    path::PathParams,
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
    streams::StreamPermit,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::put("/artifacts/{hash}", put)
            .access(Manage, WholeHost)
            .audit(Audit::Upload)
            .describe(describe),
    ]
}

const UPLOAD_DESCRIPTION: &str = "\
The host keeps the bytes of an interrupted upload, also across a restart. A body that starts at byte 0 replaces \
them. The signature is checked before any byte is stored, so each request of an upload carries it. An unacceptable \
one returns 403.";

const RANGE_DESCRIPTION: &str = "\
`bytes FIRST-LAST/LENGTH` for a range, or `bytes */LENGTH` without a body to ask for the offset. Without it, the \
body is the whole content.";

fn describe(mut api: Operation) -> Operation {
    let [signer, signature] = signature_schemas(&mut api);
    let range = json!({ "type": "string", "pattern": "^[Bb][Yy][Tt][Ee][Ss] ([0-9]+-[0-9]+|\\*)/[0-9]+$" });
    let mut conflict = problem_schema();
    conflict["properties"]["offset"] =
        json!({ "type": "integer", "minimum": 0, "description": "The number of bytes that the host has." });
    let conflict = api.define("ArtifactConflict", conflict);
    api = api
        .named("putArtifact", "Upload an artifact, or resume its upload")
        .description(UPLOAD_DESCRIPTION)
        .with(hash_in_path)
        .parameter("header", "Content-Range", RANGE_DESCRIPTION, range)
        .parameter("header", "Kailash-Signer", "One of `artifacts.trusted_keys`.", signer)
        .parameter("header", "Kailash-Signature", SIGNATURE_DESCRIPTION, signature)
        .body_as(OCTET_STREAM, json!({ "type": "string", "format": "binary" }))
        .body_optional()
        .returns::<ArtifactInfo>(200, "The host already has the artifact, and has stored the signature.")
        .returns::<ArtifactInfo>(201, "The artifact is checked and stored.")
        .header(201, "Location", "The path of the artifact.")
        .returns::<PartInfo>(202, "The upload is not complete: continue at `offset`.")
        .error(408, "The body stalled for `http.body_timeout_s`.")
        .error_as(409, "The range does not start at `offset`, or another upload of it is running.", conflict)
        .error(411, "The request has neither `Content-Length` nor `Content-Range`.")
        .error(413, "The artifact is larger than `artifacts.max_mb`.")
        .error(422, "The hash or the range is invalid, or the content has another hash or length.");
    // The body may have any media type.
    remove(&mut api.json["responses"], "415");
    api
}

/// How many bytes are collected for one write to the disk.
const WRITE_BYTES: usize = 512 << 10;

/// How many bytes must arrive within each `http.body_timeout_s`, so that a trickle cannot hold an upload forever.
const MIN_PROGRESS_BYTES: usize = 16 << 10;

async fn put(
    caller: Caller,
    State(app): State<App>,
    PathParams(hash): PathParams<String>,
    request: Request,
) -> Result<Response, Problem> {
    let hash = hash.parse()?;
    // A separate task keeps the received bytes even if the handler is dropped with its connection.
    let task = task::spawn(async move {
        let (head, body) = request.into_parts();
        let mut body = UploadBody { remaining: 0, body, is_unread: true };
        let response = receive(&app, &caller, hash, &head.headers, &mut body).await;
        // A client that waits for `100 Continue` has not sent its body.
        if !(body.is_unread && head.headers.contains_key(header::EXPECT)) {
            discard(body.body).await;
        }
        response
    });
    task.await.map_err(|error| Error::internal(error.to_string()))?
}

async fn receive(
    app: &App,
    caller: &Caller,
    hash: ArtifactHash,
    headers: &HeaderMap,
    body: &mut UploadBody,
) -> Result<Response, Problem> {
    let ContentRange { bytes, len } = announced_range(headers, body.body.size_hint().exact())?;
    body.remaining = bytes.as_ref().map_or(0, |bytes| bytes.end - bytes.start);
    check_preconditions(headers, find(app, hash).await?.map(|info| info.hash).as_ref())?;
    let permit = StreamPermit::acquire(app, caller)?;
    let artifacts = app.0.host.artifacts.clone();
    let signature = read_signature(headers)?;
    let start = bytes.map(|bytes| bytes.start);
    let begin = move || match artifacts.begin_upload(&hash, len, signature.as_ref())? {
        // The first byte starts the upload again, so that the bytes of an earlier one cannot make it fail.
        UploadStart::Part(earlier) if start == Some(0) && earlier.offset() > 0 => {
            earlier.discard()?;
            artifacts.begin_upload(&hash, len, signature.as_ref())
        }
        begun => Ok(begun),
    };
    let etag = [(header::ETAG, entity_tag(&hash))];
    let part = match task::blocking(begin).await.map_err(|error| admission_problem(&error))? {
        UploadStart::Stored(info) => return Ok((etag, json_response(StatusCode::OK, &info)?).into_response()),
        UploadStart::Part(part) => part,
    };
    // The part that the client resumes is gone. The new, empty one must not keep its reservation.
    if let Some(start) = start.filter(|start| *start > 0 && part.offset() == 0) {
        task::blocking(move || part.discard()).await?;
        return Err(misplaced(start, 0));
    }
    let (part, copied) = match start.filter(|start| *start != part.offset()) {
        Some(start) => {
            let problem = misplaced(start, part.offset());
            (part, Err(problem))
        }
        None => copy(app, &permit, body, part).await?,
    };
    let offset = part.offset();
    if copied.is_ok() && offset == len {
        let info = task::blocking(move || part.finish()).await?;
        let location = [(header::LOCATION, format!("/artifacts/{hash}"))];
        return Ok((etag, location, json_response(StatusCode::CREATED, &info)?).into_response());
    }
    let close = move || {
        drop(part);
        Ok(())
    };
    task::blocking(close).await?;
    copied.and_then(|()| json_response(StatusCode::ACCEPTED, &PartInfo::new(hash, len, offset)))
}

/// Returns which bytes the request has. `body_len` is `None` for a chunked body.
fn announced_range(headers: &HeaderMap, body_len: Option<u64>) -> Result<ContentRange, Problem> {
    let Some(value) = headers.get(header::CONTENT_RANGE) else {
        let unknown = || {
            let error = Error::invalid("artifact.length", "the length of the artifact is not announced");
            Problem::from(error.with_hint("send `Content-Length` or `Content-Range`"))
                .with_status(StatusCode::LENGTH_REQUIRED)
        };
        return body_len.map(|len| ContentRange { bytes: Some(0..len), len }).ok_or_else(unknown);
    };
    let range = ContentRange::parse(value).ok_or_else(|| {
        Error::invalid("artifact.range", "`Content-Range` is malformed, or ends after the length")
            .with_hint("send `bytes FIRST-LAST/LENGTH`, or `bytes */LENGTH` to ask for the offset")
    })?;
    let announced = range.bytes.as_ref().map_or(0, |bytes| bytes.end - bytes.start);
    if body_len.is_some_and(|len| len != announced) {
        return Err(wrong_body_length());
    }
    Ok(range)
}

fn wrong_body_length() -> Problem {
    let error = Error::invalid("artifact.length", "the length of the body differs from its `Content-Range`");
    error.with_hint("send exactly the announced bytes").into()
}

fn misplaced(start: u64, offset: u64) -> Problem {
    let message = format!("the range starts at byte {start}, but the host has {offset} bytes");
    let error = Error::new(ErrorKind::Conflict, "artifact.offset", message);
    Problem::from(error.with_hint("continue at `offset`")).with("offset", offset)
}

fn admission_problem(error: &Error) -> Problem {
    let problem = Problem::from(error);
    if error.code() == "artifact.too_large" {
        problem.with_status(StatusCode::PAYLOAD_TOO_LARGE)
    } else {
        problem
    }
}

/// Appends `body` to `part`, including what arrived before a failure. Returns the part, because closing it blocks.
async fn copy(
    app: &App,
    permit: &StreamPermit,
    body: &mut UploadBody,
    mut part: Box<dyn ArtifactPart>,
) -> Result<(Box<dyn ArtifactPart>, Result<(), Problem>)> {
    let timeout = Duration::from_secs(app.0.config.body_timeout_s);
    let mut expired = std::pin::pin!(permit.expired());
    loop {
        let mut block = Vec::new();
        let has_more = tokio::select! {
            biased;
            () = &mut expired => Err(interrupted(app)),
            has_more = body.fill(&mut block, timeout) => has_more,
        };
        let append = move || {
            let appended = part.append(&block);
            Ok((part, appended))
        };
        let appended;
        (part, appended) = task::blocking(append).await?;
        match appended.map_err(Problem::from).and(has_more) {
            Ok(true) => {}
            ended => return Ok((part, ended.map(drop))),
        }
    }
}

fn interrupted(app: &App) -> Problem {
    if app.0.stopping.is_cancelled() {
        let error = Error::new(ErrorKind::Unavailable, "host.stopping", "the host is shutting down");
        return error.with_hint("resume the upload after its restart").into();
    }
    let error = Error::new(ErrorKind::Denied, "key.none", "the caller is no longer authorised");
    Problem::from(error.with_hint("resume the upload with a valid API key"))
        .with_status(StatusCode::UNAUTHORIZED)
}

/// The body of an upload.
struct UploadBody {
    body: Body,
    /// How many announced bytes have not arrived.
    remaining: u64,
    is_unread: bool,
}

impl UploadBody {
    /// Reads into `block` until it is worth a write. Returns whether the body may have more.
    async fn fill(&mut self, block: &mut Vec<u8>, timeout: Duration) -> Result<bool, Problem> {
        self.is_unread = false;
        let mut deadline = Instant::now() + timeout;
        let mut len_at_progress = 0;
        while block.len() < WRITE_BYTES {
            let frame = tokio::time::timeout_at(deadline, self.body.frame()).await;
            let Some(frame) = frame.map_err(|_| stalled(timeout))? else {
                return if self.remaining == 0 { Ok(false) } else { Err(wrong_body_length()) };
            };
            let frame = frame.map_err(|_| Error::invalid("http.body", "the request body is incomplete"))?;
            let Ok(data) = frame.into_data() else { continue };
            self.remaining = self.remaining.checked_sub(data.len() as u64).ok_or_else(wrong_body_length)?;
            block.extend_from_slice(&data);
            if block.len() - len_at_progress >= MIN_PROGRESS_BYTES {
                deadline = Instant::now() + timeout;
                len_at_progress = block.len();
            }
        }
        Ok(true)
    }
}

fn stalled(timeout: Duration) -> Problem {
    let message =
        format!("less than {MIN_PROGRESS_BYTES} bytes of the body arrived in {} s", timeout.as_secs());
    let error = Error::new(ErrorKind::Timeout, "http.slow", message);
    Problem::from(error.with_hint("resume the upload; the received bytes are kept"))
        .with_status(StatusCode::REQUEST_TIMEOUT)
}
