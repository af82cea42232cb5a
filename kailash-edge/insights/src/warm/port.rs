//! The port through which a host warms what it runs.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result};

/// Makes ready what is about to be used.
#[async_trait]
pub trait Warm: Send + Sync {
    /// Does now what the next use of `name` would have to do first, and keeps it for that use.
    ///
    /// # Errors
    /// A name that this host knows nothing of, or what the first use would fail with.
    async fn warm(&self, name: &str) -> Result<Warmed>;

    /// Whether there is anything to be made ready under `name`.
    fn knows(&self, _name: &str) -> bool {
        true
    }
}

/// What was made ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warmed {
    /// What was done.
    pub what: String,
    /// How long it took, which the next use saves.
    pub took: Duration,
}

/// What came of warming one name.
#[derive(Debug)]
pub struct Tended {
    /// The name.
    pub edge_node: String,
    /// What was done, or why nothing was.
    pub outcome: Result<Warmed>,
}

/// Where there is no host, nothing outlives a run that could be made ready for the next.
pub(super) struct NoHost;

#[async_trait]
impl Warm for NoHost {
    async fn warm(&self, name: &str) -> Result<Warmed> {
        let message = format!("`{name}` is not warmed: this is not a host");
        let error = Error::new(ErrorKind::Unavailable, "warming.no_host", message);
        Err(error.with_hint("run the workflow in `kailash serve`, whose workflows can be warmed"))
    }
}
