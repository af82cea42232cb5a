//! Copies a data folder while processes write to it. The copy is what a crash would have left.
//!
//! Logs refer to each other and to other files, so they must be from one moment. Each round copies what has changed,
//! until no log has. Later rounds pause the busy logs, whose writers take a shared lock for each write.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use kailash_core::{Error, ErrorKind, Result};

use crate::files::{private_folder, remove_if_present, restrict_to_owner};

/// The rounds that copy the bulk, and pause nothing.
const UNPAUSED_ROUNDS: usize = 2;
const MAX_ROUNDS: usize = 50;
/// The time after which a write gives a file another time of modification.
const CLOCK_TICK: Duration = Duration::from_millis(20);

#[derive(PartialEq)]
enum EntryVersion {
    Folder,
    File { inode: u64, bytes: u64, modified: SystemTime },
}

/// The contents of a folder by relative path. A folder sorts before its entries.
type FolderListing = BTreeMap<PathBuf, EntryVersion>;

/// Copies the entries of `source` to `target`, except for the relative paths in `skipped`. Then syncs all of `target`,
/// and returns its size. Blocks.
#[expect(clippy::disallowed_methods, reason = "the clock of a file system has no event")]
pub(super) fn copy_folder(source: &Path, target: &Path, skipped: &[PathBuf]) -> Result<u64> {
    let mut copy = FolderCopy { source, target, copied: FolderListing::new(), paused: BTreeMap::new() };
    let mut is_whole = false;
    for round in 0..MAX_ROUNDS {
        let Some(listing) = unless_removed(list(source, skipped))? else { continue };
        let has_blocks = history_blocks(&listing).eq(history_blocks(&copy.copied));
        if is_whole && has_blocks && segments(&listing).eq(segments(&copy.copied)) {
            drop(copy);
            return sync(target);
        }
        if round >= UNPAUSED_ROUNDS {
            unless_removed(copy.pause_changed(&listing))?;
        }
        std::thread::sleep(CLOCK_TICK);
        is_whole = copy.update(listing)?;
    }
    let error =
        Error::new(ErrorKind::Unavailable, "backup.busy", "the files change faster than they are copied");
    Err(error.with_hint("try again with an empty folder, or stop the host first"))
}

struct FolderCopy<'a> {
    source: &'a Path,
    target: &'a Path,
    /// The version that each entry had before it was copied.
    copied: FolderListing,
    /// The locked segments by device and inode. A segment may be renamed, and a second lock would wait for the first.
    paused: BTreeMap<(u64, u64), File>,
}

