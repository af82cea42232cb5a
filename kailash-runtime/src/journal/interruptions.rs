//! Journals why a run compensates its sagas, so that it continues after a crash.
//!
//! The cause is the `Done` record of a synthetic unit, which earlier releases never look up. An action that the
//! interruption keeps from running has an ordinary `Failed` record, so those releases finish the compensation too.

use kailash_core::{
    Map, Step,
    node::{Outcome, Outputs},
};

use super::{RecordedResult, UnitPath};
use crate::schedule::Interruption;

/// The label of a run whose sagas compensate when it is interrupted. A run that an earlier release began has none, and
/// keeps the rules with which it began.
pub(crate) const COMPENSATES_LABEL: &str = "compensates";

/// The path of the synthetic unit.
const STEPS: [&str; 2] = ["$run", "$interruption"];

const CAUSES: [Interruption; 3] = [Interruption::Cancellation, Interruption::Timeout, Interruption::Failure];

/// Returns whether a run with these labels compensates when it is interrupted.
pub(crate) fn compensates(labels: &Map) -> bool {
    labels.contains_key(COMPENSATES_LABEL)
}

pub(crate) fn path() -> UnitPath {
    STEPS.map(|node| Step { node: node.into(), iteration: 0, item: 0 }).into()
}

pub(super) fn is_interruption(path: &UnitPath) -> bool {
    path.iter().map(|step| step.node.as_str()).eq(STEPS)
}

/// Returns the outcome that the journal records for `cause`.
pub(crate) fn outcome(cause: Interruption) -> Outcome {
    Outputs::one(stored_name(cause)).into()
}

/// Returns the cause that `result` records.
pub(crate) fn cause(result: RecordedResult) -> Option<Interruption> {
    let name = result.outputs.ok()?.take(0)?;
    CAUSES.into_iter().find(|cause| name.as_str() == Some(stored_name(*cause)))
}

fn stored_name(cause: Interruption) -> &'static str {
    match cause {
        Interruption::Cancellation => "cancellation",
        Interruption::Timeout => "timeout",
        Interruption::Failure => "failure",
    }
}
