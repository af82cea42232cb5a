//! Alerts: raised once, told once, resolved by themselves.
//!
//! ```text
//! grade of a series ──> Book: active ──better──> history
//!                         └─ cooldown per edge, metric and severity ──> Outbox ──> (webhook, by others)
//! ```
//! What is active is always to be seen; the cooldown only holds back notices. So a warning never hides a later critical.

mod alert;
mod book;
mod outbox;
mod saved;

pub use alert::{Alert, Cause, Resolution, Resolved};
pub use book::{AlertSettings, Asked, Book, Finding};
pub use outbox::{Event, Notification, Outbox};
