//! Atomic file replacement: writes a temporary file next to the target, syncs it, then renames it.
//!
//! ```text
//! create ──> temporary file beside it ──write──> commit: flush, fsync, rename, fsync of the directory
//!                  └── dropped before commit: removed, the target untouched
//!                  └── process killed: removed by the next writer in that directory
//! ```

use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result, folders::sync_parent};
use tempfile::NamedTempFile;

use crate::temporary;

const BUFFER_BYTES: usize = 64 << 10;

/// A file that replaces its target atomically. Dropping it without [`AtomicFile::commit`] removes the temporary file.
pub struct AtomicFile {
    out: BufWriter<NamedTempFile>,
    target: PathBuf,
    bytes: u64,
}

impl AtomicFile {
    /// Creates a temporary file that replaces `target` on commit. Blocks.
    ///
    /// # Errors
    /// Fails if the directory is missing, the target is not a regular file, or permission is denied.
    pub fn create(target: &Path) -> Result<Self> {
        Self::with_mode(target, 0o666, true)
    }

    /// Like [`AtomicFile::create`], but only the owner can access the file, regardless of the target's previous
    /// permissions.
    ///
    /// # Errors
    /// See [`AtomicFile::create`].
    pub fn private(target: &Path) -> Result<Self> {
        Self::with_mode(target, 0o600, false)
    }

    /// Removes the temporary files that killed processes left in `directory`. Creating a file also does this. Blocks.
    pub fn remove_abandoned(directory: &Path) {
        temporary::remove_abandoned_files(directory);
    }

    fn with_mode(target: &Path, mode: u32, preserve_permissions: bool) -> Result<Self> {
        let fail = |error| Error::io(target, error);
        // Resolve symlinks, because renaming onto a symlink would replace the link itself.
        let target = fs::canonicalize(target).unwrap_or_else(|_| target.to_owned());
        let existing = match fs::metadata(&target) {
            Ok(metadata) if metadata.is_dir() => return Err(fail(io::ErrorKind::IsADirectory.into())),
            Ok(metadata) if !metadata.is_file() => {
                let message = format!("{} is a device or pipe, not a file", target.display());
                return Err(Error::invalid("file.not_regular", message));
            }
            Ok(metadata) => preserve_permissions.then(|| metadata.permissions()),
            Err(_) => None,
        };
        let directory = match target.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        let temp = temporary::create_file(directory, mode).map_err(|error| {
            fail(error.kind().into()).with_hint("check that the directory exists and is writable")
        })?;
        if let Some(permissions) = existing {
            temp.as_file().set_permissions(permissions).map_err(fail)?;
        }
        Ok(Self { out: BufWriter::with_capacity(BUFFER_BYTES, temp), target, bytes: 0 })
    }

    /// Returns the number of bytes written so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Opens the data written so far for reading from the start. Blocks.
    #[doc(hidden)]
    pub fn reopen(&mut self) -> Result<File> {
        let fail = |error| Error::io(&self.target, error);
        self.out.flush().map_err(fail)?;
        self.out.get_ref().reopen().map_err(fail)
    }

    /// Replaces the target with this file. Blocks until the file is durable.
    ///
    /// # Errors
    /// Fails if the disk is full or the target cannot be replaced. The target is then unchanged.
    pub fn commit(self) -> Result<()> {
        self.commit_if(true).map(drop)
    }

    /// Like [`AtomicFile::commit`], but returns `false` if the target exists and `may_replace` is not set.
    ///
    /// # Errors
    /// See [`AtomicFile::commit`].
    #[doc(hidden)]
    pub fn commit_if(self, may_replace: bool) -> Result<bool> {
        let target = self.target;
        let fail = |error| Error::io(&target, error);
        let temp = self.out.into_inner().map_err(|error| fail(error.into_error()))?;
        temp.as_file().sync_all().map_err(fail)?;
        match if may_replace { temp.persist(&target) } else { temp.persist_noclobber(&target) } {
            Err(refusal) if !may_replace && refusal.error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            Err(refusal) => Err(fail(refusal.error)),
            Ok(_) => sync_parent(&target).map(|()| true).map_err(fail),
        }
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn drop_leaves_the_target_unchanged_and_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("out.txt");
        fs::write(&target, "old").unwrap();
        let mut file = AtomicFile::create(&target).unwrap();
        file.write_all(&vec![b'x'; 200_000]).unwrap();
        drop(file);
        assert_eq!(fs::read_to_string(&target).unwrap(), "old");
        assert_eq!(names(dir.path()), ["out.txt"]);
    }

    #[test]
    fn commit_replaces_the_target_and_preserves_its_permissions() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("out.txt");
        fs::write(&target, "old").unwrap();
        fs::set_permissions(&target, fs::Permissions::from_mode(0o640)).unwrap();
        let mut file = AtomicFile::create(&target).unwrap();
        file.write_all(b"new").unwrap();
        assert_eq!(file.bytes(), 3);
        file.commit().unwrap();
        assert_eq!(fs::read_to_string(&target).unwrap(), "new");
        assert_eq!(fs::metadata(&target).unwrap().permissions().mode() & 0o777, 0o640);
        assert_eq!(names(dir.path()), ["out.txt"]);
    }

    #[test]
    fn commit_follows_a_symlink() {
        let dir = tempfile::tempdir().unwrap();
        let real = dir.path().join("real");
        let link = dir.path().join("link");
        fs::write(&real, "old").unwrap();
        std::os::unix::fs::symlink(&real, &link).unwrap();
        let mut file = AtomicFile::create(&link).unwrap();
        file.write_all(b"new").unwrap();
        file.commit().unwrap();
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(fs::read_to_string(&real).unwrap(), "new");
    }

    #[test]
    fn create_rejects_a_device_a_directory_and_a_missing_parent() {
        let code = |path: &str| AtomicFile::create(path.as_ref()).err().map(|error| error.code().to_owned());
        assert_eq!(code("/dev/null"), Some("file.not_regular".to_owned()));
        assert_eq!(code("/"), Some("io.is_directory".to_owned()));
        assert_eq!(code("/no/such/directory/out.csv"), Some("io.not_found".to_owned()));
    }
}
