//! Snapshot files: sorted tables, named by a log index.
//!
//! The table's metadata holds two MessagePack records: [`SnapshotHeader`], then the log indices of the retained
//! requests. Version 0.1.0 neither writes nor reads the second.

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    log::{Disk, disk_error},
};
use serde::{Deserialize, Serialize};

use super::incoming_snapshot::RemovalGuard;
use crate::{
    coordination::{
        SnapshotStatus, msgpack,
        raft::{LogId, SnapshotMeta, StoredMembership},
        state::Meta,
    },
    table::Table,
};

/// A finished snapshot.
#[derive(Clone)]
pub struct SnapshotFile {
    pub(super) table: Arc<Table>,
    /// Present if a leader sent it: its file is unsealed until it is installed.
    pub(super) received: Option<Arc<RemovalGuard>>,
}

/// The content of a snapshot other than its keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct SnapshotHeader {
    /// The last entry that the snapshot includes.
    pub(super) last: Option<LogId>,
    pub(super) membership: StoredMembership,
    pub(super) meta: Meta,
}

impl SnapshotFile {
    pub(super) fn from_table(table: Table) -> Self {
        Self { table: Arc::new(table), received: None }
    }

    /// Seals a received snapshot, so that the next start loads it.
    ///
    /// # Errors
    /// Storage failures.
    pub(super) fn seal(&self) -> Result<()> {
        if let Some(guard) = &self.received {
            self.table.seal()?;
            guard.disarm();
        }
        Ok(())
    }

    /// Opens the file `name` and verifies all of it.
    ///
    /// # Errors
    /// Code `table.damaged` or `format.newer` for an unusable file; storage failures.
    pub fn open(disk: &dyn Disk, name: &str) -> Result<Self> {
        let table = Table::open(disk, name)?.ok_or_else(|| unusable(name, "it is incomplete"))?;
        table.verify()?;
        Ok(Self::from_table(table))
    }

    /// Returns the size of the file, in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.table.size()
    }

    /// Reads `length` raw bytes at `offset`, for sending the file.
    ///
    /// # Errors
    /// Storage failures.
    pub fn bytes(&self, offset: u64, length: usize) -> Result<Vec<u8>> {
        self.table.bytes(offset, length)
    }

    /// Returns the snapshot's Raft metadata.
    ///
    /// # Errors
    /// Code `table.damaged`.
    pub fn meta(&self) -> Result<SnapshotMeta> {
        let SnapshotHeader { last, membership, .. } = self.header()?;
        Ok(SnapshotMeta { last_log_id: last, last_membership: membership })
    }

    pub(super) fn header(&self) -> Result<SnapshotHeader> {
        let unreadable = |error: rmp_serde::decode::Error| unusable(self.name(), &error.to_string());
        let mut bytes = &self.table.meta()[..];
        let mut header: SnapshotHeader = msgpack::decode_next(&mut bytes).map_err(unreadable)?;
        if !bytes.is_empty() {
            header.meta.restore_request_indices(msgpack::decode(bytes).map_err(unreadable)?);
        }
        Ok(header)
    }

    pub(super) fn name(&self) -> &str {
        self.table.name()
    }
}

impl SnapshotHeader {
    /// Returns the status of `snapshot`, which has this header.
    pub(super) fn status(&self, snapshot: &SnapshotFile) -> SnapshotStatus {
        SnapshotStatus {
            last: self.last.map_or(0, |last| last.index),
            at: self.meta.clock().millis,
            bytes: snapshot.size(),
        }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        let unwritable = |error| Error::internal(format!("cannot encode a snapshot header: {error}"));
        let mut bytes = rmp_serde::to_vec(self).map_err(unwritable)?;
        rmp_serde::encode::write(&mut bytes, &self.meta.request_indices()).map_err(unwritable)?;
        Ok(bytes)
    }
}

pub(super) fn unusable(name: &str, reason: &str) -> Error {
    let message = format!("the snapshot {name} cannot be used: {reason}");
    Error::new(ErrorKind::Internal, "table.damaged", message).with_retry(Retry::Never)
}

const SUFFIX: &str = ".snap";

/// Lists the snapshots on `disk`, sorted by index and number.
pub(super) fn list(disk: &dyn Disk) -> Result<Vec<(u64, u32, String)>> {
    let names = disk.list().map_err(|error| disk_error(&error, "the folder of snapshots"))?;
    let parse = |name: String| {
        let (index, number) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        Some((index.parse().ok()?, number.parse().ok()?, name))
    };
    let mut found: Vec<_> = names.into_iter().filter_map(parse).collect();
    found.sort_unstable();
    Ok(found)
}

/// Returns an unused file name for a snapshot up to log index `index`.
pub(super) fn new_name(disk: &dyn Disk, index: u64) -> Result<String> {
    let next_number = list(disk)?
        .into_iter()
        .filter(|(other_index, _, _)| *other_index == index)
        .map(|(_, number, _)| number + 1)
        .max();
    Ok(format!("{index:020}-{:04}{SUFFIX}", next_number.unwrap_or(0)))
}

/// Removes the snapshot `name`.
pub(super) fn remove(disk: &dyn Disk, name: &str) -> Result<()> {
    disk.remove(name).map_err(|error| disk_error(&error, &format!("the snapshot {name}")))
}

/// Removes all snapshots except `current`. Call it only at startup: later, others may be in progress.
pub(super) fn remove_all_except(disk: &dyn Disk, current: Option<&str>) -> Result<()> {
    for (_, _, name) in list(disk)?.into_iter().filter(|(_, _, name)| Some(&**name) != current) {
        remove(disk, &name)?;
    }
    Ok(())
}

/// Returns the finished snapshot with the highest log id, and fails if it is damaged.
///
/// # Errors
/// Codes `table.damaged` and `format.newer`; storage failures.
pub(super) fn newest(disk: &dyn Disk) -> Result<Option<SnapshotFile>> {
    // The names do not determine the order: a received snapshot is named before its content is known.
    let mut finished = Vec::new();
    for (_, _, name) in list(disk)? {
        if let Some(snapshot) = Table::open(disk, &name)?.map(SnapshotFile::from_table) {
            finished.push((snapshot.header()?.last, snapshot));
        }
    }
    let newest = finished.into_iter().max_by_key(|(last, _)| *last).map(|(_, snapshot)| snapshot);
    newest.iter().try_for_each(|snapshot| snapshot.table.verify())?;
    Ok(newest)
}
