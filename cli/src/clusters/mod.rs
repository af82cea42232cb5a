//! The commands for clusters, worker pools and devices.

pub(crate) mod cluster;
pub(crate) mod edge;
#[cfg(feature = "sql")]
pub(crate) mod hub;
pub(crate) mod migrate;
pub(crate) mod place;
pub(crate) mod rollout;
#[cfg(feature = "redis")]
pub(crate) mod worker;
#[cfg(feature = "redis")]
pub(crate) mod worker_pool;
