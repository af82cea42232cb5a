//! From an answer to the outputs of a node.

use std::{borrow::Cow, time::Duration};

use bytes::{Bytes, BytesMut};
use encoding_rs::Encoding;
use kailash_core::{Error, ErrorKind, Map, Result, Retry, Value, node::Context};
use reqwest::{
    Response, StatusCode, Url,
    header::{CONTENT_TYPE, HeaderMap, SET_COOKIE},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::IgnoredAny};

use super::{
    charset,
    error::{self, sending, shown},
    parts::is_json,
    throttling,
};

/// What the content of an answer becomes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResponseFormat {
    /// What its media type says: JSON, else text, else bytes. JSON with an error stays text, unless it is cut off: that
    /// fails. Text that cannot be read in its character set stays bytes.
    #[default]
    Auto,
    /// A value read from JSON.
    Json,
    /// Text, in the character set that a byte order mark, the header or the document itself names, else UTF-8.
    Text,
    /// Bytes.
    Bytes,
}

/// An answer that has arrived whole.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) url: Url,
    pub(super) body: Bytes,
    pub(super) took: Duration,
    /// How long its requests waited for a rate limit.
    pub(super) waited: Duration,
    /// Whether it is that of a redirect's target: the request itself was answered before.
    pub(super) redirected: bool,
    /// Whether the URL of the first request holds a secret, which a redirect may repeat.
    pub(super) has_secret_url: bool,
    /// Its character set, if the config says so.
    pub(super) encoding: Option<&'static Encoding>,
}

/// Reads the content of `response` up to `most` bytes, decompressed.
///
/// # Errors
/// Kind `Limit`, code `http.too_large`; a connection that breaks off.
pub(super) async fn read_body(mut response: Response, most: usize, repeatable: bool) -> Result<Bytes> {
    let url = response.url().clone();
    let too_large = || {
        Error::new(ErrorKind::Limit, "http.too_large", format!("the answer is longer than {most} bytes"))
            .with_retry(Retry::Never)
            .with_hint("raise `max_response_bytes`")
            .at(shown(&url))
    };
    if response.content_length().is_some_and(|length| length > most as u64) {
        return Err(too_large());
    }
    let mut body = BytesMut::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| sending(error, &url, repeatable))? {
        if body.len() + chunk.len() > most {
            return Err(too_large());
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

impl Answer {
    /// The error that its status is. `harmless` says whether repeating the request is.
    pub(super) fn failure(&self, harmless: bool, cx: &Context) -> Error {
        let after = throttling::wait(self.status, &self.headers, cx);
        error::status(self.status, &self.headers, &self.url, after, harmless, self.redirected)
    }

    /// Its status, with 429 in place of a 403 that reports a rate limit.
    pub(super) fn effective_status(&self) -> StatusCode {
        throttling::effective_status(self.status, &self.headers)
    }

    /// The content as `format` asks for it.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `http.json` and `http.text`.
    pub(super) fn content(&self, format: ResponseFormat) -> Result<Value> {
        let media = self.media();
        let content = Content {
            body: &self.body,
            media: media.as_deref().unwrap_or_default(),
            encoding: self.encoding,
            is_success: self.status.is_success(),
        };
        content.read(format).map_err(|error| error.at(shown(&self.url)))
    }

    fn media(&self) -> Option<String> {
        let media = self.headers.get(CONTENT_TYPE);
        media.map(|media| String::from_utf8_lossy(media.as_bytes()).into_owned())
    }

    /// The headers by name. Several values of one are joined; several cookies are a list, because dates in them have
    /// commas (RFC 6265, 3).
    pub(super) fn headers(&self) -> Map {
        let mut headers = Map::with_capacity(self.headers.keys_len());
        for name in self.headers.keys() {
            let values = self.headers.get_all(name).iter();
            let values: Vec<_> =
                values.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect();
            if *name == SET_COOKIE && values.len() > 1 {
                headers.insert(name.as_str(), values.into_iter().map(Value::from).collect::<Value>());
            } else {
                headers.insert(name.as_str(), values.join(", "));
            }
        }
        headers
    }

    /// The map that goes out as `response`.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `http.json` and `http.text`, for content that is not what `format` asks for.
    pub(super) fn describe(&self, format: ResponseFormat) -> Result<Value> {
        let content = self.content(format)?;
        let mut map = Map::with_capacity(6);
        map.insert("status_code", self.status.as_u16());
        map.insert("headers", self.headers());
        map.insert("content_type", self.media());
        map.insert("content", content);
        map.insert("response_time_ms", self.took.as_secs_f64() * 1e3);
        // A token that only a redirect has is the server's answer, which the workflow may need.
        let url = self.url.to_string();
        map.insert("url", if self.has_secret_url { kailash_core::secrets::mask_urls(url) } else { url });
        Ok(map.into())
    }
}

/// The content of an answer with what is known of its form.
struct Content<'a> {
    body: &'a Bytes,
    media: &'a str,
    encoding: Option<&'static Encoding>,
    is_success: bool,
}

impl Content<'_> {
    fn read(&self, format: ResponseFormat) -> Result<Value> {
        match format {
            ResponseFormat::Bytes => Ok(Value::bytes(self.body.clone())),
            ResponseFormat::Json if self.body.is_empty() => Ok(Value::Null),
            ResponseFormat::Json => self.json().map_err(not_json),
            ResponseFormat::Text => self.text().map(Value::from).map_err(|encoding| {
                Error::invalid("http.text", format!("the answer is not text in {encoding}"))
                    .with_hint("name its character set in `response_encoding`, or take it as bytes")
            }),
            ResponseFormat::Auto => self.guess(),
        }
    }

    fn guess(&self) -> Result<Value> {
        if is_json(self.media) {
            if self.body.is_empty() {
                return Ok(Value::Null);
            }
            match self.json() {
                Ok(value) => return Ok(value),
                Err(error) if self.is_success && self.is_cut_off() => return Err(not_json(error)),
                Err(_) => {}
            }
        }
        let essence = self.media.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let is_text = essence.is_empty()
            || essence.starts_with("text/")
            || ["json", "xml", "javascript", "yaml", "x-www-form-urlencoded"]
                .iter()
                .any(|sign| essence.ends_with(sign));
        let text = is_text.then(|| self.text().ok()).flatten();
        Ok(text.map_or_else(|| Value::bytes(self.body.clone()), Value::from))
    }

    /// JSON is UTF-8 whatever the header says (RFC 8259, 8.1); older services use the character set that they name.
    fn json(&self) -> Result<Value> {
        if self.encoding.is_none() {
            let value = Value::from_external_json(self.body);
            if value.is_ok() || std::str::from_utf8(self.body).is_ok() {
                return value;
            }
        }
        match charset::text(self.body, self.media, self.encoding) {
            Ok(text) => Value::from_external_json(text.as_bytes()),
            Err(encoding) => Err(Error::invalid("json.syntax", format!("it is not text in {encoding}"))),
        }
    }

    fn text(&self) -> Result<String, &'static str> {
        charset::text(self.body, self.media, self.encoding).map(Cow::into_owned)
    }

    /// Whether the content is the beginning of a JSON text: without a length, nothing else tells that an answer is cut off.
    fn is_cut_off(&self) -> bool {
        serde_json::from_slice::<IgnoredAny>(self.body).is_err_and(|error| error.is_eof())
    }
}

