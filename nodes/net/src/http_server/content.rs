//! Converts an HTTP request to the item that the flow receives.

use axum::{
    body::{Bytes, HttpBody},
    extract::{DefaultBodyLimit, FromRequest, Request},
    http::{StatusCode, header::CONTENT_TYPE},
};
use kailash_core::{Error, ErrorKind, Map, Result, Retry, Value, json::without_closing_zeros};

use super::form;
use crate::{
    charset,
    gateway::web::problem::HttpProblem,
    http::{
        compression::decompress,
        parts::{essence, is_json},
    },
};

/// Returns the method, path, query and body of `request` as a map.
///
/// # Errors
/// As [`read_body`]; 422, codes `requests.json`, `requests.form` and `http.compression`.
pub(super) async fn parse_request(mut request: Request, max_bytes: usize) -> Result<Map, HttpProblem> {
    let mut headers = std::mem::take(request.headers_mut());
    let mut fields = Map::with_capacity(4);
    fields.insert("method", request.method().as_str());
    fields.insert("path", request.uri().path());
    fields.insert("query", form::parse_urlencoded(request.uri().query().unwrap_or_default().as_bytes(), ""));
    let body = read_body(request, max_bytes).await?;
    let body = decompress(body, &mut headers, max_bytes, None)?.ok_or_else(|| too_large(max_bytes))?;
    let media_type = headers.get(CONTENT_TYPE).and_then(|media_type| media_type.to_str().ok());
    fields.insert("body", decode_body(body, media_type.unwrap_or_default()).await?);
    Ok(fields)
}

/// Reads the body of `request`.
///
/// # Errors
/// 413, code `requests.size`, if it exceeds `max_bytes`; 422, code `requests.body`, if it is incomplete.
pub(super) async fn read_body(mut request: Request, max_bytes: usize) -> Result<Bytes, HttpProblem> {
    // If the declared length is too large, reject the request without reading the body.
    if request.body().size_hint().lower() > max_bytes as u64 {
        return Err(too_large(max_bytes));
    }
    DefaultBodyLimit::max(max_bytes).apply(&mut request);
    Bytes::from_request(request, &()).await.map_err(|error| match error.status() {
        StatusCode::PAYLOAD_TOO_LARGE => too_large(max_bytes),
        _ => Error::invalid("requests.body", "the body is incomplete").into(),
    })
}

fn too_large(max_bytes: usize) -> HttpProblem {
    let message = format!("the body exceeds {max_bytes} bytes");
    let error = Error::new(ErrorKind::Limit, "requests.size", message)
        .with_retry(Retry::Never)
        .with_hint("for a request, raise `max_bytes` of `HTTPRequests`; the limit of a reply is fixed");
    HttpProblem::from(error).with_status(StatusCode::PAYLOAD_TOO_LARGE)
}

/// Decodes a body as null (if empty), JSON, a form, text or bytes.
async fn decode_body(body: Bytes, media_type: &str) -> Result<Value> {
    if body.is_empty() {
        return Ok(Value::Null);
    }
    if is_json(media_type) {
        let text = charset::utf8_or_declared(&body, media_type);
        let invalid = |error| Error::invalid("requests.json", format!("the body is not JSON: {error}"));
        return Value::from_external_json(text.as_deref().map_or(&body[..], str::as_bytes)).map_err(invalid);
    }
    let trimmed = without_closing_zeros(&body).trim_ascii();
    match essence(media_type).as_str() {
        "application/x-www-form-urlencoded" if form::is_urlencoded(trimmed) => {
            Ok(form::parse_urlencoded(trimmed, media_type).into())
        }
        "multipart/form-data" => {
            form::parse_multipart(body, media_type).await.map(Value::from).map_err(|error| {
                Error::invalid("requests.form", format!("the body is not a multipart form: {error}"))
            })
        }
        _ => Ok(form::text_or_bytes(&body, media_type)),
    }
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
    async fn body_is_decoded_as_json_form_text_or_bytes() {
        for (media_type, body, expected) in [
            ("application/json; charset=utf-8", &b"{\"a\": [1]}"[..], value!({"a": [1]})),
            ("application/x-www-form-urlencoded", b"{\"a\": 1}", value!("{\"a\": 1}")),
            ("application/octet-stream", b"\xff\x00", Value::bytes(&b"\xff\x00"[..])),
            (
                "application/x-www-form-urlencoded",
                b"u=%B0C+%2B&a=1&a\r\n",
                value!({"u": "°C +", "a": ["1", ""]}),
            ),
            ("application/x-www-form-urlencoded", b"cpu,host=a v=1", value!("cpu,host=a v=1")),
            (
                "multipart/form-data; boundary=b",
                b"--b\r\nContent-Disposition: form-data; name=\"t\"\r\n\r\n21\r\n--b--\r\n",
                value!({"t": "21"}),
            ),
            ("application/json; charset=latin1", b"[\"\xb0\", nan]\0", value!(["°", null])),
            ("text/plain", b"93.5\0", value!("93.5")),
            ("application/octet-stream", b"A\0", value!("A\0")),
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
