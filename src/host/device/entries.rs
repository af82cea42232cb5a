//! The entries that a device shares with its hub: one replica of the sync engine for pipelines, settings and state.

use std::{path::Path, sync::Arc, time::Duration};

use kailash_core::{Error, Map, Result, Text, Value, exec::SystemClock, log::Folder};
use kailash_edge::sync::{
    Change, Conflict, ConflictStrategy, Entry, LogStorage, MergeType, Resolution, Settings, Store, Write,
};

use super::Device;
use crate::host::{
    config::EdgeSection,
    unusable_files::{UnusableFiles, rename_damaged},
    uplink::{DEVICE, HUB, SETTINGS_PREFIX, STATE_PREFIX, readable_conflicts, readable_entries},
};

/// Opens the replica in `folder`. A damaged one starts empty, and gets back from the hub what it had synced. Blocks.
pub(super) fn open(folder: &Path, section: &EdgeSection, unusable: &UnusableFiles) -> Result<Store> {
    let mut settings = Settings::new(DEVICE, MergeType::LastWrite);
    // No clock decides a conflict, so both sides show the same version however wrong the device's clock is.
    (settings.strategy, settings.home) = (ConflictStrategy::LocalWins, HUB.into());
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

impl Device {
    /// Returns the entry `key`, such as `settings/limit` or `state/valve`.
    ///
    /// # Errors
    /// Code `sync.damaged`.
    pub fn shared(&self, key: &str) -> Result<Option<Entry>> {
        self.0.entries.get(key)
    }

    /// Returns the entries whose keys start with `prefix`, in order.
    ///
    /// # Errors
    /// None: an entry that cannot be read is logged and skipped.
    pub fn list_shared(&self, prefix: &str) -> Result<Vec<Entry>> {
        Ok(readable_entries(&self.0.entries.replica(), prefix, "", usize::MAX))
    }

    /// Sets or deletes the entry `settings/KEY` or `state/KEY`. The hub gets the change at the next sync.
    ///
    /// # Errors
    /// Kind `Invalid`, code `device.key`, for another key; kind `Limit`; a storage failure.
    pub async fn set_shared(&self, key: &str, value: Option<Value>) -> Result<()> {
        let name = [SETTINGS_PREFIX, STATE_PREFIX].into_iter().find_map(|prefix| key.strip_prefix(prefix));
        if name.is_none_or(str::is_empty) {
            let message = format!("a key is `{SETTINGS_PREFIX}` or `{STATE_PREFIX}` followed by a name");
            return Err(Error::invalid("device.key", message));
        }
        self.0.entries.write(Write::new(key, value.map_or(Change::Delete, Change::Put))).await?;
        if key.starts_with(SETTINGS_PREFIX) {
            self.apply_entries().await?;
        }
        Ok(())
    }

    /// Returns the entries that the device and the hub have changed at the same time. The hub's version applies until
    /// the conflict is settled on either side.
    ///
    /// # Errors
    /// None: a conflict that cannot be read is logged and skipped.
    pub fn conflicts(&self) -> Result<Vec<Conflict>> {
        Ok(readable_conflicts(&self.0.entries.replica()))
    }

    /// Settles the conflict of `key`. With the `conflict`'s id, a version that has arrived since cannot be lost unseen.
    ///
    /// # Errors
    /// There is no such conflict or version; a storage failure.
    pub async fn resolve(&self, key: &str, with: Resolution, conflict: Option<Text>) -> Result<()> {
        self.0.entries.write(Write::new(key, Change::Resolve { with, conflict })).await?;
        self.apply_entries().await.map(drop)
    }

    /// Makes the pipelines and the settings of the replica take effect. Returns the names of the changed pipelines.
    pub(super) async fn apply_entries(&self) -> Result<Vec<Text>> {
        let _applying = self.0.pipelines.applying.lock().await;
        if let Some(environment) = &self.0.environment {
            let mut settings = Map::new();
            for entry in self.list_shared(SETTINGS_PREFIX)? {
                settings.insert(&entry.key[SETTINGS_PREFIX.len()..], entry.value);
            }
            environment.provide(settings);
        }
        self.load_pipelines().await
    }
}
