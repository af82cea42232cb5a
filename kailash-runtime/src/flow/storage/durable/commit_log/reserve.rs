//! Space that a commit log sets aside, so that flows can still empty their links after the disk has become full.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use kailash_core::log::disk_error;

use crate::flow::storage::durable::storage::is_disk_full;

/// It holds what the ledgers lack at most, and many positions beside that.
pub(super) const RESERVE_BYTES: u64 = 8 << 20;

/// What must be free beside the reserve, for that to be worth taking again.
const MARGIN_BYTES: u64 = 1 << 20;

/// The space is that of an open file without a name. No backup copies it, and it is free for the replay after a crash.
pub(super) struct SpaceReserve {
    folder: PathBuf,
    file: Option<File>,
}

impl SpaceReserve {
    /// Creates a reserve in `folder` that is not taken yet.
    pub(super) fn new(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), file: None }
    }

    /// Takes the space unless it is already taken. Returns false if the disk is too full for that.
    pub(super) fn renew(&mut self) -> bool {
        if self.file.is_some() {
            return true;
        }
        if free_bytes(&self.folder) < RESERVE_BYTES + MARGIN_BYTES {
            return false;
        }

        match allocate(&self.folder.join("reserve")) {
            Ok(file) => self.file = Some(file),
            Err(error) if is_full(&error) => return false,
            // The commit meets the same fault, and reports it.
            Err(_) => {}
        }
        true
    }

    pub(super) fn release(&mut self) {
        self.file = None;
    }
}

/// Returns the free space of the file system of `folder`. One that does not report its size counts as large.
pub(super) fn free_bytes(folder: &Path) -> u64 {
    #[cfg(all(test, feature = "testing"))]
    if let Some(free) = super::test_machine::free_bytes(folder) {
        return free;
    }

    system::free_bytes(folder).unwrap_or(u64::MAX)
}

fn allocate(path: &Path) -> io::Result<File> {
    let file = File::create(path)?;
    fs::remove_file(path)?;

    match system::allocate(&file) {
        Err(error) if is_full(&error) => Err(error),
        // A file system that cannot allocate works without a reserve, because zeros would wear its disk.
        _ => Ok(file),
    }
}

fn is_full(error: &io::Error) -> bool {
    is_disk_full(&disk_error(error, "the reserve"))
}

#[cfg(feature = "compression")]
mod system {
    use std::{fs::File, io, path::Path};

    use rustix::fs::{FallocateFlags, fallocate, statvfs};

    pub(super) fn free_bytes(folder: &Path) -> Option<u64> {
        let disk = statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
        Some(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    pub(super) fn allocate(file: &File) -> io::Result<()> {
        Ok(fallocate(file, FallocateFlags::empty(), 0, super::RESERVE_BYTES)?)
    }
}

/// The smallest build of this crate has no access to these system calls.
#[cfg(not(feature = "compression"))]
mod system {
    use std::{fs::File, io, path::Path};

    pub(super) fn free_bytes(_: &Path) -> Option<u64> {
        None
    }

    pub(super) fn allocate(_: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
