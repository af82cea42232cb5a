//! Monitoring of edges: metrics in bounded memory, health, alerts and analytics.
//!
//! ```text
//! samples ──> Monitor ──> series (bounded, coarser with age) ──> queries, analytics
//!                └──> thresholds, detector ──> alerts ──> outbox
//!                                          └─> health of each edge
//! ```
//! The monitor is synchronous state without a clock: callers pass the time, in microseconds since the epoch. Its owner
//! calls [`Monitor::tick`] and [`Monitor::flush`] every few seconds.
//!
//! The JSON Schemas describe reports as nodes and the HTTP API return them, with times as text.

mod alert_receiver;
pub mod alerts;
pub mod analytics;
pub mod collect;
mod collector_thread;
mod cpu_load;
mod detector;
mod edges;
mod errors;
mod evaluation;
mod faults;
pub mod health;
mod host;
pub mod journal;
pub mod limits;
mod metric;
mod overrides;
mod queries;
mod saved_detectors;
pub mod series;
mod series_state;
pub mod sketch;
mod state;
mod threshold;
mod thresholds;
#[doc(hidden)]
pub mod varint;

#[cfg(test)]
mod tests;

pub use alert_receiver::AlertReceiver;
pub use detector::{Detector, Detectors, Judgement};
#[doc(hidden)]
pub use faults::FaultKind;
pub use host::{LOCAL, Monitoring};
pub use metric::{MetricType, Severity};
pub use queries::{Health, MetricValue, Metrics, Query, RecentValues, Summary};
pub use state::{Measurement, Monitor, MonitorSettings};
pub use threshold::{Comparison, Threshold};
pub use thresholds::Thresholds;
