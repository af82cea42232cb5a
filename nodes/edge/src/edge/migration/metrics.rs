//! The metrics of the migrations that a cluster has stored.

use kailash_core::{Map, Value};
use kailash_edge::orchestration::{ClusterView, Migration, MigrationPhase};
use kailash_nodes_kit::output_form::OutputForm;

/// Summarizes the stored migrations. A mean or a maximum of no values is null.
pub(super) fn metrics(view: &ClusterView, form: OutputForm) -> Value {
    let all = || view.migrations.values().map(|stored| &*stored.value);
    let in_phase = |phase| all().filter(move |migration| migration.phase == phase);
    let completed = in_phase(MigrationPhase::Completed).count();
    let failed = in_phase(MigrationPhase::Failed).count();
    let ended = completed + failed;

    let mut metrics = Map::new();
    metrics.insert("total_migrations", view.migrations.len());
    metrics.insert("active_migrations", view.migrations.len() - ended);
    metrics.insert("completed_migrations", completed);
    metrics.insert("failed_migrations", failed);
    metrics.insert("total_data_transferred", all().map(|migration| migration.transferred_bytes).sum::<u64>());
    metrics.insert("success_rate", completed as f64 / ended.max(1) as f64);
    if form.is_sdk() {
        return metrics.into();
    }

    let durations: Vec<_> = in_phase(MigrationPhase::Completed).filter_map(duration_s).collect();
    let pauses: Vec<_> =
        all().flat_map(|migration| &migration.moved).filter_map(|moved| moved.pause_ms).collect();
    metrics.insert("rolled_back_migrations", all().filter(|migration| migration.is_rolled_back).count());
    metrics.insert("total_wire_bytes", all().map(|migration| migration.wire_bytes).sum::<u64>());
    metrics.insert("mean_duration", mean(&durations));
    metrics.insert("mean_pause_ms", mean(&pauses));
    metrics.insert("max_pause_ms", pauses.into_iter().reduce(f64::max));
    metrics.insert("migrator_active", view.is_migrator_active());
    metrics.into()
}

fn duration_s(migration: &Migration) -> Option<f64> {
    Some(migration.ended_at?.saturating_since(migration.started_at?).as_secs_f64())
}

fn mean(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}
