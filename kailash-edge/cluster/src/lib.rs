//! Clusters of Kailash hosts: Raft, replicated state, failure detection, placement, failover and migration.
//!
//! Log targets start with `kailash_edge`, the crate that re-exports this one.

pub mod coordination;
pub mod data;
mod deprecated;
pub mod desired;
pub mod directory;
pub mod failure_detector;
pub mod fleet;
pub mod lifecycle;
pub mod orchestration;
pub mod placement;
pub mod table;
mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use kailash_sync as sync;

#[doc(hidden)]
pub use crate::deprecated::root::*;
