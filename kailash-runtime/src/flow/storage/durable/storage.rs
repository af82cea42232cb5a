//! Opens the logs of ledgers and commits.

mod on_demand;

use std::{io, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use kailash_core::{
    Error, Result,
    log::{Disk, DiskFile, Folder, LogSettings, Runner, SegmentLog},
};

use self::on_demand::OnDemandFolder;

const LEDGER_SEGMENT_BYTES: u64 = 8 << 20;

/// The size of one write, unless a single record is larger. Each log keeps a buffer of that size.
const WRITE_BYTES: usize = 1 << 20;

/// Opens the log of a ledger that writes and syncs each checkpoint itself, on a thread of its own.
///
/// # Errors
/// A corrupt record, a newer format, storage errors.
pub(in crate::flow) fn open_log(disk: impl Disk + 'static) -> Result<SegmentLog> {
    let settings = LogSettings {
        segment_bytes: LEDGER_SEGMENT_BYTES,
        wait_for_room: true,
        patience: Duration::ZERO,
        without_gaps: true,
    };
    SegmentLog::open(disk, settings)
}

/// Opens a commit log, and locks it. Each operation runs on the thread of its caller, and fails on a full disk.
///
/// # Errors
/// As [`open_log`]; code `log.locked` while the folder is in use.
pub(super) fn open_commit_log(folder: &Path, segment_bytes: u64) -> Result<SegmentLog> {
    #[cfg(all(test, feature = "testing"))]
    if let Some((disk, segment_bytes)) = super::commit_log::test_machine::observed_disk(folder)? {
        return open_threadless(disk, segment_bytes);
    }
    open_threadless(Folder::open(folder)?, segment_bytes)
}

/// Opens the log of a ledger behind a commit log, as [`open_unlocked`] does. The lock of the commit log protects it, because
/// every release takes that before it touches a folder with a mark.
///
/// # Errors
/// As [`open_commit_log`].
pub(super) fn open_behind_commit_log(folder: &Path) -> Result<SegmentLog> {
    #[cfg(all(test, feature = "testing"))]
    if let Some((disk, segment_bytes)) = super::commit_log::test_machine::observed_disk(folder)? {
        return open_threadless(disk, segment_bytes);
    }
    open_unlocked(folder)
}

/// Opens the log of a ledger so that it keeps no thread, no lock and no open file.
///
/// # Errors
/// As [`open_commit_log`].
pub(super) fn open_unlocked(folder: &Path) -> Result<SegmentLog> {
    // Opening cuts a torn tail, which must not be the write of a node that runs.
    let _lock = Folder::open(folder)?;
    open_threadless(OnDemandFolder::new(folder), LEDGER_SEGMENT_BYTES)
}

fn open_threadless(disk: impl Disk + 'static, segment_bytes: u64) -> Result<SegmentLog> {
    SegmentLog::open(ThreadlessDisk(disk), LogSettings { segment_bytes, ..LogSettings::default() })
}

/// Appends `records`, and blocks until they are on disk. After an error, the log has a prefix of them.
pub(super) fn append_all(log: &SegmentLog, mut records: &[Bytes]) -> Result<()> {
    while !records.is_empty() {
        let mut bytes = 0;
        let mut count = 0;
        while count < records.len() && bytes < WRITE_BYTES {
            bytes += records[count].len();
            count += 1;
        }

        let (piece, rest) = records.split_at(count);
        pollster::block_on(log.append(piece.to_vec())?)?;
        records = rest;
    }
    Ok(())
}

pub(super) fn is_disk_full(error: &Error) -> bool {
    error.code() == "log.full"
}

struct ThreadlessDisk<D>(D);

impl<D: Disk> Disk for ThreadlessDisk<D> {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.0.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.0.open(name)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    /// Only a log that waits for room asks for a delay.
    fn runner(&self) -> Option<Runner> {
        Some(Arc::new(|_, work| work()))
    }
}
