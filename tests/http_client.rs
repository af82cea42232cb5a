//! HTTP clients for the hosts that tests start on loopback.

#![expect(clippy::unwrap_used, reason = "a test panics if its setup fails")]

use std::time::Duration;

use reqwest::{Client, ClientBuilder};

/// Returns a client without a timeout.
pub(crate) fn new() -> Client {
    builder().build().unwrap()
}

/// Returns a client whose requests fail after `timeout`.
pub(crate) fn with_timeout(timeout: Duration) -> Client {
    builder().timeout(timeout).build().unwrap()
}

fn builder() -> ClientBuilder {
    // Loading the system's certificates would take longer than the requests.
    Client::builder().no_proxy().tls_certs_only([])
}
