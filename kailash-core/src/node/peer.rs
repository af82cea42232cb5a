//! The check by which a flow learns whether a node can reach its peer while no item passes.

use std::future::Future;

use super::{BoxFuture, Context};
use crate::Result;

/// Asks the server or the machine of a node whether it answers.
pub struct PeerCheck(Box<dyn Fn(Context) -> BoxFuture<'static, Result<()>> + Send + Sync>);

impl PeerCheck {
    pub(super) fn new<F, Fut>(check: F) -> Self
    where
        F: Fn(Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        Self(Box::new(move |cx| Box::pin(check(cx))))
    }

    /// Asks the peer. The error says why it cannot be reached.
    pub fn run(&self, cx: Context) -> BoxFuture<'static, Result<()>> {
        (self.0)(cx)
    }
}
