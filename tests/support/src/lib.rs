//! What the test suites share: waits, ports, child processes, hosts, certificates and private servers.
//!
//! Of the workspace, this crate uses only the core, so that it adds no higher layer to the tests of any crate.

#![expect(clippy::expect_used, clippy::unwrap_used, reason = "a test panics if its setup fails")]

pub mod certificates;
#[cfg(feature = "http")]
pub mod folder;
pub mod frames;
#[cfg(feature = "http")]
pub mod host;
#[cfg(feature = "http")]
pub mod http_client;
pub mod mariadb;
pub mod object_store;
pub mod otlp;
pub mod pgbouncer;
pub mod postgres;
pub mod process;
#[cfg(feature = "redis")]
pub mod redis;
pub mod site;
pub mod wait;

/// Returns a loopback address, as `host:port`, that no other test gets.
pub fn free_address() -> String {
    kailash_core::testing::reserve_address().to_string()
}

/// Like [`free_address`], but also free for UDP, whose port on 127.0.0.1 is the lock of the reservation.
pub fn free_udp_address() -> String {
    format!("127.0.0.2:{}", kailash_core::testing::reserve_address().port())
}
