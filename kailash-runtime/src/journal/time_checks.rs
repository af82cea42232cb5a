//! The time checks of cycles in a journal, so that a resumed run ends a cycle after the same iteration.
//!
//! A check is the `Done` record of a unit that no node has. Earlier releases never ask for it.

use kailash_core::{
    Step, Value,
    node::{Outcome, Outputs},
};

use super::{Answer, UnitPath};
use crate::schedule::TimeCheck;

/// The last step of such a unit.
const NAME: &str = "$cycle_timeout";

/// The unit of `check` in the cycle at `cycle`. The scope distinguishes cycles that start with the same node.
pub(crate) fn path(mut cycle: UnitPath, check: &TimeCheck) -> UnitPath {
    cycle.push(Step { node: NAME.into(), iteration: check.iteration, item: check.scope });
    cycle
}

/// Whether `path` is that of a check.
pub(super) fn is_check(path: &UnitPath) -> bool {
    path.len() > 1 && path.last().is_some_and(|step| step.node == NAME)
}

/// What the journal records for a check.
pub(crate) fn outcome(expired: bool) -> Outcome {
    Outputs::one(expired).into()
}

/// Whether the recorded check ended its cycle.
pub(crate) fn has_expired(answer: Answer) -> bool {
    matches!(answer.outputs.map(|mut outputs| outputs.take(0)), Ok(Some(Value::Bool(true))))
}
