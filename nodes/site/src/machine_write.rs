//! What all nodes that write to a machine share: a write is attempted at most once, and never late.
//!
//! A body says whether a failed write may have arrived, and checks its [`WriteDeadline`]. The flow enforces the
//! [`CallLimits`].

use std::{fmt::Display, sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, Value,
    node::{Body, BoxFuture, CallLimits, Context, Effect, Inputs, Outcome, RunAsync, Setup},
};
use kailash_nodes_kit::seconds::{SECOND, Seconds};
use tokio::time::Instant;

/// The parameters `idempotent` and `max_age` of a node.
#[derive(Clone, Copy, Debug)]
pub struct WritePolicy {
    /// Whether a write that may have arrived is repeated.
    pub is_idempotent: bool,
    /// The age beyond which an item is not written.
    pub max_age: Seconds,
}

/// Keeps an attempt that has waited too long for its machine from writing.
///
/// Only the flow knows how old the item was when the attempt began, so `max_age` counts from that moment here.
#[derive(Clone, Copy, Debug)]
pub struct WriteDeadline {
    /// The start of the attempt, and `max_age`.
    limit: Option<(Instant, Duration)>,
}

impl WriteDeadline {
    /// The deadline of a request that may be sent at any time.
    pub(crate) const NONE: Self = Self { limit: None };

    /// Checks that the first value of the item may be sent now.
    ///
    /// # Errors
    /// `write.stale`, if the deadline has passed.
    pub fn check(self) -> Result<()> {
        let Some((started, max_age)) = self.limit else { return Ok(()) };
        let waited = started.elapsed();
        if waited <= max_age {
            return Ok(());
        }

        let message = format!(
            "not written: the item has waited {:.1} s for the machine, and `max_age` is {} s",
            waited.as_secs_f64(),
            max_age.as_secs_f64()
        );
        Err(Error::new(ErrorKind::Timeout, "write.stale", message)
            .with_retry(Retry::Never)
            .with_hint("if the machine should still get it, use `kailash dlq retry`"))
    }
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

    /// Returns the deadline of an attempt that begins now. Only a flow has one.
    #[must_use]
    pub fn deadline(self, cx: &Context) -> WriteDeadline {
        if cx.flow_start().is_none() {
            return WriteDeadline::NONE;
        }
        WriteDeadline { limit: Some((Instant::now(), self.max_age.duration())) }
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
