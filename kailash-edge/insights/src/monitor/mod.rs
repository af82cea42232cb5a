//! Monitoring of edges: metrics in bounded memory, health, alerts and analytics.
//!
//! ```text
//! samples ──> Monitor ──> series (bounded, coarser with age) ──> queries, analytics
//!                └──> thresholds, detector ──> alerts ──> outbox
//!                                          └─> health of each edge
//! ```
//! All of it is synchronous state that is told the time, in microseconds since the epoch. Who owns it calls
//! [`Monitor::tick`] and [`Monitor::flush`] every few seconds.

pub mod alerts;
pub mod analytics;
mod answers;
pub mod collect;
mod detector;
mod edges;
mod errors;
pub mod health;
mod host;
pub mod journal;
mod judge;
pub mod limits;
mod load;
mod metric;
mod overrides;
pub mod series;
pub mod sketch;
mod state;
mod thresholds;
mod varint;
mod watch;

#[cfg(test)]
mod tests;

pub use answers::{Health, Lately, MetricValue, Metrics, Query, Summary};
pub use detector::{Detector, Detectors, Judgement};
pub use host::{LOCAL, Monitoring};
pub use metric::{MetricType, Severity};
pub use state::{Measurement, Monitor, MonitorSettings};
pub use thresholds::{NotFinite, Thresholds};
