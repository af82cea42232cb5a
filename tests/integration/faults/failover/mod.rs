//! Failover and migration of a placed flow under faults.
//!
//! ```text
//! clock ──> key ──> count ──> effect ── HTTP ──> server of the test        all links are durable
//! ```
//! After each fault, all hosts name the same owner of each part, and the standbys are in sync. Every tick has arrived in
//! order with the count of its key. An effect repeats only with its idempotency key, and only if its part was interrupted.

mod changes;
mod faults;
mod migrations;
mod mixed_releases;
mod needs_mosquitto;
mod restarts;
mod rounds;
mod scenario;
mod schedule;
mod small_disks;
mod tick_server;
mod transfers;
