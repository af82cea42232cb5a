//! Refuses a download that would fill a disk of the device.

use std::path::Path;

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_host_fleet::directory::DiskSpace;

/// What a large download leaves free for the running flows. A small one leaves its own size, so that a repair still
/// reaches a device that is almost full.
const MAX_RESERVE_BYTES: u64 = 64 << 20;

/// The bytes that a release adds to the disks.
#[derive(Debug, Default)]
pub(super) struct SpaceNeed {
    /// In the store of artifacts, at the peak.
    pub(super) artifacts: u64,
    pub(super) files: u64,
}

impl SpaceNeed {
    /// Compares it with the disks of the `data` folder and of the `files`. Blocks.
    pub(super) fn check(&self, data: &Path, files: &Path) -> Result<()> {
        let (Some(data_disk), Some(files_disk)) = (DiskSpace::of(data), DiskSpace::of(files)) else {
            return Ok(());
        };
        if data_disk.device == files_disk.device {
            return check_fit(self.artifacts.saturating_add(self.files), &data_disk, data);
        }
        check_fit(self.artifacts, &data_disk, data)?;
        check_fit(self.files, &files_disk, files)
    }
}

fn check_fit(bytes: u64, disk: &DiskSpace, folder: &Path) -> Result<()> {
    let needed = bytes.saturating_add(bytes.min(MAX_RESERVE_BYTES));
    // Some file systems report no size at all.
    if needed <= disk.free_bytes || disk.total_bytes == 0 {
        return Ok(());
    }

    let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let message = format!(
        "the download needs {:.1} MiB of free space, and the disk of `{}` has {:.1} MiB",
        mebibytes(needed),
        folder.display(),
        mebibytes(disk.free_bytes)
    );
    let error = Error::new(ErrorKind::Limit, "io.full", message).with_retry(Retry::Never);
    Err(error.with_hint("apply smaller files, or free some space and retry"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn download_leaves_room_for_the_flows() {
        let fits = |mebibytes: u64, free: u64| {
            let disk = DiskSpace { device: 0, total_bytes: u64::MAX, free_bytes: free << 20 };
            check_fit(mebibytes << 20, &disk, Path::new("data")).is_ok()
        };

        assert!(fits(1000, 1064));
        assert!(!fits(1000, 1063));
        assert!(fits(1, 2));
        assert!(fits(0, 0));
    }

    #[test]
    fn artifacts_and_files_on_one_disk_add_up() {
        let folder = tempfile::tempdir().unwrap();
        let most = DiskSpace::of(folder.path()).unwrap().free_bytes / 4 * 3;

        let need = SpaceNeed { artifacts: most, files: most };
        let refusal = need.check(folder.path(), &folder.path().join("not/created")).unwrap_err();
        assert_eq!(refusal.code(), "io.full");
    }
}
