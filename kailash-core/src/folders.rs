//! Makes the names in a folder durable. Syncing a file covers its content, but not its creation, renaming or removal.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use crate::{Error, Result};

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
    fn parent_of_a_bare_name_is_the_working_directory() {
        sync_parent(Path::new("name")).unwrap();
        assert_eq!(sync_parent(Path::new("missing/name")).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
