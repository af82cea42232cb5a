//! The entries that a device shares with its hub: one replica of the sync engine for pipelines, settings and state.

use std::{path::Path, sync::Arc, time::Duration};

use kailash_core::{Result, exec::SystemClock, log::Folder};
use kailash_edge::sync::{ConflictStrategy, Entry, LogStorage, MergeType, Settings, Store};
use kailash_host_base::{
    config::EdgeSection,
    unusable_files::{UnusableFiles, rename_damaged},
};

use crate::uplink::{DEVICE, HUB, readable_entries};

/// Opens the replica in `folder`. A damaged one starts empty, and gets back from the hub what it had synced. Blocks.
pub(super) fn open(folder: &Path, section: &EdgeSection, unusable: &UnusableFiles) -> Result<Store> {
    let mut settings = Settings::new(DEVICE, MergeType::LastWrite);
    // No clock decides a conflict, so both sides show the same version however wrong the device's clock is.
    settings.strategy = ConflictStrategy::LocalWins;
    settings.home = HUB.into();
    settings.max_drift = Duration::MAX;
    settings.max_bytes = section.pipeline_cache_size_mb << 20;
    let path = folder.join("replica");
    let open = || {
        let storage = LogStorage::open(Folder::open(&path)?)?;
        Store::open(settings.clone(), storage, Arc::new(SystemClock::default()))
    };
    match open() {
        Err(damage) if matches!(damage.code(), "log.damaged" | "sync.damaged") => {
            let original = rename_damaged(&path)?;
            let consequence = format!(
                "pipelines, settings and state are fetched from the hub again; the original is `{}`",
                original.display()
            );
            unusable.report(&path, consequence, damage);
            open()
        }
        opened => opened,
    }
}

/// Returns the readable entries whose keys start with `prefix`, in order.
pub(super) fn list(store: &Store, prefix: &str) -> Vec<Entry> {
    readable_entries(&store.replica(), prefix, "", usize::MAX)
}
