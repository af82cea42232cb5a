//! Alerts: deduplication, notification and automatic resolution.
//!
//! ```text
//! severity of a series ──> AlertStore: active ──resolved──> history
//!                            └─ cooldown per edge, metric and severity ──> Outbox ──> (webhook, sent by the host)
//! ```
//! Active alerts are always visible; the cooldown only defers notifications. A warning therefore never hides a later
//! critical alert.

mod alert;
mod outbox;
mod persistence;
mod store;

pub use alert::{Alert, AlertResolution, Cause, Resolution};
pub use outbox::{Event, Notification, Outbox};
pub use store::{AlertFilter, AlertSettings, AlertStore, Finding};
