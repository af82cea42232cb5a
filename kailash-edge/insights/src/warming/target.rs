//! The `Warm` trait, which a host implements to warm its workflows.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result};

/// Prepares an item, such as a workflow, for an upcoming use.
#[async_trait]
pub trait Warm: Send + Sync {
    /// Performs the initialization that the next use of `name` would need, and caches the result for that use.
    ///
    /// # Errors
    /// The name is unknown to this host, or the initialization fails as it would in the first use.
    async fn warm(&self, name: &str) -> Result<WarmReport>;

    /// Returns whether `name` refers to an item that can be warmed.
    fn knows(&self, _name: &str) -> bool {
        true
    }
}

/// The report of a successful warming.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WarmReport {
    /// A description of the work done.
    pub what: String,
    /// The duration of that work, which the next use saves.
    pub took: Duration,
}

/// The outcome of warming one name.
#[derive(Debug)]
pub struct WarmOutcome {
    /// The name.
    pub edge_node: String,
    /// The report, or the error.
    pub outcome: Result<WarmReport>,
}

/// The default target, which always fails. Without a host, no state outlives a run, so there is nothing to warm.
pub(super) struct NoHost;

#[async_trait]
impl Warm for NoHost {
    async fn warm(&self, name: &str) -> Result<WarmReport> {
        let message =
            format!("cannot warm `{name}`: this process is not a host; start one with `Host::builder`");
        Err(Error::new(ErrorKind::Unavailable, "warming.no_host", message))
    }
}