fn not_json(error: Error) -> Error {
    Error::invalid("http.json", format!("the answer is not JSON: {error}")).with_source(error)
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn read(body: &'static [u8], media: &str, format: ResponseFormat) -> Result<Value> {
        Content { body: &Bytes::from_static(body), media, encoding: None, is_success: true }.read(format)
    }

    #[test]
    fn auto_goes_by_the_media_type() {
        let auto = |body, media| read(body, media, ResponseFormat::Auto).unwrap();
        assert_eq!(auto(b"{\"a\": 1}", "application/json; charset=utf-8"), value!({"a": 1}));
        assert_eq!(auto(b"{\"a\": 1}", "application/problem+json"), value!({"a": 1}));
        assert_eq!(auto(b"{\"a\": 1}", "text/json"), value!({"a": 1}));
        assert_eq!(auto(b"", "application/json"), value!(null));
        assert_eq!(auto(b"{broken", "application/json"), value!("{broken"));
        assert_eq!(auto(b"caf\xe9", "text/plain; charset=ISO-8859-1"), value!("café"));
        assert_eq!(auto(b"\xff\xd8", "image/jpeg"), Value::bytes(vec![0xff_u8, 0xd8]));
        assert_eq!(auto(b"\xff", "text/plain"), Value::bytes(vec![0xff_u8]));
    }

    #[test]
    fn json_of_other_services_is_read() {
        let auto = |body, media| read(body, media, ResponseFormat::Auto).unwrap();
        assert_eq!(auto(b"\xef\xbb\xbf{\"a\": 1}", "application/json"), value!({"a": 1}));
        assert_eq!(auto(b"{\"a\": 1, \"a\": 2}", "application/json"), value!({"a": 2}));
        assert_eq!(auto(b"[\"\xe9\"]", "application/json; charset=iso-8859-1"), value!(["é"]));
        assert_eq!(auto("[\"é\"]".as_bytes(), "application/json; charset=iso-8859-1"), value!(["é"]));
    }

    #[test]
    fn json_that_is_cut_off_is_an_error() {
        for format in [ResponseFormat::Auto, ResponseFormat::Json] {
            let error = read(b"[{\"a\": 1}, {\"a\"", "application/json", format).unwrap_err();
            assert_eq!(error.code(), "http.json");
        }
    }

    #[test]
    fn content_that_is_not_what_was_asked_for_is_an_error() {
        assert_eq!(read(b"<html>", "text/html", ResponseFormat::Json).unwrap_err().code(), "http.json");
        assert_eq!(read(b"\xff", "", ResponseFormat::Text).unwrap_err().code(), "http.text");
    }
}
