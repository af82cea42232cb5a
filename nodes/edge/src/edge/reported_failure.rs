//! Turns a failure that a node reports in its outputs into an error, if its config asks for that or if no link of the
//! flow reads those outputs.

use kailash_core::{
    Error, Result, Retry, Value,
    node::{Context, Outcome, Outputs, Ports},
};

/// The outputs that report a failure.
const FAILURE_OUTPUTS: [&str; 4] = ["success", "status", "error", "message"];

/// Returns the outcome of an operation that produced `outputs`.
///
/// # Errors
/// Code `edge.failed` if they report a failure, and `fail_on_error` is set or the report would be dropped. It is not
/// retried: the operation may have taken effect.
pub(super) fn outcome(ports: &Ports, outputs: Outputs, fail_on_error: bool, cx: &Context) -> Result<Outcome> {
    let output = |name: &str| outputs.get(ports.output(name)?);
    let text = |name: &str| output(name).and_then(Value::as_str);
    let has_failed =
        output("success").and_then(Value::as_bool) == Some(false) || text("status") == Some("error");
    if !has_failed {
        return Ok(outputs.into());
    }
    let is_read = FAILURE_OUTPUTS.iter().any(|name| output(name).is_some() && !cx.discards(name));
    if is_read && !fail_on_error {
        return Ok(outputs.into());
    }

    let reason = text("error").or_else(|| text("message")).unwrap_or("the operation failed");
    let error = Error::node("edge.failed", reason).with_retry(Retry::Never);
    if !fail_on_error {
        return Err(error.with_hint("connect `success` or `status` to handle failures in the flow"));
    }
    match text("hint") {
        Some(hint) => Err(error.with_hint(hint)),
        None => Err(error),
    }
}
