//! The errors of functions, which are the same for every kind of body. `id` is the function's id.

use std::{fmt::Display, time::Duration};

use kailash_core::{Error, ErrorKind, Retry};

/// No function with this id is deployed.
#[must_use]
pub fn not_found(id: &str) -> Error {
    Error::missing("function.not_found", format!("Function not found: `{id}`")).with_hint("deploy it first")
}

/// The function returned an error, trapped or panicked.
#[must_use]
pub fn failed(id: &str, reason: impl Display) -> Error {
    Error::node("function.failed", format!("the function `{id}` failed: {reason}"))
}

/// A call took longer than `timeout`.
#[must_use]
pub fn timeout(id: &str, timeout: Duration) -> Error {
    let message = format!("the function `{id}` did not return within {} s", timeout.as_secs_f64());
    Error::new(ErrorKind::Timeout, "function.timeout", message).with_hint("raise `timeout_seconds`")
}

/// A call asked for more than `max_bytes` of memory.
#[must_use]
pub fn memory_limit(id: &str, max_bytes: u64) -> Error {
    let message = format!("the function `{id}` asked for more than {} MiB of memory", max_bytes >> 20);
    exceeded("function.memory_limit", message).with_hint("raise `memory_mb`")
}

/// A call used all of its `fuel`.
#[must_use]
pub fn fuel_limit(id: &str, fuel: u64) -> Error {
    let message = format!("the function `{id}` used all {fuel} units of its fuel");
    exceeded("function.fuel_limit", message).with_hint("raise `fuel`")
}

/// A call returned more than `max_bytes`.
#[must_use]
pub fn output_limit(id: &str, max_bytes: usize) -> Error {
    let message = format!("the function `{id}` returned more than {} KiB", max_bytes >> 10);
    exceeded("function.output_limit", message).with_hint("raise `max_output_kb`")
}

/// A call overflowed its stack.
#[must_use]
pub fn stack_limit(id: &str) -> Error {
    let message = format!("the function `{id}` overflowed its stack");
    exceeded("function.stack_limit", message).with_fixed_limit("reduce its recursion")
}

/// The compilation of a module exceeded `limit`, such as `5 s of CPU time`.
#[must_use]
pub fn compile_limit(id: &str, limit: &str) -> Error {
    let message = format!("the module of the function `{id}` takes more than {limit} to compile");
    exceeded("function.compile_limit", message).with_hint(
        "split its largest functions, or raise `functions.max_compile_mb` or `functions.max_compile_s`",
    )
}

/// `max_calls` calls are already in progress.
#[must_use]
pub fn busy(id: &str, max_calls: u32) -> Error {
    let message = format!("the function `{id}` cannot start: {max_calls} calls are in progress");
    Error::new(ErrorKind::Limit, "function.busy", message)
        .with_retry(Retry::Now)
        .with_hint("try again, or raise `max_concurrent`")
}

/// The function has used its share of the sandbox's `max_instances`.
#[cfg(feature = "wasm")]
pub(crate) fn no_instance(id: &str, max_instances: u32) -> Error {
    let message =
        format!("the function `{id}` cannot start: none of the {max_instances} instances is left for it");
    Error::new(ErrorKind::Limit, "function.busy", message)
        .with_retry(Retry::Now)
        .with_hint("try again, or raise `max_instances` of the sandbox")
}

/// A field of a function's definition is not valid.
#[must_use]
pub fn invalid(id: &str, reason: impl Display) -> Error {
    Error::invalid("function.invalid", format!("the function `{id}` is not valid: {reason}"))
}

/// The code of a function is not a module with one of the supported interfaces.
#[must_use]
pub fn invalid_module(id: &str, reason: impl Display) -> Error {
    Error::invalid(
        "function.invalid_module",
        format!("the module of the function `{id}` is not valid: {reason}"),
    )
}

/// The same input would exceed the limit again.
fn exceeded(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Limit, code, message).with_retry(Retry::Never)
}

/// Names the function in an error of its body, unless the error is already one of this module.
pub(crate) fn of_body(id: &str, error: Error) -> Error {
    if error.code().starts_with("function.") {
        return error;
    }
    failed(id, error.message()).with_retry(error.retry()).with_source(error)
}
