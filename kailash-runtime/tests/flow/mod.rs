//! Integration tests of flows: delivery, latency and failure handling.

#![expect(clippy::expect_used, reason = "a test fails when its setup fails")]

mod bodies;
mod changes;
mod delay;
mod durable;
mod expiry;
mod failures;
mod grouped_calls;
mod health;
mod idle;
#[cfg(feature = "redis")]
mod needs_redis;
mod options;
mod qos;
mod reads;
mod reload;
mod remote_links;
mod replicas;
mod routing;
mod rows;
mod shutdown;
mod sources;
mod stored_system;
mod system;
mod thread_placement;
mod upstream;
mod validation;
mod writers;
