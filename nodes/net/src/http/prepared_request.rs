//! A validated request, built from the inputs of a node.

use bytes::Bytes;
use kailash_core::{
    Error, Result, Value,
    node::{Context, Inputs},
};
use reqwest::{
    Method, Url,
    header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue},
};

use super::{
    digest::PasswordUse,
    executor::AuthHeader,
    form::encode_form,
    parts::{add_params, encode_body, encode_json, essence, header_map, parse_method, parse_url},
    request::In,
    s3::S3Signer,
};

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// A request that can be sent any number of times.
#[derive(Clone, Debug)]
pub(super) struct PreparedRequest {
    pub(super) method: Method,
    pub(super) url: Url,
    pub(super) headers: HeaderMap,
    pub(super) body: Option<Bytes>,
    /// The texts that are secret under any name.
    pub(super) known_secrets: Vec<String>,
    /// Whether the request is safe to repeat.
    pub(super) idempotent: bool,
    /// An authentication header that overrides the one from the config.
    pub(super) secret: Option<AuthHeader>,
    pub(super) password_use: PasswordUse,
    /// Signs the request each time that it is sent.
    pub(super) signer: Option<S3Signer>,
}

impl PreparedRequest {
    /// Builds the request from `inputs`.
    ///
    /// # Errors
    /// Kind `Invalid`: codes `http.url`, `http.method`, `http.header`, `http.params`, `http.body`.
    pub(super) fn from_inputs(mut inputs: Inputs) -> Result<Self> {
        let method = match inputs.get(In::METHOD).and_then(Value::as_str) {
            Some(name) => parse_method(name)?,
            None => Method::GET,
        };
        let mut url = parse_url(&inputs.text(In::URL)?)?;
        if let Some(params) = inputs.get(In::PARAMS).and_then(Value::as_map) {
            add_params(&mut url, params)?;
        }
        let headers = match inputs.get(In::HEADERS).and_then(Value::as_map) {
            Some(map) => header_map(map)?,
            None => HeaderMap::new(),
        };
        let is_set = |value: &Value| !value.is_null();
        let [body, json_data, data] =
            [In::BODY, In::JSON_DATA, In::DATA].map(|index| inputs.take(index).filter(is_set));
        let content = match (body, json_data, data) {
            (Some(body), None, None) => Some(encode_body(body)?),
            (None, Some(data), None) => Some(encode_json(&data)?),
            (None, None, Some(data)) => Some(encode_form(data)?),
            (None, None, None) => None,
            _ => {
                let message = "`body`, `json_data` and `data` are mutually exclusive";
                return Err(Error::invalid("http.body", message));
            }
        };
        Ok(Self::new(method, url, headers, content))
    }

    /// Warns of JSON that is labelled as a form, in which a server finds no fields.
    pub(super) fn warn_of_json_as_form(&self, cx: &Context) {
        let media_type = self.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        if self.body.as_ref().is_some_and(|body| matches!(body.first(), Some(b'{' | b'[')))
            && matches!(
                essence(media_type.unwrap_or_default()).as_str(),
                "application/x-www-form-urlencoded" | "multipart/form-data"
            )
        {
            cx.warn("http.body", 1, || {
                Error::invalid("http.body", "the body is sent as JSON, but its `Content-Type` names a form")
                    .with_hint("remove the header; `HTTPRequest` sends the fields in `data` as a form")
            });
        }
    }

    /// Creates a request. The media type of `content` becomes the `Content-Type`, unless it is empty or `headers`
    /// already has one.
    pub(super) fn new(
        method: Method,
        url: Url,
        mut headers: HeaderMap,
        content: Option<(&'static str, Bytes)>,
    ) -> Self {
        let body = content.map(|(media_type, body)| {
            if !media_type.is_empty() {
                headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static(media_type));
            }
            body
        });
        // HTTP defines which methods may be repeated (RFC 9110, 9.2.2).
        let idempotent = method.is_idempotent();
        Self {
            method,
            url,
            headers,
            body,
            known_secrets: Vec::new(),
            idempotent,
            secret: None,
            password_use: PasswordUse::BasicFirst,
            signer: None,
        }
    }

    /// Returns whether `text` contains one of the known secrets.
    pub(super) fn holds_secret(&self, text: &str) -> bool {
        self.known_secrets.iter().any(|secret| text.contains(secret.as_str()))
    }

    /// Adds the idempotency key of the unit if the request is not safe to repeat. `idempotent` declares that the server
    /// deduplicates by that key, or that the request changes nothing.
    pub(super) fn with_idempotency_key(mut self, idempotent: bool, cx: &Context) -> Self {
        if !self.idempotent
            && let Ok(key) = HeaderValue::try_from(cx.idempotency_key())
        {
            self.headers.entry(IDEMPOTENCY_KEY).or_insert(key);
        }
        self.idempotent |= idempotent;
        self
    }
}
