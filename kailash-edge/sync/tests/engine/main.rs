//! The sync engine through its public API: examples, properties, storage faults, and seeded simulations.
//!
//! ```text
//! KAILASH_SEED=7 KAILASH_SEEDS=50000 cargo test -p kailash-sync --features testing --test engine simulation
//! KAILASH_SEED=7 KAILASH_SEEDS=1 KAILASH_TRACE=1 ...        one world, with its full trace
//! ```

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking, in its helpers too")]
#![expect(clippy::print_stdout, reason = "the simulation prints its coverage counters")]

mod arbitrary_bytes;
mod causality;
mod conflicts;
mod drift;
mod garbage;
mod idempotency;
mod limits;
mod listing;
mod log_storage;
mod merge_types;
mod properties;
#[path = "../../../cluster/tests/simulation/rng.rs"]
mod rng;
mod simulation;
mod site;
mod store;
mod synchronizer;
mod transfer;
