//! Warmups: opening a body's resources, such as a connection or a process, before its first input. The host keeps them
//! open.

use std::future::Future;

use super::{BoxFuture, Context};
use crate::{Result, Text};

/// Prepares a resource of a body before its first input.
pub struct Warmup {
    description: Text,
    is_long: bool,
    warm_up: Box<dyn Fn(Context) -> BoxFuture<'static, Result<()>> + Send + Sync>,
}

impl Warmup {
    pub(crate) fn new<F, Fut>(description: Text, is_long: bool, warm_up: F) -> Self
    where
        F: Fn(Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        Self { description, is_long, warm_up: Box::new(move |cx| Box::pin(warm_up(cx))) }
    }

    /// Returns the description of the resource. Warmups with the same description prepare the same resource.
    #[must_use]
    pub fn description(&self) -> &Text {
        &self.description
    }

    /// Returns whether the runtime's timeout for warmups does not apply.
    #[must_use]
    pub fn is_long(&self) -> bool {
        self.is_long
    }

    /// Prepares the resource, unless it is already prepared. There is no run: `cx` only provides a clock, a deadline
    /// and threads for blocking I/O.
    pub fn run(&self, cx: Context) -> BoxFuture<'static, Result<()>> {
        (self.warm_up)(cx)
    }
}
