//! Resource allocation: analysis of what is used, forecasts of what will be needed, and what it costs.
//!
//! ```text
//! records ──> analysis   patterns, bottlenecks, contention, imbalance, anomalies, trends
//!        ├──> scaling    forecasts with intervals ──> capacity to provide
//!        └──> cost       price table ──> right-sizing, spot, reservations, return, forecast
//! ```
//! Everything here is synchronous and gets its time as an argument, in microseconds since the Unix epoch, UTC, but for
//! [`Allocation`], by which the nodes of a host share the three.

pub mod analysis;
pub mod cost;
mod errors;
mod host;
mod key;
mod routine;
pub mod scaling;
mod statistics;

pub use host::Allocation;
pub use key::{InvalidKey, ResourceKey};
pub use routine::Routine;
