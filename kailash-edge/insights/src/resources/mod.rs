//! Resource management: usage analysis, demand forecasts and cost optimization.
//!
//! ```text
//! records ──> analysis   patterns, bottlenecks, contention, imbalance, anomalies, trends
//!        ├──> scaling    forecasts with intervals ──> capacity to provide
//!         └──> cost       price table ──> right-sizing, spot, reservations, ROI, forecast
//! ```
//! All three components are synchronous and receive the time as an argument, in microseconds since the Unix epoch
//! (UTC). The exception is [`Allocation`], the handle through which the nodes of a host share them.

pub mod analysis;
pub mod cost;
mod errors;
mod handle;
mod key;
mod routine;
pub mod scaling;
mod statistics;

pub use handle::Allocation;
pub use key::{InvalidKey, ResourceKey};
pub use routine::Routine;
