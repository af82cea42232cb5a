//! Deterministic simulation of a cluster with fault injection.
//!
//! Every response to a client must be correct (safety), and the cluster must recover once the faults end (liveness). A
//! world is one simulation run, determined by its seed.
//!
//! ```text
//! KAILASH_SEED=7 KAILASH_SEEDS=1000 cargo test -p kailash-cluster --features testing --test simulation
//! KAILASH_SEED=7 KAILASH_TRACE=1 ...        one world, with its full trace
//! ```

#![expect(clippy::expect_used, reason = "a test fails by panicking, in its helpers too")]
#![expect(clippy::print_stdout, reason = "the test prints its coverage counters")]

mod clients;
mod clock;
mod coverage;
mod disk;
mod faults;
mod fuzz;
mod host;
mod mutants;
mod net;
mod oracle;
mod phases;
mod rng;
mod scenario;
mod slow_disks;
mod trace;
mod world;
mod worlds;
