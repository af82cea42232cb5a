//! The data service: several hosts in one process, with real Raft members and links that can be cut.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking, in its helpers too")]

mod damage;
mod definitions;
mod guarantees;
mod hosts;
mod large_values;
mod network;
mod placement;
mod restore;
mod strong;
