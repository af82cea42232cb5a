//! What all nodes that write to a machine share: a write is attempted at most once, and never late.
//!
//! A body only says whether a failed write may have arrived. The flow enforces the [`CallLimits`].

use std::{fmt::Display, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, Value,
    node::{Body, BoxFuture, CallLimits, Context, Effect, Inputs, Outcome, RunAsync, Setup},
};
use kailash_nodes_kit::seconds::{SECOND, Seconds};

/// The parameters `idempotent` and `max_age` of a node.
#[derive(Clone, Copy, Debug)]
pub struct WritePolicy {
    /// Whether a write that may have arrived is repeated.
    pub is_idempotent: bool,
    /// The age beyond which an item is not written.
    pub max_age: Seconds,
}

/// Returns the default of `max_age`.
#[must_use]
pub fn default_max_age() -> Seconds {
    Seconds(60 * SECOND)
}

/// Returns `values`, or the value of a reading under its name. A machine that `has_value` calls one of its own so.
#[must_use]
pub fn named_values(values: Map, has_value: bool) -> Map {
    match (values.get("name"), values.get("value")) {
        (Some(Value::Str(name)), Some(value)) if !has_value => {
            Map::from_iter([(name.clone(), value.clone())])
        }
        _ => values,
    }
}

impl WritePolicy {
    /// Declares the effect of the node.
    ///
    /// # Errors
    /// `max_age` is zero.
    pub fn configure(self, setup: &mut Setup<'_>) -> Result<()> {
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

    /// Returns the error of an item whose first `done` values were written, and whose next has failed with `cause`.
    #[must_use]
    pub fn interrupted(self, values: &Map, done: usize, cause: Error, is_in_doubt: bool) -> Error {
        if done == 0 {
            return if is_in_doubt { self.in_doubt(cause.message()) } else { cause };
        }
        let written: Vec<&str> = values.keys().take(done).map(|name| name.as_str()).collect();
        let message = format!("{} was written, but then {}", written.join(", "), cause.message());
        match is_in_doubt || cause.retry() != Retry::Never {
            true => self.in_doubt(message),
            false => Error::invalid("write.partial", message),
        }
    }

    /// Returns a body that calls `write`. Its errors of kind `Unavailable` must mean that nothing was written, unless
    /// they come from this policy.
    pub fn body(self, write: impl RunAsync + 'static) -> Body {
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
