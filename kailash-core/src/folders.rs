//! Lists folders, and makes the names in them durable.
//!
//! Syncing a file covers its content, but not its creation, renaming or removal.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use crate::{Error, Result};

/// Returns the paths in `folder`, in no particular order.
pub fn list_paths(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        paths.push(entry?.path());
    }
    Ok(paths)
}

/// Like [`list_paths`], for callers that can do without what is unreadable. A missing folder counts as empty.
pub fn readable_paths(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    entries.flatten().map(|entry| entry.path())
}

/// Replaces `path` with a file that only its owner can read, so that a crash leaves the old content or the new.
///
/// The content goes to `temporary` first. The caller syncs the folders that must keep the name.
pub fn replace_private_file(path: &Path, temporary: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::options().create(true).write(true).truncate(true).mode(0o600).open(temporary)?;
    file.write_all(content)?;
    file.sync_all()?;

    fs::rename(temporary, path)
}

/// Syncs `folder`. The empty path, which is the parent of a bare file name, means the working directory.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(if folder.as_os_str().is_empty() { Path::new(".") } else { folder })?.sync_all()
}

/// Syncs the folder that contains `path`.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), sync_folder)
}

/// Renames `from`, and syncs the folder that contains `to`.
pub fn rename_durably(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).and_then(|()| sync_parent(to)).map_err(|error| Error::io(to, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_folder_is_an_error_unless_only_readable_paths_are_wanted() {
        let missing = Path::new("missing");
        assert_eq!(list_paths(missing).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert_eq!(readable_paths(missing).count(), 0);
    }

    #[test]
    fn parent_of_a_bare_name_is_the_working_directory() {
        sync_parent(Path::new("name")).unwrap();
        assert_eq!(sync_parent(Path::new("missing/name")).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
