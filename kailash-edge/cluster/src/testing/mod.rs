//! Consistency checks for tests of simulated and real clusters, and the conformance suite of the desired state.

pub mod desired_store;
pub mod linearizability;
