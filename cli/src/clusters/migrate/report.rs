//! Formats the plan, the progress and the result of a migration.

use std::io::Write;

use anyhow::Result;
use kailash_host_api::migrations::MigrationResponse;
use serde::Serialize;

use super::phase;
use crate::terminal::term::{TermPainter, aligned, err, format_bytes, one_line, out, sanitize};

/// The width at which a list of workloads is cut off.
const WORKLOADS_WIDTH: usize = 60;

/// Describes the plan with its estimate.
pub(super) fn plan(migration: &MigrationResponse) -> String {
    let MigrationResponse { id, source, target, strategy, .. } = migration;
    let line = format!(
        "migration {id}: {} from {source} to {target} ({strategy}), about {} in {}",
        workloads(migration),
        size(migration.size_estimate),
        seconds(migration.estimated_duration_s),
    );
    sanitize(&line).into_owned()
}

/// Describes the phase and the bytes of an active migration.
pub(super) fn progress(migration: &MigrationResponse) -> String {
    // A workload that runs grows beyond its estimate.
    let sent = migration.transferred_bytes;
    let total = migration.size_estimate.max(migration.transferred_bytes);
    format!("{}: {} of {}", sanitize(&phase::describe(migration)), size(sent), size(total))
}

/// Returns the lines that say what the migration has done.
fn outcome(migration: &MigrationResponse) -> Vec<String> {
    let MigrationResponse { id, source, target, workloads, .. } = migration;
    if phase::is_active(migration) {
        return vec![format!("{:.0}%  {}", migration.percent, progress(migration))];
    }
    if !phase::has_ended(migration) {
        return vec![format!("planned; start it with `kailash migrate execute {id}`")];
    }
    let took = migration.ended_at.zip(migration.started_at).map(|(end, start)| end.saturating_since(start));
    let total = format!(
        "{} in {}",
        size(migration.transferred_bytes),
        seconds(took.unwrap_or_default().as_secs_f64())
    );
    let line = |workload: &String| {
        let cut_over = migration.moved.iter().find(|moved| moved.workload == *workload);
        if cut_over.is_none() && phase::has_failed(migration) {
            return migration.rolled_back.then(|| format!("rolled back: {workload} is on {source}"));
        }
        let pause = cut_over.and_then(|moved| moved.pause_ms).map(|ms| format!("paused {ms:.1} ms"));
        // The bytes are counted for the whole migration.
        let facts: Vec<String> =
            pause.into_iter().chain((workloads.len() == 1).then(|| total.clone())).collect();
        let separator = if facts.is_empty() { "" } else { ": " };
        Some(format!("moved {workload} from {source} to {target}{separator}{}", facts.join(", ")))
    };
    let summary = (workloads.len() > 1 && !phase::has_failed(migration)).then(|| format!("in total {total}"));
    workloads.iter().filter_map(line).chain(summary).collect()
}

/// Prints the state or the result to stdout, and the error to stderr.
pub(super) fn print(migration: &MigrationResponse, is_success: bool) -> Result<()> {
    let mut out = out();
    for line in outcome(migration) {
        writeln!(out, "{}", sanitize(&line))?;
    }
    out.flush()?;
    let is_requested_rollback = |code: &str| is_success && code == "migration.rolled_back";
    if let Some(error) = migration.error.as_ref().filter(|error| !is_requested_rollback(&error.code)) {
        let mut err = err();
        let paint = TermPainter::stderr();
        let code = sanitize(&error.code);
        let label = if is_success {
            paint.yellow(format!("warning[{code}]"))
        } else {
            paint.red(format!("error[{code}]"))
        };
        writeln!(err, "{label}: {}", sanitize(&error.message))?;
        if let Some(hint) = &error.hint {
            writeln!(err, "   {} {}: {}", paint.cyan("="), paint.green("help"), sanitize(hint))?;
        }
    }
    Ok(())
}

pub(super) fn print_json(value: &impl Serialize) -> Result<()> {
    let mut out = out();
    writeln!(out, "{}", serde_json::to_string(value)?)?;
    Ok(out.flush()?)
}

