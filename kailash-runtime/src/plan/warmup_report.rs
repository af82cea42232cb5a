//! The outcome of a warmup, in this process or on a worker.

use kailash_core::{Result, Text};

/// The outcome of warming up one resource of a node before the first run.
#[derive(Debug)]
pub struct WarmupReport {
    /// A description of the resource, or of the worker that holds several.
    pub what: Text,
    /// The error, if the warmup failed. The first run then tries again, as any run would.
    pub outcome: Result<()>,
}
