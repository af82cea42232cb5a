//! Clusters of Kailash hosts: Raft, replicated state, failure detection and the lifecycle of a host.
//!
//! Log targets start with `kailash_edge`, the crate that re-exports this one.

pub mod coordination;
mod deprecated;
pub mod failure_detector;
pub mod lifecycle;
pub mod table;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

#[doc(hidden)]
pub use crate::deprecated::root::*;
