//! Replays the journal of a run through the scheduler, without running any node.

use std::{collections::HashMap, sync::Arc};

use kailash_core::{
    Map, Result, RunStatus,
    exec::FailurePolicy,
    node::{Outputs, SagaPart},
    validate::Issues,
};

use super::{JournaledRun, RecordedResult, RecordedUnits, TimelineEntry, UnitPath, time_checks};
use crate::{
    plan::Plan,
    run::{NodeError, Results},
    schedule::{FrameLineage, ReadyUnit, Schedule, TimedCycleEvent, UnitFailure},
};

/// Derives from the journals of one workflow's runs what they do not store, such as the inputs of each node.
pub struct Replayer {
    pub(crate) plan: Arc<Plan>,
    pub(crate) policy: FailurePolicy,
    pub(crate) max_value_bytes: u64,
}

/// What the journal has of a unit that became ready.
pub(super) struct RecordedUnit<'r> {
    pub(super) result: Option<&'r RecordedResult>,
    pub(super) has_started: bool,
}

/// Sees each unit when it is ready, before its result is applied.
type UnitVisitor<'v> = dyn FnMut(&Schedule, &ReadyUnit, &UnitPath, &RecordedUnit<'_>) + 'v;

impl Replayer {
    /// Returns the results that are recorded in `past`.
    pub(crate) fn results(&self, past: JournaledRun) -> Result<Results, Issues> {
        Ok(self.replay(past, &mut |_, _, _, _| {})?.0)
    }

    /// Adds the inputs and outputs to these `entries` of the timeline of `past`.
    ///
    /// # Errors
    /// The workflow rejects the recorded parameters.
    pub fn add_values(&self, past: JournaledRun, entries: &mut [TimelineEntry]) -> Result<(), Issues> {
        let mut by_path: HashMap<UnitPath, &mut TimelineEntry> =
            entries.iter_mut().map(|entry| (entry.path.clone(), entry)).collect();
        self.replay(past, &mut |schedule, ready, path, recorded| {
            let Some(entry) = by_path.get_mut(path) else { return };
            let outputs = recorded.result.and_then(|result| result.outputs.as_ref().ok());
            entry.inputs = Some(schedule.named_inputs(ready).preview());
            entry.outputs = outputs.map(|outputs| Map::preview(&schedule.named_outputs(ready, outputs)));
        })?;
        Ok(())
    }

    /// Returns the results of `past`, and what it has recorded of units that the replay did not reach.
    pub(super) fn replay(
        &self,
        past: JournaledRun,
        visit: &mut UnitVisitor<'_>,
    ) -> Result<(Results, RecordedUnits), Issues> {
        let Self { plan, policy, max_value_bytes } = self;
        let run = past.run();
        let logical_time = past.logical_time();
        let completed = past.end().is_some_and(|end| end.status == RunStatus::Completed);
        let prior = past.prior_run();
        let (params, mut units, _) = past.into_parts();
        let bound = plan.bind_recorded(&params, prior.began_before_0_3)?;
        let lineage: Arc<FrameLineage> = Arc::default();
        let mut schedule =
            Schedule::new(Arc::clone(plan), bound, Arc::clone(&lineage), *policy, Vec::new(), false);
        schedule.logical_time = Some(logical_time);
        if prior.compensates {
            schedule.enable_compensation();
        }
        // Values from a journal share nothing, so those of a completed run may exceed the limit that it met.
        schedule.limit_values(if completed { u64::MAX } else { *max_value_bytes });
        let mut failed = Vec::new();
        let mut unrecorded = Vec::new();
        loop {
            while let Some(ready) = schedule.next() {
                let path = lineage.unit_id(run, plan, ready.unit).path;
                let result = units.take(&path);
                let has_started = units.take_start(&path);
                visit(&schedule, &ready, &path, &RecordedUnit { result: result.as_ref(), has_started });
                match result {
                    Some(RecordedResult { outputs: Ok(outputs), .. }) => {
                        schedule.complete(ready.unit, outputs);
                    }
                    // A failure may end the run, so the recorded outputs of other units are applied first.
                    Some(RecordedResult { outputs: Err(error), member, .. }) => {
                        failed.push((ready.unit, member, error));
                    }
                    // The sagas of earlier releases had no commit.
                    None if !prior.compensates
                        && plan.scopes[ready.scope as usize].saga_part == Some(SagaPart::Commit) =>
                    {
                        schedule.complete(ready.unit, Outputs::default());
                    }
                    None => unrecorded.push(ready.unit),
                }
            }
            if let Some(event) = schedule.next_timed() {
                if let TimedCycleEvent::Paused(check) = event {
                    let path = time_checks::path(lineage.unit_id(run, plan, check.unit).path, &check);
                    schedule
                        .resume_cycle(check.unit, units.take(&path).is_some_and(time_checks::has_expired));
                }
            } else if !failed.is_empty() {
                for (unit, member, error) in failed.drain(..) {
                    schedule.fail_member(unit, lineage.member(plan, unit, member.as_ref()), error);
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
            NodeError::from_unit(lineage.unit_id(run, plan, failure.unit), failure.error.clone())
        };
        let mut failures: Vec<NodeError> = schedule.failures().iter().map(to_node_error).collect();
        failures.sort_by(|a, b| a.node.cmp(&b.node));
        let (slots, status) = schedule.take_root();
        let retention = crate::OutputRetention::All;
        let results =
            Results::new(Arc::clone(plan), slots, status, failures, Vec::new(), *max_value_bytes, retention);
        Ok((results, units))
    }
}
