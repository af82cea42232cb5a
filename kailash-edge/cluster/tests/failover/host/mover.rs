//! What a host does for each step that the state machine of a migration gives it.

use std::collections::BTreeMap;

use kailash_cluster::{
    desired::Revised,
    orchestration::{
        Assignment, CopyState, Migration, MigrationStep, MigrationStrategy, MovedWorkload, ViewChange,
    },
};
use kailash_core::{Error, ErrorKind, Result, Text};

use super::{HostTurn, part::PartRunner};
use crate::failover::{
    environment::WriteGate,
    flow::{PARTS, PartCopy, part_of},
};

/// How long a step waits for a target that does not answer.
const TARGET_TIMEOUT: u64 = 2_500;

/// The work of a process on one revision of a migration.
#[derive(Default)]
pub(super) struct MigrationTask {
    revision: u64,
    gate: WriteGate,
    /// The revision of each assignment that the abort replaces. Any later one settles an uncertain cut-over.
    aborted: [Option<u64>; PARTS.len()],
}

pub(super) fn run_migrations(
    tasks: &mut BTreeMap<Text, MigrationTask>,
    parts: &mut [PartRunner],
    copies: &[PartCopy],
    turn: &mut HostTurn<'_>,
) {
    let view = &turn.snapshot.view;
    parts.iter_mut().for_each(|part| part.is_stopped = false);
    for (id, record) in &view.migrations {
        let migration = &*record.value;
        let Some(step) = migration.step(&turn.id, view) else { continue };
        let task = tasks.entry(id.clone()).or_default();
        if task.revision != record.revision {
            *task = MigrationTask { revision: record.revision, ..MigrationTask::default() };
        }
        let now = turn.env.wall_time(turn.host);
        let next = match task.run(migration, step, parts, copies, turn) {
            Ok(false) => continue,
            Ok(true) => {
                let moved = migration.batch().iter().cloned();
                let moved =
                    moved.map(|workload| MovedWorkload { workload, pause_ms: None, content_hash: None });
                migration.advanced(moved.collect(), now)
            }
            Err(error) => migration.failed(&error, now),
        };
        if task.gate.enter(record.revision, turn.env) {
            let change =
                ViewChange::Migration { id: id.clone(), expected: Some(record.revision), value: Some(next) };
            turn.env.write(turn.host, view, change);
        }
    }
}

impl MigrationTask {
    /// Works on `step`, and returns whether it has succeeded.
    fn run(
        &mut self,
        migration: &Migration,
        step: MigrationStep,
        parts: &mut [PartRunner],
        copies: &[PartCopy],
        turn: &mut HostTurn<'_>,
    ) -> Result<bool> {
        let snapshot = turn.snapshot;
        let request = &migration.request;
        if step == MigrationStep::Begin {
            migration.check_exclusive(&snapshot.view)?;
            if snapshot.view.hosts[&request.target].profile.is_none() {
                return Err(failure("migration.version"));
            }
        }
        let mut is_done = true;
        for part in migration.batch().iter().map(part_of) {
            let record = snapshot.parts[part].as_ref().expect("an assignment");
            let assignment = &*record.value;
            let runner = &mut parts[part];
            let own_target = assignment.target.as_ref().filter(|target| target.migration == migration.id);
            is_done &= match step {
                MigrationStep::Begin if assignment.owner != request.source => {
                    Err(failure("migration.source"))?
                }
                MigrationStep::Validate if assignment.owner != request.target => {
                    Err(failure("migration.source"))?
                }
                MigrationStep::Begin | MigrationStep::CleanUp => true,
                MigrationStep::Validate => assignment.running.is_some(),
                MigrationStep::Hold => {
                    if let Some(mut target) = own_target.filter(|target| !target.is_paused).cloned() {
                        target.is_paused = true;
                        runner.write(record, assignment.with_target(target), turn);
                    }
                    false
                }
                MigrationStep::Abort => {
                    let is_settled = self.aborted[part].is_some_and(|revision| revision < record.revision);
                    if is_settled && own_target.is_none() {
                        continue;
                    }
                    let next =
                        if own_target.is_some() { assignment.without_target() } else { assignment.clone() };
                    if runner.write(record, next, turn) {
                        self.aborted[part] = Some(record.revision);
                    }
                    false
                }
                MigrationStep::Copy
                | MigrationStep::Synchronize
                | MigrationStep::CutOver
                | MigrationStep::MoveBack => transfer(migration, step, record, runner, &copies[part], turn)?,
            };
        }
        Ok(is_done)
    }
}

/// Fills the copy of one part on the receiving host, and hands the part over if `step` asks for that.
fn transfer(
    migration: &Migration,
    step: MigrationStep,
    record: &Revised<Assignment>,
    runner: &mut PartRunner,
    copy: &PartCopy,
    turn: &mut HostTurn<'_>,
) -> Result<bool> {
    let assignment = &*record.value;
    let target = migration.move_target();
    if assignment.owner == target.host {
        return Ok(true);
    }
    if assignment.owner != turn.id {
        return Err(failure("migration.source"));
    }
    // Two migrations of one part may both begin on stale views. The first to name its target wins.
    let rival = assignment.target.as_ref().filter(|other| other.migration != migration.id);
    let rival = rival.and_then(|other| turn.snapshot.view.migrations.get(&other.migration));
    if rival.is_some_and(|rival| rival.value.is_active()) {
        return Err(failure("migration.busy"));
    }
    let is_bulk = migration.request.strategy == MigrationStrategy::Bulk && step != MigrationStep::MoveBack;
    runner.is_stopped |= is_bulk || step == MigrationStep::CutOver;
    if assignment.target.as_ref() != Some(&target) {
        runner.write(record, assignment.with_target(target), turn);
        return Ok(false);
    }
    let Some(session) = runner.session(&target.host) else { return Ok(false) };
    if session.is_disk_full {
        return Err(failure("log.full"));
    }
    if session.disconnected_at.is_some_and(|at| turn.env.now >= at + TARGET_TIMEOUT) {
        return Err(failure("migration.host_gone"));
    }
    let has_caught_up = if target.is_synchronous {
        assignment.standbys.get(&target.host) == Some(&CopyState::InSync)
    } else {
        session.is_complete && session.is_close(copy)
    };
    if matches!(step, MigrationStep::Copy | MigrationStep::Synchronize) {
        return Ok(has_caught_up);
    }
    if has_caught_up || step == MigrationStep::CutOver {
        runner.is_stopped = true;
        runner.hand_over(&target.host, true, copy, turn);
    }
    Ok(false)
}

fn failure(code: &'static str) -> Error {
    Error::new(ErrorKind::Conflict, code, "the step cannot succeed")
}
