//! Failures that a node reports in its outputs. A report that nothing reads fails the node.

use std::sync::Arc;

use super::{Body, Context, Inputs, Outcome, Outputs, Ports};
use crate::{
    Error, Result, Value,
    computed::{CallSetup, wrap_body},
};

/// Declares how a node type reports a failure in its outputs. The runtime turns such a report into an error, unless the
/// workflow [reads](Context::is_unread) it. See [`NodeType::fail_on_error`](super::NodeType::fail_on_error).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FailureReport {
    /// The boolean config field that replaces the default. The import of an SDK document sets it to false.
    pub setting: &'static str,
    /// The outputs, or fields in them, from which a workflow learns of a failure.
    pub outputs: &'static [&'static str],
    /// Returns the failure that the outputs of a call report.
    pub find: fn(&Ports, &Outputs) -> Option<Error>,
}

impl FailureReport {
    /// Creates the declaration.
    #[must_use]
    pub const fn new(
        setting: &'static str,
        outputs: &'static [&'static str],
        find: fn(&Ports, &Outputs) -> Option<Error>,
    ) -> Self {
        Self { setting, outputs, find }
    }

    /// Makes the whole-value form of `body` fail on a report that is not handled.
    pub(crate) fn wrap(self, body: Body, ports: &Ports, fail_on_error: Option<bool>) -> Body {
        wrap_body(Arc::new(ReportCheck { report: self, ports: ports.clone(), fail_on_error }), body)
    }
}

/// Checks the outputs of each call of one node.
struct ReportCheck {
    report: FailureReport,
    ports: Ports,
    fail_on_error: Option<bool>,
}

impl ReportCheck {
    fn is_handled(&self, outputs: &Outputs, cx: &Context) -> bool {
        let has_value = |output: &&&str| {
            let port = output.split('.').next().and_then(|name| self.ports.output(name));
            port.is_some_and(|port| outputs.get(port).is_some())
        };
        let mut reporting = self.report.outputs.iter().filter(has_value);

        match self.fail_on_error {
            Some(true) => false,
            Some(false) if cx.has_results() => reporting.next().is_some(),
            Some(false) | None => reporting.any(|output| !cx.is_unread(output)),
        }
    }
}

impl CallSetup for ReportCheck {
    fn prepare(&self, _: &mut Inputs, _: &Context) -> Result<Value> {
        Ok(Value::Null)
    }

    fn answer(&self, _: Value, outcome: Outcome, cx: &Context) -> Result<Outcome> {
        let Outcome::Done(outputs) = &outcome else { return Ok(outcome) };
        let Some(error) = (self.report.find)(&self.ports, outputs) else { return Ok(outcome) };
        if self.is_handled(outputs, cx) {
            return Ok(outcome);
        }

        let port = self.report.outputs.iter().find(|output| self.ports.output(output).is_some());
        match port {
            Some(port) if error.hint().is_none() && self.fail_on_error != Some(true) => {
                Err(error.with_hint(format!("connect `{port}` to handle failures in the workflow")))
            }
            _ => Err(error),
        }
    }
}
