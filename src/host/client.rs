//! The HTTP client with which a host posts to whom its config names: a webhook, a collector.

use std::{error::Error as _, net::IpAddr, path::Path, time::Duration};

use kailash_core::{Error, Result};
use reqwest::{Client, ClientBuilder, Url, redirect};

/// How long a connection may take, and an answer.
const CONNECT: Duration = Duration::from_secs(5);
const ANSWER: Duration = Duration::from_secs(30);

/// A builder of clients that trust the servers that nodes trust: those of `ca_file`, or else those of the machine. With
/// `http1_only` their connections can be upgraded. Reads files.
///
/// # Errors
/// A `ca_file` that cannot be read or has no certificate.
#[doc(hidden)]
pub fn client_builder(ca_file: Option<&Path>, http1_only: bool) -> Result<ClientBuilder> {
    let builder = if http1_only { Client::builder().http1_only() } else { Client::builder() };
    #[cfg(any(feature = "http", feature = "mqtt"))]
    {
        let protocols: &[&str] = if http1_only { &["http/1.1"] } else { &["h2", "http/1.1"] };
        Ok(builder.tls_backend_preconfigured(kailash_nodes::tls::http_config(ca_file, protocols)?))
    }
    #[cfg(not(any(feature = "http", feature = "mqtt")))]
    match ca_file {
        None => Ok(builder),
        Some(_) => Err(Error::invalid("tls.ca_file", "this build reads no `ca_file`")
            .with_hint("build Kailash with the feature `http`")),
    }
}

/// A client that posts to `url`. What is secret in a request is for whom the config names, and for nobody whom that one names.
///
/// # Errors
/// Those of [`client_builder`]; kind `Internal` if it cannot be made.
pub(super) fn client(url: &Url, ca_file: Option<&Path>) -> Result<Client> {
    let mut client = client_builder(ca_file, false)?
        .connect_timeout(CONNECT)
        .timeout(ANSWER)
        .redirect(redirect::Policy::none());
    if is_here(url) {
        client = client.no_proxy();
    }
    client.build().map_err(|error| Error::internal(format!("no HTTP client: {error}")))
}

/// What is behind an error of the client: itself it says little but the URL, which may be secret.
pub(super) fn cause(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "it takes too long".to_owned();
    }
    let mut cause = error.source();
    while let Some(deeper) = cause.and_then(|cause| cause.source()) {
        cause = Some(deeper);
    }
    cause.map_or_else(|| "it cannot be asked".to_owned(), |cause| cause.to_string())
}

/// Whether `url` is on this machine, to which no proxy leads.
fn is_here(url: &Url) -> bool {
    let name = url.host_str().unwrap_or_default();
    let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    name == "localhost" || address.is_ok_and(|address| address.is_loopback())
}
