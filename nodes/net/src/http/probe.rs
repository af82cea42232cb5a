//! Status probes for health checks.

use kailash_core::{Error, Map, Result, node::Context};
use reqwest::{Method, Url};

use super::{
    HttpClient,
    digest::{self, PasswordUse},
    error::from_reqwest,
    parts::{header_map, parse_method, parse_url},
};

/// Sends a GET request to `url` and returns its status. Does not follow redirects or read the body.
///
/// # Errors
/// Kind `Invalid`, code `http.url`; connection errors.
pub async fn probe(client: &HttpClient, url: &str, cx: &Context) -> Result<u16> {
    let url = Url::parse(url.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| {
        Error::invalid("http.url", "not an http or https URL").with_hint("write it as https://host/path")
    })?;
    let request = client.get(cx).await?.request(Method::GET, &url)?;
    let response = digest::send(request, PasswordUse::BasicFirst).await;
    response.map(|response| response.status().as_u16()).map_err(|error| from_reqwest(error, &url, true))
}

/// Sends a request. Returns its status and the `X-Response-Time` header, which some servers set.
///
/// # Errors
/// Kind `Invalid`, codes `http.url`, `http.method` and `http.header`; connection errors.
pub async fn fetch_status(
    client: &HttpClient,
    method_name: &str,
    target: &str,
    headers: &Map,
    cx: &Context,
) -> Result<(u16, Option<String>)> {
    let target = parse_url(target)?;
    let request =
        client.get(cx).await?.request(parse_method(method_name)?, &target)?.headers(header_map(headers)?);
    let response = digest::send(request, PasswordUse::BasicFirst)
        .await
        .map_err(|error| from_reqwest(error, &target, true))?;
    let time = response.headers().get("x-response-time").and_then(|time| time.to_str().ok());
    Ok((response.status().as_u16(), time.map(str::to_owned)))
}
