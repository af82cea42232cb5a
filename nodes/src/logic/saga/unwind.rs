//! The internal node that records a saga rollback: the cause and the result of each compensation.

use kailash_core::{
    ErrorKind, Kind, Map, Result, Text, Value, from_value,
    node::{Body, BuildContext, NodeType, Outputs, Spec},
    ports, to_value,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) const ERROR: &str = "error";
pub(super) const LATER: &str = "later";
pub(super) const DONE: &str = "done";
pub(super) const UNDO_ERROR: &str = "undo_error";
pub(super) const REPORT: &str = "account";

/// The report of a saga rollback.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct UnwindReport {
    /// The step whose action failed.
    pub(super) failed_step: Text,
    /// Its error: kind, code, message and node.
    pub(super) error: Map,
    /// The compensated steps, in compensation order.
    pub(super) compensated: Vec<Text>,
    /// The steps whose compensation failed or was skipped, each with its error.
    pub(super) failed_compensations: Vec<FailedCompensation>,
}

/// A compensation that failed or was skipped.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FailedCompensation {
    /// The step.
    pub(super) step: Text,
    /// The error of the compensation.
    pub(super) error: Map,
}

/// Creates the report if the step's action failed, or adds the result of the step's compensation to it.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UnwindNode {
    /// The step.
    step: String,
}

ports! {
    inputs In {
        ERROR as Data: optional(Kind::Map, "The error of the step's action."),
        LATER as Data: optional(Kind::Map, "The report so far, if a later step failed."),
        DONE as Data: optional(
            Kind::Any,
            "The outputs of the step's compensation; null if it was skipped although the action ran.",
        ),
        UNDO_ERROR as Data: optional(Kind::Map, "The error of the step's compensation."),
    }
    outputs Out {
        ACCOUNT: new(Kind::Map, "The updated report."),
    }
}

impl NodeType for UnwindNode {
    fn spec() -> Spec {
        Spec::new("saga:unwind", "logic", "Records the results of the compensations of a saga.")
            .ports(In)
            .ports(Out)
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let step = Text::from(&self.step);
        Ok(Body::inline(move |mut inputs, _| {
            if inputs.get(In::ERROR).is_some() {
                let compensated = Vec::new();
                let failed_compensations = Vec::new();
                let error = inputs.map(In::ERROR)?;
                let initial =
                    UnwindReport { failed_step: step.clone(), error, compensated, failed_compensations };
                return Ok(Outputs::one(to_value(&initial)?).into());
            }
            let mut report: UnwindReport = from_value(&inputs.value(In::LATER)?)?;
            match inputs.get(In::DONE) {
                Some(Value::Null) => {
                    report
                        .failed_compensations
                        .push(FailedCompensation { step: step.clone(), error: skipped_error() });
                }
                Some(_) => report.compensated.push(step.clone()),
                None => {}
            }
            if inputs.get(In::UNDO_ERROR).is_some() {
                report
                    .failed_compensations
                    .push(FailedCompensation { step: step.clone(), error: inputs.map(In::UNDO_ERROR)? });
            }
            Ok(Outputs::one(to_value(&report)?).into())
        }))
    }
}

/// Returns the error of a compensation that was skipped although its action ran.
fn skipped_error() -> Map {
    let fields = [
        ("kind", ErrorKind::Missing.as_str()),
        ("code", "saga.compensation_skipped"),
        ("message", "it was skipped because its inputs have no value"),
    ];
    fields.into_iter().map(|(name, text)| (Text::from(name), Value::from(text))).collect()
}

/// Returns a string field of an error that is represented as a map.
pub(super) fn field<'e>(error: &'e Map, name: &str) -> &'e str {
    error.get(name).and_then(Value::as_str).unwrap_or_default()
}
