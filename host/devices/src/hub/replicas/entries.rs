//! Lets operators read and write the entries of a device, and settle their conflicts. The device gets the changes at its
//! next sync.

use kailash_core::{Error, Map, Result, Text, Value};
use kailash_edge::{
    data::{DataPage, KeyRange},
    sync::{Change, Conflict, Entry, Expect, Resolution, Write},
};

use super::{ReplicaLease, ReplicaStore};
use crate::{
    hub::{devices::device_id, names::quoted, page_size},
    uplink::{SETTINGS_PREFIX, STATE_PREFIX, readable_conflicts, readable_entries},
};

impl ReplicaStore {
    pub(in crate::hub) async fn entries(
        &self,
        device: &str,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<Entry>> {
        let size = page_size(Some(limit))?;
        Ok(readable_entries(&self.lease_by_name(device).await?.get()?.replica, prefix, after, size))
    }

    pub(in crate::hub) async fn entry_page(&self, device: &str, range: &KeyRange) -> Result<DataPage<Entry>> {
        Ok(DataPage::of_entries(&self.lease_by_name(device).await?.get()?.replica, range))
    }

    pub(in crate::hub) async fn set_entry(&self, device: &str, key: &str, value: Value) -> Result<Entry> {
        check_key(key)?;
        let entry = self.write_entry(device, Write::new(key, Change::Put(value))).await?;
        entry.ok_or_else(|| Error::internal("an entry is missing after its write"))
    }

    pub(in crate::hub) async fn delete_entry(&self, device: &str, key: &str) -> Result<()> {
        check_key(key)?;
        self.write_entry(device, Write::new(key, Change::Delete).expecting(Expect::Present)).await.map(drop)
    }

    pub(in crate::hub) async fn conflicts(&self, device: &str) -> Result<Vec<Conflict>> {
        Ok(readable_conflicts(&self.lease_by_name(device).await?.get()?.replica))
    }

    pub(in crate::hub) async fn conflict_page(
        &self,
        device: &str,
        range: &KeyRange,
    ) -> Result<DataPage<Conflict>> {
        Ok(DataPage::of_conflicts(&self.lease_by_name(device).await?.get()?.replica, range))
    }

    pub(in crate::hub) async fn resolve(
        &self,
        device: &str,
        key: &str,
        resolution: Resolution,
        conflict: Option<Text>,
    ) -> Result<Option<Entry>> {
        self.write_entry(device, Write::new(key, Change::Resolve { with: resolution, conflict })).await
    }

    /// Returns those of the settings `names` that `device` has.
    pub(in crate::hub) async fn settings_of(&self, device: &str, names: &[Text]) -> Result<Map> {
        let mut lease = self.lease_by_name(device).await?;
        let mut settings = Map::new();
        for name in names {
            if let Some(entry) = lease.get()?.replica.get(&format!("{SETTINGS_PREFIX}{name}"))? {
                settings.insert(name.clone(), entry.value);
            }
        }
        Ok(settings)
    }

    async fn write_entry(&self, device: &str, write: Write) -> Result<Option<Entry>> {
        let mut lease = self.lease_by_name(device).await?;
        lease.get()?.write(std::slice::from_ref(&write), self.clock.wall())?;
        lease.save().await?;
        lease.get()?.replica.get(&write.key)
    }

    async fn lease_by_name(&self, name: &str) -> Result<ReplicaLease<'_>> {
        let device = device_id(&mut self.database.read().await?, name).await?;
        self.lease_replica(device).await
    }
}

/// Pipelines reach a device only by being published.
fn check_key(key: &str) -> Result<()> {
    let name = key.strip_prefix(SETTINGS_PREFIX).or_else(|| key.strip_prefix(STATE_PREFIX));
    if name.is_some_and(|name| !name.is_empty() && !name.chars().any(char::is_control)) {
        return Ok(());
    }
    Err(Error::invalid("hub.entry_key", format!("an operator cannot write the entry {}", quoted(key)))
        .with_hint(
            "use `settings/NAME` or `state/NAME`, without control characters; pipelines are published",
        ))
}
