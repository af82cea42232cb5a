//! One step of the two-way sync with a device.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Retry, Text, exec::Timestamp, to_ordered_value};
use kailash_edge::sync::{Batch, Change, MAX_VALUE_BYTES, Pull, Write};
use kailash_host_base::clock::HostClock;

use super::{DeviceReplica, ReplicaStore, changed_meanwhile};
use crate::{
    hub::{
        DeviceIdentity, HubMetrics,
        access::DeviceAuthenticator,
        pipelines::{CatalogCache, PipelineCatalog, PipelineRelease, ReleasedContent},
    },
    uplink::{DEVICE, HUB, PIPELINES_PREFIX, SyncReply, SyncRequest},
};

/// The size of the batches that the hub asks for.
const PULL_BYTES: u32 = 256 << 10;
/// A batch exceeds that size by one entry at most, which may hold the versions of a conflict.
const MAX_BATCH_BYTES: usize = PULL_BYTES as usize + 4 * MAX_VALUE_BYTES;

/// Exchanges changes with devices, and delivers their pipelines.
pub(in crate::hub) struct ReplicaSync {
    pub(in crate::hub) access: Arc<DeviceAuthenticator>,
    pub(in crate::hub) catalog: Arc<CatalogCache>,
    pub(in crate::hub) replicas: Arc<ReplicaStore>,
    pub(in crate::hub) clock: HostClock,
    pub(in crate::hub) metrics: Arc<HubMetrics>,
    pub(in crate::hub) collects_garbage: bool,
}

impl ReplicaSync {
    pub(in crate::hub) async fn sync(
        &self,
        device: &DeviceIdentity,
        request: SyncRequest,
    ) -> Result<SyncReply> {
        let state = self.access.state_of(device).await?;
        self.metrics.syncs.inc();
        if let Some(bytes) =
            request.batch.as_ref().map(|batch| batch.len()).filter(|len| *len > MAX_BATCH_BYTES)
        {
            return Err(limit(format!("a batch of changes may have {MAX_BATCH_BYTES} bytes, not {bytes}"))
                .with_fixed_limit("write smaller entries"));
        }
        let pull = Pull::decode(request.pull)?;
        let batch = request.batch.map(Batch::decode).transpose()?;
        let catalog = self.catalog.at(state.catalog_token).await?;
        let releases: Vec<_> = catalog.assigned(&state.name, &state.labels).collect();

        let mut lease = self.replicas.lease_replica(state.id).await?;
        // Before the device's batch: a write that had seen the device's edit would replace it without a conflict.
        self.deliver(lease.get()?, &catalog, &releases).await?;
        let now = self.clock.wall();
        if let Some(batch) = batch {
            admit(lease.get()?, batch, now, self.replicas.max_entries_bytes)?;
            // The batch may have deleted a release, or brought back one that a restore has undone.
            self.deliver(lease.get()?, &catalog, &releases).await?;
            if self.collects_garbage {
                // The batch shows what the device has, and the reply makes it forget the same.
                let record = lease.get()?.replica.collect(&[DEVICE.into()].into(), Duration::ZERO, now);
                lease.get()?.apply(record)?;
            }
        }
        lease.save().await?;
        let DeviceReplica { replica, token, .. } = lease.get()?;
        Ok(SyncReply {
            batch: replica.reply(&pull, now)?,
            pull: replica.pull(DEVICE).with_max_bytes(PULL_BYTES).encode()?,
            revision: catalog.revision(&state, *token),
        })
    }

    /// Writes the releases that the device lacks or that differ from those written last, and deletes the pipelines that
    /// are no longer assigned. The device's edit of any other pipeline stays, and so does its version of one that
    /// the hub cannot read.
    async fn deliver(
        &self,
        state: &mut DeviceReplica,
        catalog: &PipelineCatalog,
        releases: &[&PipelineRelease],
    ) -> Result<()> {
        let mut delivered = state.delivered.clone();
        delivered.retain(|name, _| catalog.is_unreadable(name));
        let mut writes = Vec::new();
        for release in releases {
            let name = release.name();
            let stamp = release.stamp();
            let key = key_of(name);
            if state.delivered.get(name) != Some(&stamp) || !matches!(state.replica.get(&key), Ok(Some(_))) {
                let content = match self.catalog.released_content(release).await? {
                    ReleasedContent::Intact(content) => content,
                    ReleasedContent::Removed => return Err(changed_meanwhile()),
                    ReleasedContent::Unreadable(_) => {
                        delivered
                            .extend(state.delivered.get(name).map(|stamp| (name.clone(), stamp.clone())));
                        continue;
                    }
                };
                writes.push(Write::new(key, Change::Put(to_ordered_value(&content)?)));
            }
            delivered.insert(name.clone(), stamp);
        }
        for name in state.delivered.keys().filter(|name| !delivered.contains_key(*name)) {
            writes.push(Write::new(key_of(name), Change::Delete));
        }
        state.write(&writes, self.clock.wall())?;
        state.delivered = delivered;
        Ok(())
    }
}

fn key_of(pipeline: &str) -> String {
    format!("{PIPELINES_PREFIX}{pipeline}")
}

/// Returns the time and the version of the entry of `pipeline`, if the hub wrote it and it has no conflict.
fn written_by_hub(state: &DeviceReplica, pipeline: &str) -> Option<(Timestamp, u64)> {
    let entry = state.replica.get(&key_of(pipeline)).ok()??;
    (entry.host == HUB && !entry.has_conflict).then_some((entry.timestamp, entry.version))
}

fn admit(state: &mut DeviceReplica, batch: Batch, now: Timestamp, max_bytes: u64) -> Result<()> {
    let has_entries = !batch.is_empty();
    let names: BTreeSet<_> = batch.keys().filter_map(|key| key.strip_prefix(PIPELINES_PREFIX)).collect();
    let before: Vec<_> =
        names.into_iter().map(|name| (Text::from(name), written_by_hub(state, name))).collect();
    let record = state.replica.admit(DEVICE, batch, now)?;
    // The stored size also covers what the size in memory does not count, such as the list of sessions. Up to twice the
    // memory, it may be outdated records.
    let memory = state.replica.size().bytes;
    let history = state.stored_bytes / 3;
    let used = if has_entries { memory.max(history) } else { history };
    if used >= max_bytes && record.as_ref().is_some_and(|record| record.needs_storage()) {
        let message =
            format!("the device's entries take {used} bytes at the hub, and the limit is {max_bytes}");
        return Err(limit(message).with_hint("delete entries at the hub, or raise `devices.max_entries_mb`"));
    }
    let conflicts = state.apply(record)?.conflicts;
    for (name, known) in before {
        // A hub learns of its own write only after a restore. The empty stamp matches no release.
        if written_by_hub(state, &name).is_some_and(|write| Some(write) != known) {
            state.delivered.insert(name, Text::default());
        }
    }
    let mut transaction = state.replica.transaction(now);
    conflicts.iter().for_each(|key| transaction.demote_future_versions(key));
    let demotions = transaction.finish();
    state.apply(demotions).map(drop)
}

fn limit(message: String) -> Error {
    Error::new(ErrorKind::Limit, "hub.entries", message).with_retry(Retry::Never)
}
