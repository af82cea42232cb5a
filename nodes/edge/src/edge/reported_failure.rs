//! How all edge nodes report an operation that has failed or was refused.

use kailash_core::{
    Error, Retry, Value,
    node::{FailureReport, Outputs, Ports},
};

/// The declaration in the spec of each edge node type.
pub(super) const FAILURE_REPORT: FailureReport =
    FailureReport::new("fail_on_error", &["success", "status", "error", "message", "code"], find_failure);

/// Returns the failure that `outputs` report. It is not retried, because the operation may have taken effect.
fn find_failure(ports: &Ports, outputs: &Outputs) -> Option<Error> {
    let output = |name: &str| outputs.get(ports.output(name)?);
    let text = |name: &str| output(name).and_then(Value::as_str);
    let has_failed =
        output("success").and_then(Value::as_bool) == Some(false) || text("status") == Some("error");
    if !has_failed {
        return None;
    }

    let reason = text("error").or_else(|| text("message")).unwrap_or("the operation failed");
    let mut error = Error::node("edge.failed", reason).with_retry(Retry::Never);
    if let Some(hint) = text("hint") {
        error = error.with_hint(hint);
    }
    Some(error)
}
