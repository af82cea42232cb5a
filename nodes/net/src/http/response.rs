//! Reads a response and converts it to the outputs of a node.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use encoding_rs::Encoding;
use kailash_core::{
    Error, ErrorKind, Map, Reservation, Result, Retry, Value, node::Context, secrets::mask_text,
};
use reqwest::{
    Response, StatusCode, Url,
    header::{CONTENT_TYPE, HeaderMap, SET_COOKIE},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::IgnoredAny};

use super::{
    error::{self, from_reqwest, redacted_url},
    parts::{essence, is_json},
    s3, throttling,
};
use crate::charset;

/// How much of a refusal's body is read for its reason, and how much of that an error quotes.
const MAX_REASON_BYTES: usize = 4096;
const MAX_REASON_CHARS: usize = 200;

/// The format in which a response body is decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResponseFormat {
    /// By media type: JSON, else text, else bytes. Invalid JSON is returned as text, but truncated JSON is an error.
    /// Text that is invalid in its character set is returned as bytes.
    #[default]
    Auto,
    /// A value parsed from JSON.
    Json,
    /// Text, in the character set that a byte order mark, the header or the document declares. Defaults to UTF-8.
    Text,
    /// Bytes.
    Bytes,
}

/// A response with its complete body.
#[derive(Debug)]
pub(super) struct BufferedResponse {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) url: Url,
    pub(super) body: Bytes,
    pub(super) elapsed: Duration,
    /// The time that its requests waited for a rate limit.
    pub(super) waited: Duration,
    /// Whether it comes from the target of a redirect, so the server has already responded to the original request.
    pub(super) redirected: bool,
    /// Whether the URL of the first request holds a secret, which a redirect may repeat.
    pub(super) has_secret_url: bool,
    /// Whether the first request was signed for an object store.
    pub(super) is_from_s3: bool,
    /// The character set from the config, if any.
    pub(super) encoding: Option<&'static Encoding>,
}

/// Reads the body of `response`, up to `max_bytes` after decompression.
///
/// # Errors
/// Kind `Limit`, code `http.too_large`; connection errors.
pub async fn read_body(response: Response, max_bytes: usize, idempotent: bool) -> Result<Bytes> {
    read_body_within(response, max_bytes, idempotent, None).await
}

