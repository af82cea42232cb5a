//! Rebuilds the results of a run by replaying its journal through the scheduler, without running any node.

use std::sync::Arc;

use kailash_core::{Result, RunStatus, exec::FailurePolicy, validate::Issues};

use super::{JournaledRun, RecordedResult, time_checks};
use crate::{
    plan::Plan,
    run::{NodeError, Results},
    schedule::{FrameLineage, Schedule, TimedCycleEvent, UnitFailure},
};

/// Returns the results that are recorded in `journaled`.
///
/// # Errors
/// The plan rejects the recorded parameters.
pub(crate) fn replay_results(
    plan: Arc<Plan>,
    journaled: JournaledRun,
    policy: FailurePolicy,
    max_value_bytes: u64,
) -> Result<Results, Issues> {
    let run = journaled.run();
    let started_at = journaled.began();
    let completed = journaled.end().is_some_and(|end| end.status == RunStatus::Completed);
    let (params, mut units, _) = journaled.into_parts();
    let bound = plan.bind_recorded(&params)?;
    let lineage: Arc<FrameLineage> = Arc::default();
    let mut schedule =
        Schedule::new(Arc::clone(&plan), bound, Arc::clone(&lineage), policy, Vec::new(), false);
    schedule.logical_time = Some(started_at);
    // Values from a journal share nothing, so those of a completed run may exceed the limit that it met.
    schedule.limit_values(if completed { u64::MAX } else { max_value_bytes });
    let mut failed = Vec::new();
    let mut unrecorded = Vec::new();
    loop {
        while let Some(ready) = schedule.next() {
            match units.take(&lineage.unit_id(run, &plan, ready.unit).path) {
                Some(RecordedResult { outputs: Ok(outputs), .. }) => schedule.complete(ready.unit, outputs),
                // A failure may end the run, so the recorded outputs of other units are applied first.
                Some(RecordedResult { outputs: Err(error), member, .. }) => {
                    failed.push((ready.unit, member, error));
                }
                None => unrecorded.push(ready.unit),
            }
        }
        if let Some(event) = schedule.next_timed() {
            if let TimedCycleEvent::Paused(check) = event {
                let path = time_checks::path(lineage.unit_id(run, &plan, check.unit).path, &check);
                schedule.resume_cycle(check.unit, units.take(&path).is_some_and(time_checks::has_expired));
            }
        } else if !failed.is_empty() {
            for (unit, member, error) in failed.drain(..) {
                schedule.fail_member(unit, lineage.member(&plan, unit, member.as_ref()), error);
            }
        } else if completed && !unrecorded.is_empty() {
            // Older releases skipped some nodes of cycles and streams that now run. Their successors have results.
            for unit in unrecorded.drain(..) {
                schedule.skip(unit, false);
            }
        } else {
            break;
        }
    }
    let to_node_error = |failure: &UnitFailure| {
        NodeError::from_unit(lineage.unit_id(run, &plan, failure.unit), failure.error.clone())
    };
    let mut failures: Vec<NodeError> = schedule.failures().iter().map(to_node_error).collect();
    failures.sort_by(|a, b| a.node.cmp(&b.node));
    let (slots, status) = schedule.take_root();
    Ok(Results::new(plan, slots, status, failures, Vec::new(), max_value_bytes, crate::OutputRetention::All))
}
