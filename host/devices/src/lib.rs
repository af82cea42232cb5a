//! Devices that work without a network, the hub that collects their results, and the messages between them.
//!
//! A device opens every connection, so it works behind a router. The hub needs the feature `sql`.
//!
//! # Life of a result
//!
//! 1. `device/pipelines.rs` translates each pipeline of the device's replica, marks the document, and registers it as
//!    a workflow.
//! 2. A run of a marked workflow has an `EndRecorder`. In place of the journal's end record, `device/recorder.rs`
//!    appends the result to the result log, and the run's other records are deleted. A short run without side effects
//!    has none.
//! 3. `device/upload.rs` sends batches from the cursor, in the messages of [`uplink`]. The hub stores each batch with
//!    the device's position in one transaction.
//! 4. If the hub's revision or the device's replica has changed, `device/sync.rs` exchanges pipelines, settings and
//!    state through the sync engine.

pub mod device;
#[cfg(feature = "sql")]
pub mod hub;
pub mod selector;
pub mod uplink;
