//! Turns a failure that a node reports in its outputs into an error if no link of the flow reads those outputs.

use kailash_core::{
    Error, Result, Retry, Value,
    node::{Context, Outcome, Outputs, Ports},
};

/// The outputs that report a failure.
const FAILURE_OUTPUTS: [&str; 4] = ["success", "status", "error", "message"];

/// Returns the outcome of an operation that produced `outputs`.
///
/// # Errors
/// Code `edge.failed` if they report a failure that would be dropped. It is not retried: the operation may have taken effect.
pub(super) fn outcome(ports: &Ports, outputs: Outputs, cx: &Context) -> Result<Outcome> {
    let output = |name: &str| outputs.get(ports.output(name)?);
    let has_failed = output("success").and_then(Value::as_bool) == Some(false)
        || output("status").and_then(Value::as_str) == Some("error");
    if !has_failed || FAILURE_OUTPUTS.iter().any(|name| output(name).is_some() && !cx.discards(name)) {
        return Ok(outputs.into());
    }
    let reason = output("error").or_else(|| output("message")).and_then(Value::as_str);
    let error = Error::node("edge.failed", reason.unwrap_or("the operation failed").to_owned());
    Err(error
        .with_retry(Retry::Never)
        .with_hint("connect `success` or `status` to handle failures in the flow"))
}
