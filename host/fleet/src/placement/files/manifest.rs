//! The list of the files of a data set or a model, with its limits and its hashes.

use std::{
    collections::HashSet,
    fs::{self, File, Metadata},
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use kailash_core::{Error, ErrorKind, Result, Text, artifact::file_chunks};
use kailash_host_base::files::open_regular;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::{folder::file_error, turn::check_turn};

/// The maximum number of files and folders in a data set or a model.
pub(super) const MAX_ENTRIES: usize = 100_000;

/// The maximum length of a path within it.
const MAX_PATH_BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ManifestKind {
    Folder,
    File,
    Executable,
}

/// A file or a folder. All numbers are 0 for a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ManifestEntry {
    /// The path from the root, which is the empty string.
    pub(super) path: String,
    pub(super) kind: ManifestKind,
    pub(super) bytes: u64,
    /// The modification time, in seconds and nanoseconds since 1970. A copy gets the same.
    pub(super) modified: (i64, i64),
    /// The inode and its change time. They reveal a write that has restored the modification time.
    pub(super) stamp: (u64, i64, i64),
}

impl ManifestEntry {
    fn new(path: String, metadata: &Metadata) -> Self {
        if metadata.is_dir() {
            return Self { path, kind: ManifestKind::Folder, bytes: 0, modified: (0, 0), stamp: (0, 0, 0) };
        }
        Self {
            path,
            kind: if metadata.mode() & 0o100 == 0 { ManifestKind::File } else { ManifestKind::Executable },
            bytes: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            stamp: (metadata.ino(), metadata.ctime(), metadata.ctime_nsec()),
        }
    }

    pub(super) fn is_folder(&self) -> bool {
        self.kind == ManifestKind::Folder
    }

    pub(super) fn path_in(&self, root: &Path) -> PathBuf {
        join(root, &self.path)
    }

    /// Opens the file for reading, unless it has changed since it was listed. Blocks.
    pub(super) fn open(&self, root: &Path) -> Result<File> {
        let path = self.path_in(root);
        let opened = open_regular(&path).and_then(|file| Ok((file.metadata()?, file)));
        let (metadata, file) = opened.map_err(|error| read_error(&path, &error))?;
        if Self::new(self.path.clone(), &metadata) == *self { Ok(file) } else { Err(changed(&path)) }
    }

    fn hash_name(&self, hasher: &mut blake3::Hasher) {
        hasher.update(self.path.as_bytes()).update(&[0, self.kind as u8]).update(&self.bytes.to_le_bytes());
    }
}

/// Identifies the state of a data set or a model without reading its files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ManifestDigest {
    /// The hash of the names, sizes and modification times, which an unchanged copy shares with its original.
    pub(super) shared: Text,
    /// Also covers the stamps, so every write changes it.
    pub(super) exact: Text,
}

/// The entries of a data set or a model, sorted by path.
#[derive(Debug)]
pub(super) struct Manifest {
    pub(super) entries: Vec<ManifestEntry>,
    pub(super) bytes: u64,
    pub(super) digest: ManifestDigest,
}

impl Manifest {
    /// Accepts entries only if each is in a folder of the list, so that none can leave the root.
    pub(super) fn new(entries: Vec<ManifestEntry>) -> Result<Self> {
        if !(1..=MAX_ENTRIES).contains(&entries.len()) || !entries[0].path.is_empty() {
            return Err(invalid_request("the list of files is too long, or has no root"));
        }
        let mut folders = HashSet::new();
        let mut bytes = 0_u64;
        let mut shared = blake3::Hasher::new();
        let mut exact = blake3::Hasher::new();
        for (index, entry) in entries.iter().enumerate() {
            let path = entry.path.as_str();
            let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
            let is_name = !["", ".", ".."].contains(&name) && !name.contains('\0');
            let is_inside = is_name && folders.contains(parent) && !path.starts_with('/');
            if index > 0 && !(is_inside && path.len() <= MAX_PATH_BYTES && *entries[index - 1].path < *path) {
                let path: String = path.escape_debug().take(MAX_PATH_BYTES).collect();
                return Err(invalid_request(&format!("the list of files has the invalid path `{path}`")));
            }
            if entry.is_folder() {
                folders.insert(path);
            }
            let sum = bytes.checked_add(entry.bytes).filter(|_| !entry.is_folder() || entry.bytes == 0);
            bytes = sum.ok_or_else(|| invalid_request("the list of files has an invalid size"))?;
            entry.hash_name(&mut shared);
            shared.update(&entry.modified.0.to_le_bytes()).update(&entry.modified.1.to_le_bytes());
            let (inode, seconds, nanos) = entry.stamp;
            exact.update(&inode.to_le_bytes()).update(&seconds.to_le_bytes()).update(&nanos.to_le_bytes());
        }
        exact.update(shared.finalize().as_bytes());
        let digest = ManifestDigest { shared: to_hex(&shared), exact: to_hex(&exact) };
        Ok(Self { entries, bytes, digest })
    }

