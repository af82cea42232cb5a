//! Failover and migration: examples of single decisions, and seeded simulations of whole clusters.
//!
//! The simulation runs the real `OwnershipMachine`, `Migration`, `Controller` and placer. The store, the network, the
//! disks and what a host does with a decision are models. A world is one run, determined by its seed.
//!
//! ```text
//! KAILASH_SEED=7 KAILASH_SEEDS=50000 cargo test -p kailash-cluster --features testing --test integration failover
//! KAILASH_SEED=7 KAILASH_SEEDS=1 KAILASH_TRACE=1 ...        one world, with its full trace
//! ```

#![expect(clippy::expect_used, reason = "a test fails by panicking, in its helpers too")]
#![expect(clippy::print_stdout, reason = "the test prints its coverage counters")]

mod environment;
mod faults;
mod flow;
mod host;
mod migration_examples;
mod network;
mod oracle;
mod ownership_examples;
#[path = "../simulation/rng.rs"]
mod rng;
mod scenario;
mod store;
#[path = "../simulation/trace.rs"]
mod trace;
mod users;
mod world;
mod worlds;
