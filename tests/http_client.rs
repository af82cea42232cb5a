//! HTTP clients for the hosts that tests start on loopback.

#![expect(clippy::unwrap_used, reason = "a test panics if its setup fails")]

use std::time::Duration;

use reqwest::{Client, ClientBuilder};

/// A host may close a connection that is idle for longer. A test that waits for a command would not notice that.
const MAX_IDLE_TIME: Duration = Duration::from_secs(1);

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
    Client::builder().no_proxy().tls_certs_only([]).pool_idle_timeout(MAX_IDLE_TIME)
}
