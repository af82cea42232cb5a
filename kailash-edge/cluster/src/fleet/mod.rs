//! Decisions about a fleet of hosts that serve functions: which hosts, what moves, and which are healthy.
//!
//! Everything here is pure. Real hosts and the cluster in one process pass in what they know.

mod health;
mod host;
mod rebalance;
mod selector;
#[cfg(test)]
mod tests;

pub use health::{FLAPPING_WINDOW, HEARTBEAT_TIMEOUT, HealthAdvice, HealthCheck, HealthHistory, is_healthy};
pub use host::{FleetHost, FleetHostStatus, is_overloaded};
pub use rebalance::{FunctionMove, rebalance};
pub use selector::{HostSelector, select};
