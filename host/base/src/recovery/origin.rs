//! Notices a folder that was copied: its file `origin` records its own time of birth and inode.
//!
//! A copy has others. A rename, a new mount and a change of mode or owner keep them.

use std::{
    fs::{self, Metadata},
    io::{self, Write as _},
    os::unix::fs::MetadataExt,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use kailash_core::{
    Error, Result,
    folders::sync_folder,
    log::{RESTORED_MARK, disk_error},
};
use serde::{Deserialize, Serialize};

use crate::files::{create_private, open_regular, private_folder, remove_if_present};

const FILE: &str = "origin";

#[derive(Serialize, Deserialize)]
struct FileOrigin {
    birth: Option<Duration>,
    inode: u64,
}

impl FileOrigin {
    fn of(file: &Metadata) -> Self {
        let birth = file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Self { birth: birth.filter(|birth| !birth.is_zero()), inode: file.ino() }
    }

    /// Prefers the birth, because file systems reuse inodes, and some number them again at each mount.
    fn is_same(&self, other: &Self) -> bool {
        self.birth.zip(other.birth).map_or(self.inode == other.inode, |(own, other)| own == other)
    }
}

/// Marks `folder` as restored if it is a copy of the one that this function last saw. Blocks.
pub fn mark_if_copied(folder: &Path) -> Result<()> {
    let path = folder.join(FILE);
    if let Ok(file) = open_regular(&path)
        && let Ok(metadata) = file.metadata()
        && !serde_json::from_reader(io::BufReader::new(file))
            .is_ok_and(|stored| FileOrigin::of(&metadata).is_same(&stored))
    {
        mark(folder)?;
    }
    // A new file at each start also exposes an earlier copy that is written over this one.
    let renewed = private_folder(folder).and_then(|()| renew(&path).map_err(|error| Error::io(&path, error)));
    if let Err(error) = renewed {
        // A full disk must not prevent a start.
        tracing::warn!(target: "kailash::host::recovery::origin", %error, "cannot record the origin of a folder");
    }
    Ok(())
}

/// Marks `folder` as restored. Blocks.
pub(super) fn mark(folder: &Path) -> Result<()> {
    let path = folder.join(RESTORED_MARK);
    if path.exists() {
        return Ok(());
    }
    let created = create_private(&path).and_then(|_| sync_folder(folder));
    created.map_err(|error| disk_error(&error, &format!("the file {}", path.display())))
}

fn renew(path: &Path) -> io::Result<()> {
    let unfinished = path.with_extension("tmp");
    remove_if_present(&unfinished)?;
    let mut file = create_private(&unfinished)?;
    let origin = FileOrigin::of(&file.metadata()?);
    file.write_all(&serde_json::to_vec(&origin)?)?;
    file.sync_all()?;
    fs::rename(unfinished, path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the clock of a file system ticks in milliseconds")]
    fn copy_is_marked_but_not_a_moved_folder_or_one_with_other_modes() {
        let root = tempfile::tempdir().unwrap();
        let [first, moved, copy] = ["first", "moved", "copy"].map(|name| root.path().join(name));
        let is_marked = |folder: &Path| {
            mark_if_copied(folder).unwrap();
            folder.join(RESTORED_MARK).exists()
        };
        assert!(!is_marked(&first));
        fs::rename(&first, &moved).unwrap();
        fs::set_permissions(moved.join(FILE), fs::Permissions::from_mode(0o660)).unwrap();
        let owner = fs::metadata(&moved).unwrap().uid();
        std::os::unix::fs::chown(moved.join(FILE), Some(owner), None).unwrap();
        assert!(!is_marked(&moved));

        std::thread::sleep(Duration::from_millis(20));
        fs::create_dir(&copy).unwrap();
        fs::copy(moved.join(FILE), copy.join(FILE)).unwrap();
        assert!(is_marked(&copy));
        assert!(is_marked(&copy), "the mark outlasts a restart");
    }
}
