//! Interprets the phase of a migration.

use kailash_edge::orchestration::MigrationControl;
use kailash_host_api::migrations::MigrationResponse;

pub(super) fn has_failed(migration: &MigrationResponse) -> bool {
    migration.phase == "failed"
}

pub(super) fn has_ended(migration: &MigrationResponse) -> bool {
    has_failed(migration) || migration.phase == "completed"
}

/// Returns whether the migration was started and has not ended.
pub(super) fn is_active(migration: &MigrationResponse) -> bool {
    migration.control != MigrationControl::Plan && !has_ended(migration)
}

/// Describes the phase, and what holds the migration in it.
pub(super) fn describe(migration: &MigrationResponse) -> String {
    match (migration.control, &migration.waits_for) {
        _ if migration.rolled_back => "rolled back".to_owned(),
        _ if has_ended(migration) => migration.phase.clone(),
        (MigrationControl::Plan, _) => "planned".to_owned(),
        (MigrationControl::Pause, _) => format!("paused in {}", migration.phase),
        (_, Some(other)) => format!("queued behind {other}"),
        _ => migration.phase.clone(),
    }
}
