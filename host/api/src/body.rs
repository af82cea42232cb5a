//! Reads request bodies within size and time limits, and parses them as JSON or as a workflow document.

use std::time::Duration;

use axum::{
    body::{Body, Bytes},
    extract::{FromRequest, Request},
    http::{HeaderMap, StatusCode, header},
};
use http_body_util::BodyExt;
use kailash_core::{Error, ErrorKind, Retry, format::Syntax};
use serde::de::DeserializeOwned;

use crate::{problem::Problem, state::App};

/// How much of a rejected body is still read and discarded, and for how long.
const MAX_DISCARD_BYTES: usize = 1 << 20;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// A raw request body with its media type.
pub(crate) struct RequestBody {
    pub(crate) bytes: Bytes,
    media_type: MediaType,
}

/// The media types that the API distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MediaType {
    Json,
    Yaml,
    Other,
}

impl MediaType {
    fn from_headers(headers: &HeaderMap) -> Self {
        let media_type = headers
            .get(header::CONTENT_TYPE)
            .and_then(|media_type| media_type.to_str().ok())
            .unwrap_or_default();
        let media_type = media_type.split(';').next().unwrap_or_default().trim();
        let is_one_of = |names: &[&str]| names.iter().any(|name| media_type.eq_ignore_ascii_case(name));
        match media_type {
            _ if is_one_of(&["application/json"]) => Self::Json,
            _ if is_one_of(&["application/yaml", "application/x-yaml", "text/yaml"]) => Self::Yaml,
            _ => Self::Other,
        }
    }
}

impl FromRequest<App> for RequestBody {
    type Rejection = Problem;

    async fn from_request(request: Request, app: &App) -> Result<Self, Problem> {
        Self::read(request, app, None).await
    }
}

impl RequestBody {
    /// Reads a body of at most `fixed_limit` bytes, or else `http.max_body_bytes`.
    pub(crate) async fn read(
        request: Request,
        app: &App,
        fixed_limit: Option<usize>,
    ) -> Result<Self, Problem> {
        let section = &app.0.config;
        let max_bytes = fixed_limit.unwrap_or(section.max_body_bytes);
        let is_fixed = fixed_limit.is_some();
        let media_type = MediaType::from_headers(request.headers());
        let declared = request.headers().get(header::CONTENT_LENGTH);
        let declared = declared.and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
        if declared.is_some_and(|length| length > max_bytes) {
            // A client that waits for `100 Continue` has not sent a body yet.
            if !request.headers().contains_key(header::EXPECT) {
                discard(request.into_body()).await;
            }
            return Err(too_large(max_bytes, is_fixed));
        }
        let limit = Duration::from_secs(section.body_timeout_s);
        let result = tokio::time::timeout(limit, read_body(request.into_body(), max_bytes, is_fixed)).await;
        let timed_out = |_| {
            let message = format!("the request body did not arrive within {} s", limit.as_secs());
            Problem::from(
                Error::new(ErrorKind::Timeout, "http.slow", message).with_hint("raise `http.body_timeout_s`"),
            )
            .with_status(StatusCode::REQUEST_TIMEOUT)
        };
        Ok(Self { bytes: result.map_err(timed_out)??, media_type })
    }
}

async fn read_body(mut body: Body, limit: usize, is_fixed: bool) -> Result<Bytes, Problem> {
    let mut first = Bytes::new();
    let mut joined = Vec::new();
    while let Some(frame) = body.frame().await {
        let incomplete = |_| Problem::from(Error::invalid("http.body", "the request body is incomplete"));
        let Ok(data) = frame.map_err(incomplete)?.into_data() else { continue };
        if first.len().max(joined.len()) + data.len() > limit {
            discard(body).await;
            return Err(too_large(limit, is_fixed));
        }
        match (first.is_empty(), joined.is_empty()) {
            (true, _) => first = data,
            (false, true) => joined = [first.as_ref(), data.as_ref()].concat(),
            (false, false) => joined.extend_from_slice(&data),
        }
    }
    Ok(if joined.is_empty() { first } else { joined.into() })
}

/// Drains part of a rejected body. A client that is still sending when the connection closes may miss the response.
pub(crate) async fn discard(mut body: Body) {
    let drain = async {
        let mut remaining = MAX_DISCARD_BYTES;
        while let Some(Ok(frame)) = body.frame().await {
            let length = frame.data_ref().map_or(0, Bytes::len);
            match remaining.checked_sub(length) {
                Some(rest) => remaining = rest,
                None => return,
            }
        }
    };
    drop(tokio::time::timeout(DISCARD_TIMEOUT, drain).await);
}

fn too_large(limit: usize, is_fixed: bool) -> Problem {
    let message = format!("the request body is larger than {limit} bytes");
    let error = Error::new(ErrorKind::Limit, "http.body_size", message).with_retry(Retry::Never);
    let error = if is_fixed {
        error.with_fixed_limit("send less at once")
    } else {
        error.with_hint("send less at once, or raise `http.max_body_bytes`")
    };
    Problem::from(error).with_status(StatusCode::PAYLOAD_TOO_LARGE)
}

impl RequestBody {
    /// Parses the body as JSON. Accepts only `application/json`, because any website can send other types without a
    /// CORS preflight.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        // serde would accept an array as the fields of a struct in order.
        if self.media_type == MediaType::Json && self.bytes.trim_ascii_start().first() != Some(&b'{') {
            return Err(Error::invalid("http.json", "the request body must be a JSON object").into());
        }
        self.any_json()
    }

    /// Like [`json`](Self::json), for a body that need not be an object.
    pub(crate) fn any_json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        if self.media_type != MediaType::Json {
            return Err(unsupported_media_type("application/json"));
        }
        serde_json::from_slice(&self.bytes).map_err(|_| self.json_error::<T>().into())
    }

    /// Parses invalid JSON a second time to report the location of the error.
    fn json_error<T: DeserializeOwned>(&self) -> Error {
        let mut reader = serde_json::Deserializer::from_slice(&self.bytes);
        match serde_path_to_error::deserialize::<_, T>(&mut reader) {
            Ok(_) => Error::invalid("http.json", "unexpected data after the JSON value"),
            Err(error) => {
                let location = match error.path().to_string().as_str() {
                    "." => format!("line {} column {}", error.inner().line(), error.inner().column()),
                    path => path.to_owned(),
                };
                let text = error.into_inner().to_string();
                let message = text.split(" at line ").next().unwrap_or(&text).to_owned();
                Error::invalid("http.json", message).at(location)
            }
        }
    }

    /// Returns the body as the text of a workflow document, with its syntax.
    pub(crate) fn document(&self) -> Result<(&str, Syntax), Problem> {
        let syntax = match self.media_type {
            MediaType::Json => Syntax::Json,
            MediaType::Yaml => Syntax::Yaml,
            MediaType::Other => return Err(unsupported_media_type("application/json or application/yaml")),
        };
        let text = std::str::from_utf8(&self.bytes);
        Ok((text.map_err(|_| Error::invalid("http.utf8", "the request body is not valid UTF-8"))?, syntax))
    }
}

fn unsupported_media_type(expected: &str) -> Problem {
    let error = Error::invalid("http.media", format!("the request body must be {expected}"));
    Problem::from(error.with_hint("send a matching Content-Type"))
        .with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
}
