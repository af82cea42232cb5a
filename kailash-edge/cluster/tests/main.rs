//! The integration tests of clusters, as one program.

mod data;
mod desired;
mod failover;
mod placement;