/// Prints a table with a row for each migration.
pub(super) fn print_list(migrations: &[MigrationResponse]) -> Result<()> {
    let row = |migration: &MigrationResponse| {
        let pauses = migration.moved.iter().filter_map(|moved| moved.pause_ms);
        let note = match (&migration.error, pauses.reduce(f64::max)) {
            (Some(error), _) => error.code.clone(),
            _ if phase::is_active(migration) => format!("{:.0}%", migration.percent),
            (None, pause) => pause.map(|ms| format!("paused {ms:.1} ms")).unwrap_or_default(),
        };
        let MigrationResponse { id, source, target, .. } = migration;
        [id.clone(), workloads(migration), source.clone(), target.clone(), phase::describe(migration), note]
    };
    let header = ["id", "workloads", "from", "to", "state", ""].map(str::to_owned);
    let mut out = out();
    for line in aligned([header].into_iter().chain(migrations.iter().map(row))) {
        writeln!(out, "{line}")?;
    }
    Ok(out.flush()?)
}

fn workloads(migration: &MigrationResponse) -> String {
    one_line(&migration.workloads.join(", "), WORKLOADS_WIDTH)
}

fn size(bytes: u64) -> String {
    format_bytes(bytes as f64)
}

fn seconds(seconds: f64) -> String {
    if seconds < 0.1 { format!("{:.0} ms", seconds * 1e3) } else { format!("{seconds:.1} s") }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    /// Returns a completed migration of one node, with `changes` applied.
    fn migration(changes: &Json) -> MigrationResponse {
        let mut fields = json!({
            "id": "m1", "source": "edge-1", "target": "edge-2", "workloads": ["counter/count"], "strategy": "live",
            "phase": "completed", "control": "run", "percent": 100, "size_estimate": 12_000_000,
            "estimated_duration_s": 0.05, "transferred_bytes": 12_400_000, "rolled_back": false,
            "moved": [{ "workload": "counter/count", "pause_ms": 3.12 }],
            "priority": 5, "wire_bytes": 0, "checkpoints": [], "created_at": "2026-01-01T00:00:00Z",
            "started_at": "2026-01-01T00:00:00Z", "ended_at": "2026-01-01T00:00:00.2Z",
        });
        fields.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        serde_json::from_value(fields).unwrap()
    }

    #[test]
    fn single_workload_has_its_pause_and_its_bytes_in_one_line() {
        let migration = migration(&json!({}));
        assert_eq!(
            plan(&migration),
            "migration m1: counter/count from edge-1 to edge-2 (live), about 12.0 MB in 50 ms"
        );
        assert_eq!(
            outcome(&migration),
            ["moved counter/count from edge-1 to edge-2: paused 3.1 ms, 12.4 MB in 0.2 s"]
        );
    }

    #[test]
    fn several_workloads_share_one_total() {
        let lines = outcome(&migration(&json!({ "workloads": ["counter/count", "model:faces"] })));
        let expected = [
            "moved counter/count from edge-1 to edge-2: paused 3.1 ms",
            "moved model:faces from edge-1 to edge-2",
            "in total 12.4 MB in 0.2 s",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn failed_migration_claims_only_what_is_known() {
        assert_eq!(outcome(&migration(&json!({ "phase": "failed", "moved": [] }))), [""; 0]);
        let partial =
            json!({ "phase": "failed", "rolled_back": true, "workloads": ["counter/count", "counter/log"] });
        let expected = [
            "moved counter/count from edge-1 to edge-2: paused 3.1 ms",
            "rolled back: counter/log is on edge-1",
        ];
        assert_eq!(outcome(&migration(&partial)), expected);
    }

    #[test]
    fn active_migration_says_what_holds_it() {
        let paused =
            json!({ "phase": "pre_sync", "control": "pause", "percent": 40, "transferred_bytes": 6_000_000 });
        assert_eq!(outcome(&migration(&paused)), ["40%  paused in pre_sync: 6.0 MB of 12.0 MB"]);
        let queued = json!({ "phase": "planning", "waits_for": "m0", "transferred_bytes": 0 });
        assert_eq!(progress(&migration(&queued)), "queued behind m0: 0 B of 12.0 MB");
    }
}
