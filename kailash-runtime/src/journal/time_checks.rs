//! Journals the timeout checks of cycles, so that a resumed run ends a cycle after the same iteration.
//!
//! A check is stored as the `Done` record of a synthetic unit. Earlier releases never look that unit up.

use kailash_core::{
    Step, Value,
    node::{Outcome, Outputs},
};

use super::{RecordedResult, UnitPath};
use crate::schedule::TimeCheck;

/// The last path step of a check's synthetic unit.
const CHECK_STEP: &str = "$cycle_timeout";

/// Returns the unit path of `check` in the cycle at `cycle`. The scope distinguishes cycles that start with the same
/// node.
pub(crate) fn path(mut cycle: UnitPath, check: &TimeCheck) -> UnitPath {
    cycle.push(Step { node: CHECK_STEP.into(), iteration: check.iteration, item: check.scope });
    cycle
}

/// Returns whether `path` belongs to a check.
pub(super) fn is_check(path: &UnitPath) -> bool {
    path.len() > 1 && path.last().is_some_and(|step| step.node == CHECK_STEP)
}

/// Returns the outcome that the journal records for a check.
pub(crate) fn outcome(expired: bool) -> Outcome {
    Outputs::one(expired).into()
}

/// Returns whether the recorded check ended its cycle.
pub(crate) fn has_expired(result: RecordedResult) -> bool {
    matches!(result.outputs.map(|mut outputs| outputs.take(0)), Ok(Some(Value::Bool(true))))
}