/// Like [`read_body`]. It reserves each part in `memory` before it keeps it.
pub(super) async fn read_body_within(
    mut response: Response,
    max_bytes: usize,
    idempotent: bool,
    mut memory: Option<&mut Reservation>,
) -> Result<Bytes> {
    let url = response.url().clone();
    if response.content_length().is_some_and(|length| length > max_bytes as u64) {
        return Err(too_large(&url, max_bytes));
    }
    let mut body = BytesMut::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| from_reqwest(error, &url, idempotent))? {
        if body.len() + chunk.len() > max_bytes {
            return Err(too_large(&url, max_bytes));
        }
        if let Some(memory) = &mut memory {
            memory.grow_for_work(chunk.len() as u64)?;
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

pub(super) fn too_large(url: &Url, max_bytes: usize) -> Error {
    Error::new(ErrorKind::Limit, "http.too_large", format!("the response is longer than {max_bytes} bytes"))
        .with_retry(Retry::Never)
        .with_hint("raise `max_response_bytes`")
        .at(redacted_url(url))
}

impl BufferedResponse {
    /// Converts the status to an error. `idempotent` is whether the request is safe to repeat.
    pub(super) fn status_error(&self, idempotent: bool, cx: &Context) -> Error {
        let retry_after = throttling::requested_delay(self.status, &self.headers, cx.clock());
        let error =
            error::status(self.status, &self.headers, &self.url, retry_after, idempotent, self.redirected);

        if self.is_from_s3 {
            let clock_lead_ms =
                cx.clock().now().unix_millis() - throttling::server_time(&self.headers, cx.clock());
            if let Some(refusal) =
                s3::explain_refusal(self.status, &self.headers, &self.body, clock_lead_ms, &error)
            {
                return refusal.at(redacted_url(&self.url));
            }
        }

        let Some(reason) = reason_in(&self.body) else { return error };

        let message = format!("{}: {reason}", error.message());
        let explained = Error::new(error.kind(), "http.status", message).with_retry(error.retry());
        error.hint().into_iter().fold(explained.at(redacted_url(&self.url)), Error::with_hint)
    }

    /// Returns the status, with 429 instead of a 403 that reports a rate limit.
    pub(super) fn effective_status(&self) -> StatusCode {
        throttling::effective_status(self.status, &self.headers)
    }

    /// Decodes the body in `format`.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `http.json` and `http.text`.
    pub(super) fn content(&self, format: ResponseFormat) -> Result<Value> {
        let media_type = self.media_type();
        let content = ResponseBody {
            body: &self.body,
            media_type: media_type.as_deref().unwrap_or_default(),
            encoding: self.encoding,
            is_success: self.status.is_success(),
        };
        content.decode(format).map_err(|error| error.at(redacted_url(&self.url)))
    }

    /// Warns of JSON that stays text: it is invalid, or a small server labels everything as HTML, or not at all.
    pub(super) fn warn_of_unparsed_json(&self, format: ResponseFormat, cx: &Context) {
        if format != ResponseFormat::Auto {
            return;
        }
        let media_type = self.media_type().unwrap_or_default();
        // The strict check builds no value, so the usual response is decoded only once.
        if is_json(&media_type)
            && !str::from_utf8(&self.body).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
            && let Err(error) = self.content(ResponseFormat::Json)
            && self.content(format).is_ok()
        {
            cx.warn("http.json", 1, || {
                error.with_hint("it stays text or bytes; set `response_format` to `json` to fail instead")
            });
        }
        let is_unlabelled = matches!(self.body.trim_ascii_start().first(), Some(b'{' | b'['))
            && matches!(essence(&media_type).as_str(), "" | "text/html");
        if is_unlabelled && self.content(ResponseFormat::Json).is_ok() {
            cx.warn("http.json", 1, || {
                Error::invalid("http.json", "the response is not labelled as JSON, so it stays text")
                    .with_hint("set `response_format` to `json` to parse it, or to `text` to keep it")
                    .at(redacted_url(&self.url))
            });
        }
    }

    fn media_type(&self) -> Option<String> {
        let media_type = self.headers.get(CONTENT_TYPE);
        media_type.map(|media_type| String::from_utf8_lossy(media_type.as_bytes()).into_owned())
    }

    /// Returns the headers by name. Repeated values are joined. Repeated cookies become a list, because their dates
    /// contain commas (RFC 6265, 3).
    pub(super) fn headers(&self) -> Map {
        let mut headers = Map::with_capacity(self.headers.keys_len());
        for name in self.headers.keys() {
            let values = self.headers.get_all(name).iter();
            let values: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
            let value = match &values[..] {
                [only] => Value::from(&**only),
                _ if *name == SET_COOKIE => values.iter().map(|value| Value::from(&**value)).collect(),
                _ => values.join(", ").into(),
            };
            headers.insert(name.as_str(), value);
        }
        headers
    }

    /// Builds the map for the `response` output.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `http.json` and `http.text`, if the body does not match `format`.
    pub(super) fn to_value(&self, format: ResponseFormat) -> Result<Value> {
        let content = self.content(format)?;
        let mut map = Map::with_capacity(6);
        map.insert("status_code", self.status.as_u16());
        map.insert("headers", self.headers());
        map.insert("content_type", self.media_type());
        map.insert("content", content);
        map.insert("response_time_ms", self.elapsed.as_secs_f64() * 1e3);
        // A token that appears only in a redirect comes from the server, and the workflow may need it.
        let url = self.url.to_string();
        map.insert("url", if self.has_secret_url { kailash_core::secrets::mask_urls(url) } else { url });
        Ok(map.into())
    }
}

/// Returns the start of a `body` as one line, which usually says why the server refuses. A web page does not.
fn reason_in(body: &[u8]) -> Option<String> {
    let start = body[..body.len().min(MAX_REASON_BYTES)].utf8_chunks().next()?.valid().trim();
    if start.is_empty() || start.starts_with('<') {
        return None;
    }

    // The mask comes first, because a cut could take the name away from its secret.
    let masked = mask_text(start);
    let words: Vec<&str> =
        masked.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty()).collect();
    Some(words.join(" ").chars().take(MAX_REASON_CHARS).collect())
}

/// A response body with the information needed to decode it.
struct ResponseBody<'a> {
    body: &'a Bytes,
    media_type: &'a str,
    encoding: Option<&'static Encoding>,
    is_success: bool,
}

