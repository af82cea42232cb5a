//! A look at an address: what status it answers with.

use kailash_core::{Error, Map, Result, node::Context};
use reqwest::{Method, Url};

use super::{
    HttpClient,
    error::sending,
    parts::{header_map, method, url},
};

/// The status that a GET of `url` is answered with. Redirects are not followed, the content is not read.
///
/// # Errors
/// Kind `Invalid`, code `http.url`; no connection.
pub(crate) async fn probe(client: &HttpClient, url: &str, cx: &Context) -> Result<u16> {
    let url = Url::parse(url.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| {
        Error::invalid("http.url", "not an address of http or https")
            .with_hint("write it as https://host/path")
    })?;
    let answer = client.get(cx).await?.request(Method::GET, &url)?.send().await;
    answer.map(|answer| answer.status().as_u16()).map_err(|error| sending(error, &url, true))
}

/// The status that a request is answered with, and the header in which some servers say how long they took.
///
/// # Errors
/// Kind `Invalid`: codes `http.url`, `http.method` and `http.header`; no connection.
pub(crate) async fn ask_status(
    client: &HttpClient,
    name: &str,
    place: &str,
    headers: &Map,
    cx: &Context,
) -> Result<(u16, Option<String>)> {
    let place = url(place)?;
    let request = client.get(cx).await?.request(method(name)?, &place)?.headers(header_map(headers)?);
    let answer = request.send().await.map_err(|error| sending(error, &place, true))?;
    let time = answer.headers().get("x-response-time").and_then(|time| time.to_str().ok());
    Ok((answer.status().as_u16(), time.map(str::to_owned)))
}
