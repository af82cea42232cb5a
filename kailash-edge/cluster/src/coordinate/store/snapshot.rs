//! Snapshots: tables named by a log index.
//!
//! The meta of the table holds two MessagePack records: [`About`], then the log indices of the remembered requests. Version 0.1.0
//! neither writes nor reads the second.

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    log::{Disk, disk_error},
};
use serde::{Deserialize, Serialize};

use super::incoming::RemovalGuard;
use crate::{
    coordinate::{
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

/// What a snapshot says beside the keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct About {
    /// The last entry that it holds.
    pub(super) last: Option<LogId>,
    pub(super) membership: StoredMembership,
    pub(super) meta: Meta,
}

impl SnapshotFile {
    pub(super) fn of(table: Table) -> Self {
        Self { table: Arc::new(table), received: None }
    }

    /// Makes a received snapshot one that the next start loads.
    ///
    /// # Errors
    /// Failing storage.
    pub(super) fn seal(&self) -> Result<()> {
        if let Some(guard) = &self.received {
            self.table.seal()?;
            guard.disarm();
        }
        Ok(())
    }

    /// Opens the file `name` and reads all of it.
    ///
    /// # Errors
    /// Code `table.damaged` or `format.newer` for one that cannot be used; failing storage.
    pub fn open(disk: &dyn Disk, name: &str) -> Result<Self> {
        let table = Table::open(disk, name)?.ok_or_else(|| unusable(name, "it has no end"))?;
        table.verify()?;
        Ok(Self::of(table))
    }

    /// The length in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.table.size()
    }

    /// `length` bytes at `offset`, for those who send it.
    ///
    /// # Errors
    /// Failing storage.
    pub fn bytes(&self, offset: u64, length: usize) -> Result<Vec<u8>> {
        self.table.bytes(offset, length)
    }

    /// What Raft needs to know of it.
    ///
    /// # Errors
    /// Code `table.damaged`.
    pub fn meta(&self) -> Result<SnapshotMeta> {
        let About { last, membership, .. } = self.about()?;
        Ok(SnapshotMeta { last_log_id: last, last_membership: membership })
    }

    pub(super) fn about(&self) -> Result<About> {
        let unreadable = |error: rmp_serde::decode::Error| unusable(self.name(), &error.to_string());
        let mut bytes = &self.table.meta()[..];
        let mut about: About = msgpack::decode_next(&mut bytes).map_err(unreadable)?;
        if !bytes.is_empty() {
            about.meta.restore_request_indices(msgpack::decode(bytes).map_err(unreadable)?);
        }
        Ok(about)
    }

    pub(super) fn name(&self) -> &str {
        self.table.name()
    }
}

impl About {
    /// The snapshot that says this.
    pub(super) fn status(&self, snapshot: &SnapshotFile) -> SnapshotStatus {
        SnapshotStatus {
            last: self.last.map_or(0, |last| last.index),
            at: self.meta.clock().millis,
            bytes: snapshot.size(),
        }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        let unwritable = |error| Error::internal(format!("a snapshot cannot be described: {error}"));
        let mut bytes = rmp_serde::to_vec(self).map_err(unwritable)?;
        rmp_serde::encode::write(&mut bytes, &self.meta.request_indices()).map_err(unwritable)?;
        Ok(bytes)
    }
}

pub(super) fn unusable(name: &str, why: &str) -> Error {
    let message = format!("the snapshot {name} cannot be used: {why}");
    Error::new(ErrorKind::Internal, "table.damaged", message).with_retry(Retry::Never)
}

const SUFFIX: &str = ".snap";

/// The snapshots in a folder by index and number, oldest first.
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

/// A name that no snapshot has, for one that reaches to log index `index`.
pub(super) fn new_name(disk: &dyn Disk, index: u64) -> Result<String> {
    let taken =
        list(disk)?.into_iter().filter(|(at, _, _)| *at == index).map(|(_, number, _)| number + 1).max();
    Ok(format!("{index:020}-{:04}{SUFFIX}", taken.unwrap_or(0)))
}

/// Removes the snapshot called `name`.
pub(super) fn remove(disk: &dyn Disk, name: &str) -> Result<()> {
    disk.remove(name).map_err(|error| disk_error(&error, &format!("the snapshot {name}")))
}

/// Removes all snapshots but the one called `kept`. Only at a start: later, others may be in progress.
pub(super) fn keep_only(disk: &dyn Disk, kept: Option<&str>) -> Result<()> {
    for (_, _, name) in list(disk)?.into_iter().filter(|(_, _, name)| Some(&**name) != kept) {
        remove(disk, &name)?;
    }
    Ok(())
}

/// The finished snapshot that reaches furthest. One that was finished and is damaged is refused.
///
/// # Errors
/// Code `table.damaged`, `format.newer`, or failing storage.
pub(super) fn newest(disk: &dyn Disk) -> Result<Option<SnapshotFile>> {
    // Names do not give the order: a received snapshot is named before its content is known.
    let mut finished = Vec::new();
    for (_, _, name) in list(disk)? {
        if let Some(snapshot) = Table::open(disk, &name)?.map(SnapshotFile::of) {
            finished.push((snapshot.about()?.last, snapshot));
        }
    }
    let newest = finished.into_iter().max_by_key(|(last, _)| *last).map(|(_, snapshot)| snapshot);
    newest.iter().try_for_each(|snapshot| snapshot.table.verify())?;
    Ok(newest)
}
