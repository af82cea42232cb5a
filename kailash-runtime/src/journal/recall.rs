//! What a run gave as far as its journal knows: the schedule is played again, and nothing is run.

use std::sync::Arc;

use kailash_core::{Result, RunStatus, exec::FailurePolicy, validate::Issues};

use super::{Answer, Past, time_checks};
use crate::{
    plan::Plan,
    run::{NodeError, Results},
    schedule::{Failure, Lineage, Schedule, TimedCycle},
};

/// The results of a run whose journal is `past`.
///
/// # Errors
/// Parameters that the plan does not take.
pub(crate) fn recall(
    plan: Arc<Plan>,
    past: Past,
    policy: FailurePolicy,
    max_value_bytes: u64,
) -> Result<Results, Issues> {
    let run = past.run();
    let completed = past.end().is_some_and(|end| end.status == RunStatus::Completed);
    let (params, mut units, _) = past.into_parts();
    let bound = plan.bind(&params)?;
    let lineage: Arc<Lineage> = Arc::default();
    let mut schedule =
        Schedule::new(Arc::clone(&plan), bound, Arc::clone(&lineage), policy, Vec::new(), false);
    // Values from a journal share nothing, so those of a completed run may exceed the limit that it met.
    schedule.limit_values(if completed { u64::MAX } else { max_value_bytes });
    let (mut failed, mut unknown) = (Vec::new(), Vec::new());
    loop {
        while let Some(ready) = schedule.next() {
            match units.take(&lineage.unit_id(run, &plan, ready.unit).path) {
                Some(Answer { outputs: Ok(outputs), .. }) => schedule.complete(ready.unit, outputs),
                // A failure may end the run: what others had given by then comes first.
                Some(Answer { outputs: Err(error), member, .. }) => failed.push((ready.unit, member, error)),
                None => unknown.push(ready.unit),
            }
        }
        if let Some(event) = schedule.next_timed() {
            if let TimedCycle::Paused(check) = event {
                let path = time_checks::path(lineage.unit_id(run, &plan, check.unit).path, &check);
                schedule.resume_cycle(check.unit, units.take(&path).is_some_and(time_checks::has_expired));
            }
        } else if !failed.is_empty() {
            for (unit, member, error) in failed.drain(..) {
                schedule.fail_member(unit, lineage.member(&plan, unit, member.as_ref()), error);
            }
        } else if completed && !unknown.is_empty() {
            // Older releases skipped nodes of cycles and streams that run today. What came after them is known.
            for unit in unknown.drain(..) {
                schedule.skip(unit, false);
            }
        } else {
            break;
        }
    }
    let named =
        |failure: &Failure| NodeError::of(lineage.unit_id(run, &plan, failure.unit), failure.error.clone());
    let mut failures: Vec<NodeError> = schedule.failures().iter().map(named).collect();
    failures.sort_by(|a, b| a.node.cmp(&b.node));
    let (slots, status) = schedule.take_root();
    Ok(Results::new(plan, slots, status, failures, max_value_bytes))
}
