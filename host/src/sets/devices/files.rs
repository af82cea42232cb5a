//! The files of a set on a device. They are read-only, but one that was written all the same is never lost.

use std::{
    collections::BTreeSet,
    fs::{self, Metadata, Permissions},
    io::{self, Read},
    os::unix::fs::PermissionsExt,
    path::Path,
    time::{Duration, SystemTime},
};

use kailash_core::{Error, Result, Text, artifact::ArtifactHash, folders::rename_durably};
use kailash_host_base::files::{open_regular, private_folder};
use kailash_nodes::AtomicFile;

/// The folder, beside the groups of a set, for its files that were written on the device.
pub(super) const SET_ASIDE: &str = "set-aside";

/// The modification time that marks a file as untouched: the start of 2000, which every file system can store.
fn delivery_time() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(946_684_800)
}

fn is_untouched(file: &Metadata) -> bool {
    file.modified().is_ok_and(|modified| modified == delivery_time())
}

/// Returns whether the file at `path` is missing or has another content. Blocks, as all functions here do.
pub(super) fn is_lacking(path: &Path, hash: ArtifactHash) -> bool {
    !open_regular(path).and_then(ArtifactHash::of_reader).is_ok_and(|(found, _)| found == hash)
}

/// Moves the file `name`, which was written on the device, to a numbered folder below [`SET_ASIDE`].
fn set_aside(folder: &Path, name: &str) -> Result<()> {
    let place_for = |number: u64| folder.join(format!("{SET_ASIDE}/{number}/{name}"));
    let mut number = 1;
    while place_for(number).symlink_metadata().is_ok() {
        number += 1;
    }

    let place = place_for(number);
    place.parent().map_or(Ok(()), private_folder)?;
    rename_durably(&folder.join(name), &place)?;
    tracing::warn!(
        target: "kailash::host::sets",
        file = %place.display(),
        hint = "let nodes write outside `files`",
        "a file of a set was changed on the device, and is set aside"
    );
    Ok(())
}

/// Saves the file `name` in the `folder` of its set.
pub(super) fn save(content: &mut dyn Read, folder: &Path, name: &str) -> Result<()> {
    let path = &folder.join(name);
    if path.symlink_metadata().is_ok_and(|file| !is_untouched(&file)) {
        set_aside(folder, name)?;
    }

    let failed = |error| Error::io(path, error);
    path.parent().map_or(Ok(()), private_folder)?;
    let mut file = AtomicFile::private(path)?;
    io::copy(content, &mut file).map_err(failed)?;
    let written = file.reopen()?;
    written.set_modified(delivery_time()).map_err(failed)?;
    written.set_permissions(Permissions::from_mode(0o400)).map_err(failed)?;
    file.commit()
}

/// Deletes the groups of files in `folder` that `kept` lacks.
pub(super) fn remove_other_groups(folder: &Path, kept: &BTreeSet<Text>) -> Result<()> {
    let groups = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut unused = groups.filter(|group| !kept.contains(&*group.file_name().to_string_lossy()));
    unused.try_for_each(|group| remove_untouched(&group.path())).map_err(|error| Error::io(folder, error))
}

fn remove_untouched(path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir() {
        return if is_untouched(&metadata) { fs::remove_file(path) } else { Ok(()) };
    }

    // A power loss may have left half of a large file.
    AtomicFile::remove_abandoned(path);
    fs::read_dir(path)?.try_for_each(|entry| remove_untouched(&entry?.path()))?;
    if fs::read_dir(path)?.next().is_none() { fs::remove_dir(path) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_untouched_files_of_unused_groups_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| folder.path().join(name);
        for name in ["used/model", "old/a/model", "written/model"] {
            save(&mut &b"weights"[..], folder.path(), name).unwrap();
        }
        fs::write(path("written/result"), "").unwrap();
        remove_other_groups(folder.path(), &["used".into()].into()).unwrap();
        let exists = ["used/model", "old", "written/model", "written/result"].map(|name| path(name).exists());
        assert_eq!(exists, [true, false, false, true]);
    }
}
