//! Replaces a damaged result log by a copy of its intact records, so that one bad sector does not stop a device.
//!
//! The records get new indices. The hub's position then no longer fits, and the device offers all of them again.

use std::{fs, io, path::Path};

use bytes::Bytes;
use kailash_core::{
    Error, Result,
    folders::rename_durably,
    log::{ReadOnlyFolder, SegmentLog, salvage_records},
};
use kailash_host_base::unusable_files::{UnusableFiles, rename_damaged};

/// The number of records that are copied with one sync.
const COPY_BATCH_RECORDS: usize = 1024;

/// Opens the log at `path`, and salvages it first if it is damaged. The flag of `open` says whether writes wait for a
/// full disk. Blocks.
pub(super) fn open_or_salvage(
    path: &Path,
    open: impl Fn(&Path, bool) -> Result<SegmentLog>,
    unusable: &UnusableFiles,
) -> Result<SegmentLog> {
    let copy = path.with_extension("salvaged");
    if copy.exists() && !path.exists() {
        // The process crashed between the two renames below.
        rename_durably(&copy, path)?;
    }
    let damage = match open(path, true) {
        Err(damage) if matches!(damage.code(), "log.damaged" | "log.io") => damage,
        opened => return opened,
    };
    let lost = copy_intact_records(path, &copy, &open).map_err(|error| {
        tracing::error!(target: "kailash::host::device::salvage", %error, "cannot salvage the result log");
        // Otherwise the next attempt removes it.
        drop(fs::remove_dir_all(&copy));
        damage.clone().with_hint("salvaging it needs free disk space of its size")
    })?;
    let original = rename_damaged(path)?;
    rename_durably(&copy, path)?;
    let consequence = format!(
        "it was salvaged; at least {lost} records are lost, and the original is `{}`",
        original.display()
    );
    unusable.report(path, consequence, damage.with_hint("delete the original when it is no longer needed"));
    open(path, true)
}

fn copy_intact_records(
    damaged: &Path,
    copy: &Path,
    open: impl Fn(&Path, bool) -> Result<SegmentLog>,
) -> Result<u64> {
    // Its lock keeps other processes out until the copy is complete.
    let folder = ReadOnlyFolder::open(damaged)?;
    match fs::remove_dir_all(copy) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(Error::io(copy, error)),
        _ => {}
    }
    let log = open(copy, false)?;
    salvage_records(&folder, |bodies| {
        for batch in bodies.chunks(COPY_BATCH_RECORDS) {
            pollster::block_on(log.append(batch.iter().copied().map(Bytes::copy_from_slice).collect())?)?;
        }
        Ok(())
    })
}
