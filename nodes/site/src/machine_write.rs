//! What all nodes that write to a machine share: a write is attempted at most once, and never late.
//!
//! A body only says whether a failed write may have arrived. The flow enforces the [`CallLimits`].

use std::{fmt::Display, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    node::{Body, BoxFuture, CallLimits, Context, Effect, Inputs, Outcome, RunAsync, Setup},
};
use kailash_nodes_kit::seconds::{SECOND, Seconds};

/// The parameters `idempotent` and `max_age` of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WritePolicy {
    pub(crate) is_idempotent: bool,
    pub(crate) max_age: Seconds,
}

pub(crate) fn default_max_age() -> Seconds {
    Seconds(60 * SECOND)
}

impl WritePolicy {
    pub(crate) fn configure(self, setup: &mut Setup<'_>) -> Result<()> {
        setup.effect = if self.is_idempotent { Effect::Idempotent } else { Effect::Effectful };
        self.max_age.positive("max_age").map(drop)
    }

    /// Returns the error of a write that may have taken effect, at least in part.
    pub(crate) fn in_doubt(self, cause: impl Display) -> Error {
        let error = Error::new(
            ErrorKind::Unavailable,
            "write.in_doubt",
            format!("the write may have taken effect: {cause}"),
        );
        if self.is_idempotent {
            return error;
        }
        error
            .with_retry(Retry::Never)
            .with_hint("check the machine; if writing twice is harmless, set `idempotent: true`")
    }

    /// Returns a body that calls `write`. Its errors of kind `Unavailable` must mean that nothing was written, unless
    /// they come from [`WritePolicy::in_doubt`].
    pub(crate) fn body(self, write: impl RunAsync + 'static) -> Body {
        let limits = CallLimits { is_repeatable: self.is_idempotent, max_age: self.max_age.duration() };
        Body::future_with(LimitedWrite { write: Arc::new(write), limits })
    }
}

struct LimitedWrite {
    write: Arc<dyn RunAsync>,
    limits: CallLimits,
}

impl RunAsync for LimitedWrite {
    fn run(&self, inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        self.write.run(inputs, cx)
    }

    fn call_limits(&self) -> Option<CallLimits> {
        Some(self.limits)
    }
}
