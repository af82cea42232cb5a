//! The HTTP client for the outgoing requests of a host, such as those to a webhook or an OTLP collector.

use std::{error::Error as _, net::IpAddr, path::Path, time::Duration};

use kailash_core::{Error, Result};
use reqwest::{Client, ClientBuilder, Url, redirect};

/// Timeouts for the connection and for the response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a client builder with the same trust roots as nodes: those in `ca_file`, or else the machine's. With
/// `http1_only`, connections can be upgraded. The client follows no redirects. Reads files.
///
/// # Errors
/// A `ca_file` that cannot be read or has no certificate.
#[doc(hidden)]
pub fn client_builder(ca_file: Option<&Path>, http1_only: bool) -> Result<ClientBuilder> {
    let builder = if http1_only { Client::builder().http1_only() } else { Client::builder() };
    // A redirect could pass secrets to another server, or turn a POST into a GET that succeeds.
    let builder = builder.redirect(redirect::Policy::none());
    // An unreadable response would cause a delivered request to be sent again.
    let builder = builder
        .http1_allow_spaces_after_header_name_in_responses(true)
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http1_max_headers(256)
        .http1_ignore_invalid_headers_in_responses(true);
    #[cfg(any(feature = "http", feature = "mqtt"))]
    {
        let protocols: &[&str] = if http1_only { &["http/1.1"] } else { &["h2", "http/1.1"] };
        Ok(builder.tls_backend_preconfigured(kailash_nodes_kit::tls::http_config(ca_file, protocols)?))
    }
    #[cfg(not(any(feature = "http", feature = "mqtt")))]
    match ca_file {
        None => Ok(builder),
        Some(_) => Err(Error::invalid("tls.ca_file", "this build does not support `ca_file`")
            .with_hint("build Kailash with the feature `http`")),
    }
}

/// Builds a client that posts to `url`.
///
/// # Errors
/// As [`client_builder`]; kind `Internal` if the client cannot be built.
pub fn client(url: &Url, ca_file: Option<&Path>) -> Result<Client> {
    let mut client =
        client_builder(ca_file, false)?.connect_timeout(CONNECT_TIMEOUT).timeout(RESPONSE_TIMEOUT);
    if is_loopback(url) {
        client = client.no_proxy();
    }
    client.build().map_err(|error| Error::internal(format!("cannot build the HTTP client: {error}")))
}

/// Describes the root cause of a client error. The error's own message holds little more than the URL, which may be
/// secret.
pub fn describe_error(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "the request timed out".to_owned();
    }
    let mut cause = error.source();
    while let Some(deeper) = cause.and_then(|cause| cause.source()) {
        cause = Some(deeper);
    }
    cause.map_or_else(|| "the request failed".to_owned(), |cause| cause.to_string())
}

/// Returns whether `url` names this machine, which a proxy cannot reach.
pub fn is_loopback(url: &Url) -> bool {
    let name = url.host_str().unwrap_or_default();
    let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    name == "localhost" || address.is_ok_and(|address| address.is_loopback())
}
