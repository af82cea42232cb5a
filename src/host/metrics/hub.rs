//! The metrics of a hub. None has a label for the device, so their number does not grow with the fleet.

use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::Registry,
};

/// The counters and gauges of a hub. Clones share them.
#[derive(Clone, Debug, Default)]
pub(in crate::host) struct HubMetrics {
    pub(in crate::host) uploads: Counter,
    pub(in crate::host) results: Counter,
    pub(in crate::host) duplicate_results: Counter,
    pub(in crate::host) rejected_records: Counter,
    pub(in crate::host) lost_records: Counter,
    pub(in crate::host) commits: Counter,
    pub(in crate::host) syncs: Counter,
    pub(in crate::host) enrolments: Counter,
    pub(in crate::host) denied: Counter,
    pub(in crate::host) storage_errors: Counter,
    pub(in crate::host) devices: Gauge,
    pub(in crate::host) devices_online: Gauge,
    pub(in crate::host) stored_results: Gauge,
    pub(in crate::host) conflicts: Gauge,
}

impl HubMetrics {
    /// Creates the metrics in `registry`.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let hub = Self::default();
        registry.register("hub_uploads", "Uploads of devices, with or without records", hub.uploads.clone());
        registry.register("hub_results", "Results that the hub has stored", hub.results.clone());
        registry.register(
            "hub_duplicate_results",
            "Results that arrived again and were ignored",
            hub.duplicate_results.clone(),
        );
        registry.register(
            "hub_rejected_records",
            "Records that were malformed or too large",
            hub.rejected_records.clone(),
        );
        registry.register(
            "hub_lost_records",
            "Records that devices deleted before the hub had them",
            hub.lost_records.clone(),
        );
        registry.register("hub_commits", "Transactions of the hub's database", hub.commits.clone());
        registry.register("hub_syncs", "Sync requests for pipelines, settings and state", hub.syncs.clone());
        registry.register("hub_enrolments", "Enrolment codes that were used", hub.enrolments.clone());
        registry.register(
            "hub_denied",
            "Device keys and enrolment codes that were rejected",
            hub.denied.clone(),
        );
        registry.register("hub_storage_errors", "Failures of the hub's database", hub.storage_errors.clone());
        registry.register("hub_devices", "Devices of the hub", hub.devices.clone());
        registry.register("hub_devices_online", "Devices with a recent contact", hub.devices_online.clone());
        registry.register("hub_stored_results", "Results that the hub holds", hub.stored_results.clone());
        registry.register("hub_conflicts", "Entries of devices with a conflict", hub.conflicts.clone());
        hub
    }
}
