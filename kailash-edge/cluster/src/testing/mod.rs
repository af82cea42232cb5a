//! Consistency checks for tests of simulated and real clusters.

pub mod linearizability;
