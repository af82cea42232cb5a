//! The metrics of a hub. None has a label for the device, so their number does not grow with the fleet.

use kailash_host_base::metrics::MetricList;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};

/// The counters and gauges of a hub. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct HubMetrics {
    pub(super) uploads: Counter,
    pub(super) results: Counter,
    pub(super) duplicate_results: Counter,
    pub(super) rejected_records: Counter,
    pub(super) lost_records: Counter,
    pub(super) commits: Counter,
    pub(super) syncs: Counter,
    pub(super) enrolments: Counter,
    pub(super) denied: Counter,
    pub(super) storage_errors: Counter,
    pub(super) devices: Gauge,
    pub(super) devices_online: Gauge,
    pub(super) stored_results: Gauge,
    pub(super) conflicts: Gauge,
}

impl HubMetrics {
    pub(super) fn register(&self, registry: &mut MetricList) {
        registry.register("hub_uploads", "Uploads of devices, with or without records", self.uploads.clone());
        registry.register("hub_results", "Results that the hub has stored", self.results.clone());
        registry.register(
            "hub_duplicate_results",
            "Results that arrived again and were ignored",
            self.duplicate_results.clone(),
        );
        registry.register(
            "hub_rejected_records",
            "Records that were malformed or too large",
            self.rejected_records.clone(),
        );
        registry.register(
            "hub_lost_records",
            "Records that devices deleted before the hub had them",
            self.lost_records.clone(),
        );
        registry.register("hub_commits", "Transactions of the hub's database", self.commits.clone());
        registry.register("hub_syncs", "Sync requests for pipelines, settings and state", self.syncs.clone());
        registry.register("hub_enrolments", "Enrolment codes that were used", self.enrolments.clone());
        registry.register(
            "hub_denied",
            "Device keys and enrolment codes that were rejected",
            self.denied.clone(),
        );
        registry.register(
            "hub_storage_errors",
            "Failures of the hub's database",
            self.storage_errors.clone(),
        );
        registry.register("hub_devices", "Devices of the hub", self.devices.clone());
        registry.register("hub_devices_online", "Devices with a recent contact", self.devices_online.clone());
        registry.register("hub_stored_results", "Results that the hub holds", self.stored_results.clone());
        registry.register("hub_conflicts", "Entries of devices with a conflict", self.conflicts.clone());
    }
}
