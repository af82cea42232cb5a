//! Flows: what arrives where, how late, and what becomes of failures.

#![expect(clippy::expect_used, reason = "a test stops where something it needs is missing")]

mod bodies;
mod delayed;
mod durable;
mod ends;
mod failures;
mod options;
mod parts;
mod placement;
mod qos;
#[cfg(feature = "redis")]
mod redis;
mod refused;
mod renewed;
mod replicas;
#[cfg(feature = "redis")]
#[path = "../distributed/server.rs"]
mod server;
mod sources;
mod system;
