//! Parses and validates the parts of a request: method, URL, query, headers and body.

use bytes::Bytes;
use kailash_core::{Error, Map, Path, Result, Text, Value};
use reqwest::{
    Method, Url,
    header::{
        CONNECTION, CONTENT_LENGTH, HOST, HeaderMap, HeaderName, HeaderValue, TRANSFER_ENCODING, UPGRADE,
    },
};

/// Parses a method name, ignoring case.
pub(super) fn parse_method(name: &str) -> Result<Method> {
    let supported = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    let upper = name.to_ascii_uppercase();
    supported
        .contains(&upper.as_str())
        .then(|| Method::from_bytes(upper.as_bytes()).ok())
        .flatten()
        .ok_or_else(|| {
            Error::invalid("http.method", format!("unknown method `{name}`"))
                .with_hint(format!("one of: {}", supported.join(" ")))
        })
}

/// Parses an http or https URL.
pub fn parse_url(text: &str) -> Result<Url> {
    let invalid =
        |message: String| Error::invalid("http.url", message).with_hint("write it as https://host/path");
    let url = Url::parse(text.trim()).map_err(|error| invalid(format!("invalid URL: {error}")))?;
    match url.scheme() {
        "http" | "https" => Ok(url),
        other => Err(invalid(format!("`{other}` is not http or https"))),
    }
}

/// Adds query parameters. A list repeats its parameter, and null omits it.
pub(super) fn add_params(url: &mut Url, params: &Map) -> Result<()> {
    if params.is_empty() {
        return Ok(());
    }
    let mut query = url.query_pairs_mut();
    for (name, value) in params {
        let single = std::slice::from_ref(value);
        for value in value.as_list().unwrap_or(single) {
            if let Some(text) =
                scalar_text(value, || Error::invalid("http.params", format!("parameter `{name}`")))?
            {
                query.append_pair(name, &text);
            }
        }
    }
    Ok(())
}

/// Converts `map` to headers. A list repeats its header.
pub(super) fn header_map(map: &Map) -> Result<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(map.len());
    for (name, value) in map {
        let header = HeaderName::try_from(name.as_str())
            .map_err(|_| Error::invalid("http.header", format!("`{name}` is not a valid header name")))?;
        if [CONTENT_LENGTH, TRANSFER_ENCODING, HOST, CONNECTION, UPGRADE].contains(&header) {
            let message = format!("header `{name}` is set automatically and cannot be overridden");
            return Err(Error::invalid("http.header", message));
        }
        for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            let invalid = || Error::invalid("http.header", format!("header `{name}`"));
            let Some(text) = scalar_text(value, invalid)? else { continue };
            let value = HeaderValue::try_from(text.as_str()).map_err(|_| {
                Error::invalid("http.header", format!("header `{name}` contains invalid characters"))
            })?;
            headers.append(&header, value);
        }
    }
    Ok(headers)
}

/// Formats a scalar value as text. Returns `None` for null.
pub(super) fn scalar_text(value: &Value, invalid: impl Fn() -> Error) -> Result<Option<String>> {
    match value {
        Value::Null => Ok(None),
        Value::Str(text) => Ok(Some(text.to_string())),
        Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => value.to_json().map(Some),
        other => {
            let invalid = invalid();
            let message = format!("{} must be text or a number, not {}", invalid.message(), other.kind());
            Err(Error::new(invalid.kind(), invalid.code().to_owned(), message))
        }
    }
}

/// Encodes `body` and returns it with its media type. Text and bytes are unchanged; all other values become JSON.
pub(crate) fn encode_body(body: Value) -> Result<(&'static str, Bytes)> {
    match body {
        Value::Str(text) => Ok(("text/plain; charset=utf-8", Bytes::from(text.as_bytes().to_vec()))),
        Value::Bytes(bytes) => Ok(("application/octet-stream", (*bytes).clone())),
        other => encode_json(&other),
    }
}

/// Encodes `data` as JSON and returns it with its media type.
pub(super) fn encode_json(data: &Value) -> Result<(&'static str, Bytes)> {
    let text = data.to_json().map_err(|error| Error::invalid("http.body", error.message()))?;
    Ok(("application/json", Bytes::from(text)))
}

/// Returns whether `media_type` is JSON (RFC 6839, 3.1), including the names used before its registration.
pub(crate) fn is_json(media_type: &str) -> bool {
    let essence = essence(media_type);
    ["application/json", "text/json", "application/x-json"].contains(&essence.as_str())
        || essence.ends_with("+json")
}

/// Returns `media_type` in lower case, without its parameters.
pub(crate) fn essence(media_type: &str) -> String {
    media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// Percent-encodes everything except letters, digits and `-._~` (RFC 3986, 2.1 and 2.3).
pub(super) fn percent_encode(text: &str) -> String {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.extend([
                '%',
                char::from(HEX[usize::from(byte >> 4)]),
                char::from(HEX[usize::from(byte & 15)]),
            ]);
        }
    }
    encoded
}

/// Parses a dot path. The empty path selects the value itself.
pub(super) fn dot_path(text: &str) -> Path {
    Path::new(Path::parse(text).segments().map(Text::as_str).filter(|segment| !segment.is_empty()))
}
