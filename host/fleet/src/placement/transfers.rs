//! Limits and counts what this host sends for each migration.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Text, locks::MutexExt};
use kailash_edge::orchestration::{MoveTarget, Workload};
use kailash_runtime::standby::TransferMeter;

use super::client::ClusterClient;

/// What this process has done for one migration.
pub(super) struct Transfer {
    pub(super) meter: Arc<TransferMeter>,
    /// The bytes that the migration had sent before: their content, and on the wire.
    earlier_bytes: (u64, u64),
    pub(super) hashes: Mutex<BTreeMap<Workload, Text>>,
    pub(super) pauses: Mutex<BTreeMap<Workload, Duration>>,
}

impl Transfer {
    /// Returns the bytes sent so far, before and after compression.
    pub(super) fn bytes(&self) -> (u64, u64) {
        (self.earlier_bytes.0 + self.meter.content_bytes(), self.earlier_bytes.1 + self.meter.wire_bytes())
    }
}

/// The transfers from this host.
pub(super) struct Transfers {
    cluster: Arc<ClusterClient>,
    by_migration: Mutex<BTreeMap<Text, Arc<Transfer>>>,
}

impl Transfers {
    pub(super) fn new(cluster: &Arc<ClusterClient>) -> Self {
        Self { cluster: Arc::clone(cluster), by_migration: Mutex::default() }
    }

    /// Returns the meter of the migration that `target` belongs to.
    pub(super) fn meter(&self, target: &MoveTarget) -> Arc<TransferMeter> {
        Arc::clone(&self.open(target).meter)
    }

    pub(super) fn open(&self, target: &MoveTarget) -> Arc<Transfer> {
        let create = || {
            let stored = self.cluster.view().migrations.get(&target.migration).cloned();
            Arc::new(Transfer {
                meter: Arc::new(TransferMeter::new(target.bytes_per_s, target.compresses)),
                earlier_bytes: stored
                    .map_or((0, 0), |stored| (stored.value.transferred_bytes, stored.value.wire_bytes)),
                hashes: Mutex::default(),
                pauses: Mutex::default(),
            })
        };
        Arc::clone(self.by_migration.locked().entry(target.migration.clone()).or_insert_with(create))
    }

    pub(super) fn get(&self, migration: &str) -> Option<Arc<Transfer>> {
        self.by_migration.locked().get(migration).cloned()
    }

    pub(super) fn retain(&self, migrations: &BTreeSet<Text>) {
        self.by_migration.locked().retain(|id, _| migrations.contains(id));
    }
}