impl FolderCopy<'_> {
    fn pause_changed(&mut self, listing: &FolderListing) -> Result<()> {
        for (name, _) in segments(listing).filter(|(name, version)| self.copied.get(*name) != Some(*version))
        {
            let path = self.source.join(name);
            let failed = |error| Error::io(&path, error);
            // NFS grants an exclusive lock only to a writer.
            let file = File::options().write(true).open(&path).map_err(failed)?;
            let metadata = file.metadata().map_err(failed)?;
            if let Entry::Vacant(entry) = self.paused.entry((metadata.dev(), metadata.ino())) {
                entry.insert(file).lock().map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Makes the target match `listing`. Returns false if a file was removed before it was copied.
    fn update(&mut self, listing: FolderListing) -> Result<bool> {
        for (name, version) in std::mem::take(&mut self.copied).into_iter().rev() {
            let path = self.target.join(&name);
            if listing.get(&name) == Some(&version) {
                self.copied.insert(name, version);
            } else if version == EntryVersion::Folder {
                fs::remove_dir(&path).map_err(|error| Error::io(&path, error))?;
            } else {
                remove_if_present(&path).map_err(|error| Error::io(&path, error))?;
            }
        }
        let count = listing.len();
        for (name, version) in listing {
            if !self.copied.contains_key(&name) && unless_removed(self.copy_entry(&name, &version))?.is_some()
            {
                self.copied.insert(name, version);
            }
        }
        Ok(self.copied.len() == count)
    }

    fn copy_entry(&self, name: &Path, version: &EntryVersion) -> Result<()> {
        let target = self.target.join(name);
        let EntryVersion::File { modified, .. } = version else { return private_folder(&target) };
        // The time of a stored workflow is that of its file.
        let copied = fs::copy(self.source.join(name), &target)
            .and_then(|_| restrict_to_owner(&target))
            .and_then(|()| File::open(&target)?.set_modified(*modified));
        copied.map_err(|error| Error::io(name, error))
    }
}

/// Lists files and folders. Follows links, which may keep a part of the data on another disk.
fn list(root: &Path, skipped: &[PathBuf]) -> Result<FolderListing> {
    let mut listing = FolderListing::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        let failed = |error| Error::io(&root.join(&folder), error);
        for entry in fs::read_dir(root.join(&folder)).map_err(failed)? {
            let name = folder.join(entry.map_err(failed)?.file_name());
            let path = root.join(&name);
            if skipped.contains(&name) || name.ends_with(super::LOST_AND_FOUND) {
                continue;
            }
            let file = fs::metadata(&path).or_else(|_| fs::symlink_metadata(&path)).map_err(failed)?;
            if file.is_dir() {
                folders.push(name.clone());
                listing.insert(name, EntryVersion::Folder);
            } else if file.is_file() {
                let modified = file.modified().map_err(failed)?;
                listing.insert(name, EntryVersion::File { inode: file.ino(), bytes: file.len(), modified });
            }
        }
    }
    Ok(listing)
}

fn segments(listing: &FolderListing) -> impl Iterator<Item = (&PathBuf, &EntryVersion)> {
    let first_index = |name: &Path| name.file_name()?.to_str()?.strip_suffix(".log")?.parse::<u64>().ok();
    listing.iter().filter(move |(name, _)| first_index(name).is_some())
}

/// A flow drops its recent samples once a block has them, and a merged block replaces its parts.
fn history_blocks(listing: &FolderListing) -> impl Iterator<Item = &PathBuf> {
    listing.keys().filter(|name| name.starts_with("history"))
}

fn unless_removed<T>(result: Result<T>) -> Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == ErrorKind::Missing { Ok(None) } else { Err(error) })
}

/// Makes the entries of `root` durable, and returns their size.
fn sync(root: &Path) -> Result<u64> {
    let mut total = 0;
    for (name, version) in list(root, &[])? {
        let path = root.join(name);
        File::open(&path).and_then(|entry| entry.sync_all()).map_err(|error| Error::io(&path, error))?;
        if let EntryVersion::File { bytes, .. } = version {
            total += bytes;
        }
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use kailash_core::log::{Disk, Folder};

    use super::*;

    #[test]
    fn paused_segment_that_is_renamed_is_not_locked_again() {
        let folder = tempfile::tempdir().unwrap();
        let source = folder.path();
        let mut copy =
            FolderCopy { source, target: source, copied: FolderListing::new(), paused: BTreeMap::new() };
        fs::write(source.join("0.log"), "").unwrap();
        copy.pause_changed(&list(source, &[]).unwrap()).unwrap();

        fs::rename(source.join("0.log"), source.join("9.log")).unwrap();
        copy.pause_changed(&list(source, &[]).unwrap()).unwrap();

        assert_eq!(copy.paused.len(), 1);
    }

    #[test]
    fn busy_logs_are_copied_at_one_moment() {
        let [source, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let names = ["producer", "consumer"];
        let logs = names.map(|name| Folder::open(source.path().join(name)).unwrap().create("0.log").unwrap());
        std::thread::scope(|scope| {
            let copying = scope.spawn(|| copy_folder(source.path(), target.path(), &[]).unwrap());
            for offset in (0..).take_while(|_| !copying.is_finished()) {
                logs.iter().for_each(|log| log.write(offset, b"x").unwrap());
            }
        });
        let [produced, consumed] =
            names.map(|name| fs::metadata(target.path().join(name).join("0.log")).unwrap().len());
        assert!((consumed..=consumed + 1).contains(&produced), "{produced} and {consumed}");
    }
}
