//! The hub's side of each device's pipelines, settings and state: one [`Replica`] for each device, stored as records.
//!
//! An operation takes the replica out of the cache, changes it, stores the new records, and puts it back. After a failure
//! or a cancellation it is not put back, so the cache never holds a change that the database lacks.

mod cache;
mod entries;
mod sync;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kailash_core::{Result, Text, exec::Timestamp};
use kailash_edge::sync::{Applied, ConflictStrategy, MergeType, Record, Replica, SessionId, Settings, Write};
use kailash_host_base::clock::HostClock;
use kailash_runtime::task;
use tokio::sync::MutexGuard;

pub(super) use self::{cache::ReplicaCache, sync::ReplicaSync};
use super::{
    database::{HubDatabase, damaged, params, to_json, unavailable},
    random_token,
};
use crate::uplink::HUB;

/// A snapshot replaces the records when there are more, or when most of their bytes are outdated.
const MAX_RECORDS: usize = 64;
const MIN_OUTDATED_BYTES: u64 = 64 << 10;

/// The number of deleted entries from which they are collected. They take half of the lowest limit of a device.
const MIN_GARBAGE: usize = 2048;

/// The hub may write this multiple of `devices.max_entries_mb`, so that a device at its limit still gets its pipelines.
const HUB_LIMIT_FACTOR: u64 = 4;

/// The replica of one device, with what the database holds of it.
struct DeviceReplica {
    device: i64,
    replica: Replica,
    /// The column `replica_token` of the state in the database.
    token: i64,
    /// The stamp of each release that the hub has written, by the name of the pipeline.
    delivered: BTreeMap<Text, Text>,
    stored_records: usize,
    stored_bytes: u64,
    /// The records that are applied and not stored.
    unsaved: Vec<Bytes>,
}

impl DeviceReplica {
    fn apply(&mut self, record: Option<Record>) -> Result<Applied> {
        let Some(record) = record else { return Ok(Applied::default()) };
        if record.needs_storage() {
            self.unsaved.push(record.encode()?);
        }
        Ok(self.replica.apply(record))
    }

    /// Applies all of `writes`, or none.
    fn write(&mut self, writes: &[Write], now: Timestamp) -> Result<()> {
        let mut transaction = self.replica.transaction(now);
        for write in writes {
            transaction.write(write)?;
        }
        let record = transaction.finish();
        self.apply(record).map(drop)
    }
}

/// The exclusive use of a device's replica. Dropping it keeps the replica in the cache, unless it has unsaved changes.
struct ReplicaLease<'a> {
    store: &'a ReplicaStore,
    /// `None` only while it is dropped.
    replica: Option<DeviceReplica>,
    _exclusive: MutexGuard<'a, ()>,
}

impl ReplicaLease<'_> {
    fn get(&mut self) -> Result<&mut DeviceReplica> {
        self.replica.as_mut().ok_or_else(super::database::stopped)
    }

    /// Stores the changes durably.
    async fn save(&mut self) -> Result<()> {
        let store = self.store;
        let state = self.get()?;
        if state.unsaved.is_empty() {
            return Ok(());
        }
        let size = state.replica.size();
        let token = random_token()?;
        let total = |records: &[Bytes]| records.iter().map(|record| record.len() as u64).sum::<u64>();
        let mut records = state.unsaved.clone();
        let mut count = state.stored_records + records.len();
        let mut bytes = state.stored_bytes + total(&records);
        let compacts = count > MAX_RECORDS || bytes > 2 * size.bytes + MIN_OUTDATED_BYTES;
        if compacts {
            records = state.replica.snapshot().collect::<Result<_>>()?;
            count = records.len();
            bytes = total(&records);
        }

        let mut transaction = store.database.write().await?;
        let sql = "UPDATE hub_devices SET replica_token = ?, conflicts = ?, delivered = ? \
                   WHERE id = ? AND replica_token = ?";
        let change = params![token, size.conflicts, to_json(&state.delivered)?, state.device, state.token];
        if transaction.execute(sql, change).await? == 0 {
            return Err(changed_meanwhile());
        }
        if compacts {
            transaction
                .execute("DELETE FROM hub_replica_records WHERE device = ?", params![state.device])
                .await?;
        }
        // One by one, because their numbers must rise in this order.
        for record in records {
            let sql = "INSERT INTO hub_replica_records (device, record) VALUES (?, ?)";
            transaction.execute(sql, params![state.device, &record[..]]).await?;
        }
        transaction.commit().await?;
        state.token = token;
        state.replica.share_rounds(token.cast_unsigned());
        state.stored_records = count;
        state.stored_bytes = bytes;
        state.unsaved.clear();
        Ok(())
    }
}

impl Drop for ReplicaLease<'_> {
    fn drop(&mut self) {
        if let Some(replica) = self.replica.take().filter(|replica| replica.unsaved.is_empty()) {
            self.store.cache.put(replica);
        }
    }
}

/// Loads and stores the replicas of devices.
pub(super) struct ReplicaStore {
    pub(super) database: Arc<HubDatabase>,
    pub(super) cache: ReplicaCache,
    pub(super) clock: HostClock,
    pub(super) max_entries_bytes: u64,
}

impl ReplicaStore {
    /// Waits for the other operations on the replica of `device`, and returns it as the database has it.
    async fn lease_replica(&self, device: i64) -> Result<ReplicaLease<'_>> {
        let exclusive = self.cache.lock(device).await;
        let mut connection = self.database.read().await?;
        let sql = "SELECT replica_token, delivered FROM hub_devices WHERE id = ?";
        let row = connection.fetch_optional(sql, params![device]).await?.ok_or_else(changed_meanwhile)?;
        let token = row.integer("replica_token")?;
        if let Some(cached) = self.cache.take(device).filter(|cached| cached.token == token) {
            return Ok(ReplicaLease { store: self, replica: Some(cached), _exclusive: exclusive });
        }
        let delivered = row.json("delivered")?;
        let sql = "SELECT record FROM hub_replica_records WHERE device = ? ORDER BY seq";
        let rows = connection.fetch(sql, params![device]).await?;
        drop(connection);
        let mut records = Vec::with_capacity(rows.len());
        for row in rows {
            records.push(Bytes::copy_from_slice(row.bytes("record")?));
        }
        let stored_records = records.len();
        let stored_bytes = records.iter().map(|record| record.len() as u64).sum();

        let mut settings = Settings::new(HUB, MergeType::LastWrite);
        // The hub's version is shown, whatever the device's clock says; the other is reported as a conflict.
        settings.strategy = ConflictStrategy::LocalWins;
        settings.max_bytes = HUB_LIMIT_FACTOR * self.max_entries_bytes;
        settings.min_garbage = MIN_GARBAGE;
        let session = SessionId(random_token()?.cast_unsigned());
        let open = move || Replica::open(settings, session, records).map_err(|error| damaged(&error));
        let mut replica = task::blocking(open).await?;
        // A load balancer may send each step of a sync to another process.
        replica.share_rounds(token.cast_unsigned());
        let loaded = DeviceReplica {
            device,
            replica,
            token,
            delivered,
            stored_records,
            stored_bytes,
            unsaved: Vec::new(),
        };
        Ok(ReplicaLease { store: self, replica: Some(loaded), _exclusive: exclusive })
    }
}

/// The device or one of its pipelines was removed, or another process has written its replica.
fn changed_meanwhile() -> kailash_core::Error {
    unavailable("the device or its pipelines have changed during the request".to_owned())
        .with_hint("try again")
}