    /// Lists the file or folder `root`. Blocks.
    pub(super) fn scan(root: &Path) -> Result<Self> {
        let mut entries = Vec::new();
        let mut pending = vec![String::new()];
        while let Some(relative) = pending.pop() {
            let path = join(root, &relative);
            let metadata = path.symlink_metadata().map_err(|error| read_error(&path, &error))?;
            if metadata.is_symlink() {
                return Err(unsupported(&path, "it is a symbolic link", "replace it with its target"));
            } else if metadata.is_dir() {
                for child in fs::read_dir(&path).map_err(|error| read_error(&path, &error))? {
                    pending.push(child_path(&relative, &child.map_err(|error| read_error(&path, &error))?)?);
                    if entries.len() + pending.len() >= MAX_ENTRIES {
                        let reason =
                            format!("it has more than {MAX_ENTRIES} files and folders (a fixed limit)");
                        return Err(unsupported(root, &reason, "split it, or pack it into an archive"));
                    }
                }
            } else if !metadata.is_file() {
                return Err(unsupported(&path, "it is a socket, a pipe or a device", "remove it"));
            }
            entries.push(ManifestEntry::new(relative, &metadata));
        }
        entries.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        Self::new(entries)
    }

    /// Reads all files and returns their BLAKE3 hash. For a single file, that is the hash of its bytes. Blocks.
    pub(super) fn content_hash(&self, root: &Path, turn: &CancellationToken) -> Result<Text> {
        let mut tree = blake3::Hasher::new();
        for entry in &self.entries {
            entry.hash_name(&mut tree);
            if entry.is_folder() {
                continue;
            }
            let mut hasher = blake3::Hasher::new();
            for chunk in file_chunks(entry.open(root)?.take(entry.bytes)) {
                check_turn(turn)?;
                hasher.update(&chunk.map_err(|error| read_error(&entry.path_in(root), &error))?);
            }
            if entry.path.is_empty() {
                return Ok(to_hex(&hasher));
            }
            tree.update(hasher.finalize().as_bytes());
        }
        Ok(to_hex(&tree))
    }
}

fn child_path(parent: &str, child: &fs::DirEntry) -> Result<String> {
    let refuse = |reason: &str| unsupported(&child.path(), reason, "rename it");
    let name = child.file_name().into_string().map_err(|_| refuse("its name is not UTF-8"))?;
    let path = if parent.is_empty() { name } else { format!("{parent}/{name}") };
    if path.len() > MAX_PATH_BYTES {
        return Err(refuse(&format!("its path is longer than {MAX_PATH_BYTES} bytes (a fixed limit)")));
    }
    Ok(path)
}

/// Unlike [`Path::join`], adds no slash to a root that is a file.
fn join(root: &Path, relative: &str) -> PathBuf {
    if relative.is_empty() { root.to_owned() } else { root.join(relative) }
}

fn to_hex(hasher: &blake3::Hasher) -> Text {
    hasher.finalize().to_hex().as_str().into()
}

/// Converts the error from reading a listed file, which may have been removed or truncated since.
pub(super) fn read_error(path: &Path, error: &io::Error) -> Error {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, UnexpectedEof};
    match error.kind() {
        NotFound | NotADirectory | IsADirectory | UnexpectedEof => changed(path),
        _ => file_error("read", path, error),
    }
}

pub(super) const CHANGED: &str = "migration.changed";

pub(super) fn changed(path: &Path) -> Error {
    Error::new(ErrorKind::Conflict, CHANGED, format!("`{}` has changed while it was moved", path.display()))
        .with_hint("stop the program that writes to it, and start a new migration")
}

pub(super) fn invalid_request(message: &str) -> Error {
    Error::invalid("migration.protocol", message)
}

fn unsupported(path: &Path, reason: &str, hint: &str) -> Error {
    Error::invalid("migration.file", format!("cannot move `{}`: {reason}", path.display())).with_hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a manifest in which a path that ends with `+` is a folder.
    fn manifest(paths: &[&str]) -> Result<Manifest> {
        let entry = |path: &&str| ManifestEntry {
            path: path.trim_end_matches('+').to_owned(),
            kind: if path.ends_with('+') { ManifestKind::Folder } else { ManifestKind::File },
            bytes: 0,
            modified: (0, 0),
            stamp: (0, 0, 0),
        };
        Manifest::new(paths.iter().map(entry).collect())
    }

    #[test]
    fn a_path_must_be_inside_a_listed_folder() {
        manifest(&[""]).unwrap();
        manifest(&["+", "..a", "a+", "a-b", "a/b"]).unwrap();
        let long = "a".repeat(MAX_PATH_BYTES + 1);
        let invalid: [&[&str]; 13] = [
            &[],
            &["a"],
            &["", "a"],
            &["+", "..+", "../a"],
            &["+", "../a"],
            &["+", "/a"],
            &["+", "a+", "a/.."],
            &["+", "a+", "a//b"],
            &["+", "a", "a/b"],
            &["+", "a", "a"],
            &["+", ""],
            &["+", "a\0"],
            &["+", &long],
        ];
        for paths in invalid {
            assert_eq!(manifest(paths).unwrap_err().code(), "migration.protocol", "{paths:?}");
        }
    }

    #[test]
    fn the_number_of_entries_is_limited() {
        let names: Vec<_> = (0..MAX_ENTRIES).map(|number| format!("{number:06}")).collect();
        let paths: Vec<_> = ["+"].into_iter().chain(names.iter().map(String::as_str)).collect();
        manifest(&paths[..MAX_ENTRIES]).unwrap();
        assert_eq!(manifest(&paths).unwrap_err().code(), "migration.protocol");
    }

    #[test]
    fn links_and_special_files_are_refused_with_the_reason() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("odd");
        let refusal = || Manifest::scan(root.path()).unwrap_err().message().to_owned();
        std::os::unix::fs::symlink("other", &path).unwrap();
        assert!(refusal().ends_with("odd`: it is a symbolic link"), "{}", refusal());
        fs::remove_file(&path).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
        assert!(refusal().ends_with("odd`: it is a socket, a pipe or a device"), "{}", refusal());
    }
}
