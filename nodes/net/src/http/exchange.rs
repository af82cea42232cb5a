//! One request whose settings all arrive at run time, as in the `http_request` stage of a pipeline.

use std::time::Duration;

use kailash_core::{Map, Result, Text, Value, node::Context, secrets::mask_urls};

use super::{
    HttpClient,
    config::max_response_bytes,
    parts::{add_params, encode_json, header_map, parse_method, parse_url},
    prepared_request::PreparedRequest,
    send::RequestSender,
};
use crate::charset;

/// A request with an optional JSON body.
pub struct ExchangeRequest {
    /// The HTTP method, in upper case.
    pub method: &'static str,
    /// The absolute URL.
    pub url: Text,
    /// Replaces the query of `url`.
    pub query: Option<Map>,
    /// The headers, by name.
    pub headers: Map,
    /// The body, which is sent as JSON.
    pub json: Option<Value>,
    /// The time limit of the request.
    pub timeout: Duration,
    /// Whether redirects are followed.
    pub follow_redirects: bool,
}

/// A response of any status.
pub struct ExchangeResponse {
    /// The status code.
    pub status: u16,
    /// The headers, by name.
    pub headers: Map,
    /// The JSON in the body regardless of its media type, or else its text.
    pub body: Value,
    /// The time that the request took.
    pub elapsed: Duration,
    /// The URL after redirects.
    pub url: String,
}

/// Sends `request` once, under the node policy of `client`. None of `secrets` follows a redirect to another origin.
///
/// # Errors
/// Kind `Invalid`, codes `http.url`, `http.header` and `http.body`; connection errors; the errors of the policy.
pub async fn exchange(
    client: &HttpClient,
    request: ExchangeRequest,
    secrets: &[String],
    cx: &Context,
) -> Result<ExchangeResponse> {
    let mut url = parse_url(&request.url)?;
    if let Some(query) = &request.query {
        url.set_query(None);
        add_params(&mut url, query)?;
    }
    let content = request.json.as_ref().map(encode_json).transpose()?;
    let mut prepared =
        PreparedRequest::new(parse_method(request.method)?, url, header_map(&request.headers)?, content);
    for value in prepared.headers.values_mut() {
        let text = String::from_utf8_lossy(value.as_bytes()).into_owned();
        value.set_sensitive(secrets.iter().any(|secret| text.contains(secret.as_str())));
    }
    prepared.known_secrets = secrets.to_vec();
    let sender = RequestSender {
        timeout: request.timeout,
        max_response_bytes: max_response_bytes(),
        encoding: None,
        follow_redirects: request.follow_redirects,
        retries: 0,
        backoff: Duration::ZERO,
        allowed_origins: None,
        gate: None,
    };
    let response =
        sender.send(&client.get(cx).await?, &prepared.with_idempotency_key(false, cx), None, cx).await?;
    let headers = response.headers();
    let body = Value::detect_json(&response.body).unwrap_or_else(|| {
        let media_type = headers.get("content-type").and_then(Value::as_str).unwrap_or_default();
        let text = charset::decode(&response.body, media_type, None);
        charset::trim_zeros(&text.unwrap_or_else(|_| String::from_utf8_lossy(&response.body))).into()
    });
    let url = response.url.to_string();
    Ok(ExchangeResponse {
        status: response.status.as_u16(),
        headers,
        body,
        elapsed: response.elapsed,
        url: if response.has_secret_url { mask_urls(url) } else { url },
    })
}
