//! Converts an HTTP request to the item that the flow receives.

use std::sync::Arc;

use axum::{
    body::{Bytes, HttpBody},
    extract::{DefaultBodyLimit, FromRequest, Query, Request},
    http::{StatusCode, Uri, header::CONTENT_TYPE},
};
use kailash_core::{Error, ErrorKind, Map, Result, Retry, Value};

use crate::{gateway::web::problem::HttpProblem, http::parts::is_json};

/// Returns the method, path, query and body of `request` as a map.
///
/// # Errors
/// As [`read_body`]; 422, code `requests.json`, for invalid JSON.
pub(super) async fn parse_request(request: Request, max_bytes: usize) -> Result<Map, HttpProblem> {
    let media_type = request.headers().get(CONTENT_TYPE).and_then(|media_type| media_type.to_str().ok());
    let is_json = media_type.is_some_and(is_json);
    let mut fields = Map::with_capacity(4);
    fields.insert("method", request.method().as_str());
    fields.insert("path", request.uri().path());
    fields.insert("query", parse_query(request.uri()));
    fields.insert("body", decode_body(read_body(request, max_bytes).await?, is_json)?);
    Ok(fields)
}

/// Reads the body of `request`.
///
/// # Errors
/// 413, code `requests.size`, if it exceeds `max_bytes`; 422, code `requests.body`, if it is incomplete.
pub(super) async fn read_body(mut request: Request, max_bytes: usize) -> Result<Bytes, HttpProblem> {
    let too_large = || {
        let message = format!("the body exceeds {max_bytes} bytes");
        let error = Error::new(ErrorKind::Limit, "requests.size", message)
            .with_retry(Retry::Never)
            .with_hint("for a request, raise `max_bytes` of `HTTPRequests`; the limit of a reply is fixed");
        HttpProblem::from(error).with_status(StatusCode::PAYLOAD_TOO_LARGE)
    };
    // If the declared length is too large, reject the request without reading the body.
    if request.body().size_hint().lower() > max_bytes as u64 {
        return Err(too_large());
    }
    DefaultBodyLimit::max(max_bytes).apply(&mut request);
    Bytes::from_request(request, &()).await.map_err(|error| match error.status() {
        StatusCode::PAYLOAD_TOO_LARGE => too_large(),
        _ => Error::invalid("requests.body", "the body is incomplete").into(),
    })
}

/// Parses the query parameters as strings. A repeated parameter becomes a list.
fn parse_query(uri: &Uri) -> Map {
    // Cannot fail: every query parses as pairs of strings.
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri).unwrap_or_default();
    let mut query = Map::with_capacity(pairs.len());
    for (name, text) in pairs {
        match query.get_mut(&name) {
            Some(Value::List(texts)) => Arc::make_mut(texts).push(text.into()),
            Some(first) => *first = Value::list(vec![std::mem::take(first), text.into()]),
            None => drop(query.insert(name, text)),
        }
    }
    query
}

/// Decodes a body as null (if empty), JSON, text or bytes.
fn decode_body(body: Bytes, is_json: bool) -> Result<Value> {
    if body.is_empty() {
        return Ok(Value::Null);
    }
    if is_json {
        let invalid = |error| Error::invalid("requests.json", format!("the body is not JSON: {error}"));
        return Value::from_external_json(&body).map_err(invalid);
    }
    let text = std::str::from_utf8(&body).ok().map(Value::from);
    Ok(text.unwrap_or_else(|| Value::bytes(body)))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use kailash_core::value;

    use super::*;

    async fn parse(uri: &str, media_type: &str, body: &'static [u8]) -> Result<Map, HttpProblem> {
        let request = Request::post(uri).header(CONTENT_TYPE, media_type).body(Body::from(body)).unwrap();
        parse_request(request, 100).await
    }

    #[tokio::test]
    async fn body_is_decoded_as_json_text_or_bytes() {
        for (media_type, body, expected) in [
            ("application/json; charset=utf-8", &b"{\"a\": [1]}"[..], value!({"a": [1]})),
            ("application/x-www-form-urlencoded", b"{\"a\": 1}", value!("{\"a\": 1}")),
            ("application/octet-stream", b"\xff\x00", Value::bytes(&b"\xff\x00"[..])),
            ("application/json", b"", value!(null)),
        ] {
            let fields = parse("/", media_type, body).await.ok().unwrap();
            assert_eq!(fields.get("body"), Some(&expected), "{media_type}");
        }
        assert!(parse("/", "application/json", b"{\"a\":").await.is_err());
    }

    #[tokio::test]
    async fn repeated_query_parameter_becomes_a_list() {
        let fields = parse("/a/b?x=1&y=%C3%BC+&x=2&x=3", "", b"").await.ok().unwrap();
        assert_eq!(fields.get("path"), Some(&value!("/a/b")));
        assert_eq!(fields.get("query"), Some(&value!({"x": ["1", "2", "3"], "y": "ü "})));
    }
}