impl ResponseBody<'_> {
    fn decode(&self, format: ResponseFormat) -> Result<Value> {
        match format {
            ResponseFormat::Bytes => Ok(Value::bytes(self.body.clone())),
            ResponseFormat::Json if self.body.is_empty() => Ok(Value::Null),
            ResponseFormat::Json => self.json().map_err(not_json),
            ResponseFormat::Text => self.text().map(Value::from).map_err(|encoding| {
                Error::invalid("http.text", format!("the response is not valid {encoding} text")).with_hint(
                    "set `response_encoding` to its character set, or set `response_format` to `bytes`",
                )
            }),
            ResponseFormat::Auto => self.decode_auto(),
        }
    }

    fn decode_auto(&self) -> Result<Value> {
        if is_json(self.media_type) {
            if self.body.is_empty() {
                return Ok(Value::Null);
            }
            match self.json() {
                Ok(value) => return Ok(value),
                Err(error) if self.is_success && is_truncated(&error) => return Err(not_json(error)),
                Err(_) => {}
            }
        }
        let essence = essence(self.media_type);
        let is_text = essence.is_empty()
            || essence.starts_with("text/")
            || ["json", "xml", "javascript", "yaml", "x-www-form-urlencoded"]
                .iter()
                .any(|suffix| essence.ends_with(suffix));
        let text = is_text.then(|| self.text().ok()).flatten();
        Ok(text.map_or_else(|| Value::bytes(self.body.clone()), Value::from))
    }

    /// Parses JSON as UTF-8 regardless of the header (RFC 8259, 8.1). Falls back to the declared character set, which
    /// older services use.
    fn json(&self) -> Result<Value> {
        if self.encoding.is_none() {
            let value = Value::from_external_json(self.body);
            if value.is_ok() || std::str::from_utf8(self.body).is_ok() {
                return value;
            }
        }
        match charset::decode(self.body, self.media_type, self.encoding) {
            Ok(text) => Value::from_external_json(text.as_bytes()),
            Err(encoding) => {
                Err(Error::invalid("json.syntax", format!("the body is not valid {encoding} text")))
            }
        }
    }

    fn text(&self) -> Result<String, &'static str> {
        charset::decode(self.body, self.media_type, self.encoding)
            .map(|text| charset::trim_zeros(&text).to_owned())
    }
}

/// Returns whether `error` is that of an incomplete JSON text. Without a `Content-Length`, this is the only sign of
/// truncation.
fn is_truncated(error: &Error) -> bool {
    error.message().starts_with("EOF")
}

fn not_json(error: Error) -> Error {
    Error::invalid("http.json", format!("the response is not valid JSON: {error}")).with_source(error)
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn decode(body: &'static [u8], media_type: &str, format: ResponseFormat) -> Result<Value> {
        ResponseBody { body: &Bytes::from_static(body), media_type, encoding: None, is_success: true }
            .decode(format)
    }

    #[test]
    fn reason_of_a_refusal_is_one_short_line_without_secrets() {
        assert_eq!(reason_in(b" no such\r\n  order ").as_deref(), Some("no such order"));
        assert_eq!(reason_in(b"<html>Bad Request</html>"), None);
        assert_eq!(reason_in(&[b'x'; 10_000]).unwrap().len(), MAX_REASON_CHARS);
        assert!(!reason_in(br#"{"password": "hunter2"}"#).unwrap().contains("hunter2"));
    }

    #[test]
    fn auto_format_follows_the_media_type() {
        let auto = |body, media_type| decode(body, media_type, ResponseFormat::Auto).unwrap();
        assert_eq!(auto(b"{\"a\": 1}", "application/json; charset=utf-8"), value!({"a": 1}));
        assert_eq!(auto(b"{\"a\": 1}", "application/problem+json"), value!({"a": 1}));
        assert_eq!(auto(b"{\"a\": 1}", "text/json"), value!({"a": 1}));
        assert_eq!(auto(b"{\"a\": nan}\0", "text/json"), value!({"a": null}));
        assert_eq!(auto(b"007\0", "text/html"), value!("007"));
        assert_eq!(auto(b"", "application/json"), value!(null));
        assert_eq!(auto(b"{broken", "application/json"), value!("{broken"));
        assert_eq!(auto(b"caf\xe9", "text/plain; charset=ISO-8859-1"), value!("café"));
        assert_eq!(auto(b"\xff\xd8", "image/jpeg"), Value::bytes(vec![0xff_u8, 0xd8]));
        assert_eq!(auto(b"\xff", "text/plain"), Value::bytes(vec![0xff_u8]));
    }

    #[test]
    fn json_with_bom_duplicate_keys_or_legacy_charset_is_parsed() {
        let auto = |body, media_type| decode(body, media_type, ResponseFormat::Auto).unwrap();
        assert_eq!(auto(b"\xef\xbb\xbf{\"a\": 1}", "application/json"), value!({"a": 1}));
        assert_eq!(auto(b"{\"a\": 1, \"a\": 2}", "application/json"), value!({"a": 2}));
        assert_eq!(auto(b"[\"\xe9\"]", "application/json; charset=iso-8859-1"), value!(["é"]));
        assert_eq!(auto("[\"é\"]".as_bytes(), "application/json; charset=iso-8859-1"), value!(["é"]));
    }

    #[test]
    fn truncated_json_is_an_error() {
        for format in [ResponseFormat::Auto, ResponseFormat::Json] {
            let error = decode(b"[{\"a\": 1}, {\"a\"", "application/json", format).unwrap_err();
            assert_eq!(error.code(), "http.json");
        }
    }

    #[test]
    fn body_that_does_not_match_the_format_is_an_error() {
        assert_eq!(decode(b"<html>", "text/html", ResponseFormat::Json).unwrap_err().code(), "http.json");
        assert_eq!(decode(b"\xff", "", ResponseFormat::Text).unwrap_err().code(), "http.text");
    }
}
