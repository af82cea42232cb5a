//! The disk interface of the log, with its durability guarantees, and its implementation for a folder.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::Runner;
use crate::{Error, ErrorKind as Kind, Result, Retry, artifact::LockedFile, folders::sync_folder};

/// The empty file that marks a folder as restored from a backup. Its logs may lack acknowledged records.
pub const RESTORED_MARK: &str = "restored";

/// The file mode that lets only the owner read and write.
const PRIVATE_FILE_MODE: u32 = 0o600;

/// Creates a folder that only its owner can access, unless it exists. Missing parents get the same mode.
///
/// # Errors
/// The folder cannot be created.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// The files of one folder.
pub trait Disk: Send + Sync {
    /// Returns the names of the files, in any order.
    ///
    /// # Errors
    /// The folder cannot be read.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file. Its name is durable once the file has been synced.
    ///
    /// # Errors
    /// The file exists or cannot be created.
    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Opens an existing file.
    ///
    /// # Errors
    /// The file does not exist or cannot be opened.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Removes a file durably. A missing file is not an error.
    ///
    /// # Errors
    /// The file cannot be removed.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Renames a file durably. Open handles of it stay valid. A log on a disk that cannot do this reuses no files.
    ///
    /// # Errors
    /// Kind `Unsupported` by default.
    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Returns the runner that executes the writes of logs on this disk. With `None`, the default, each log spawns a
    /// writer thread.
    fn runner(&self) -> Option<Runner> {
        None
    }
}

impl<D: Disk + ?Sized> Disk for Arc<D> {
    fn list(&self) -> io::Result<Vec<String>> {
        (**self).list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        (**self).create(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        (**self).open(name)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        (**self).remove(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        (**self).rename(from, to)
    }

    fn runner(&self) -> Option<Runner> {
        (**self).runner()
    }
}

/// A file that a single writer writes sequentially.
pub trait DiskFile: Send + Sync {
    /// Returns the length in bytes.
    ///
    /// # Errors
    /// A storage failure.
    fn size(&self) -> io::Result<u64>;

    /// Writes `bytes` at `offset`, which is not past the end. After an error, any part of the bytes may have been
    /// written.
    ///
    /// # Errors
    /// A storage failure or a full disk.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Reads `length` bytes at `offset`.
    ///
    /// # Errors
    /// Kind `UnexpectedEof` if fewer bytes are available.
    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>>;

    /// Truncates the file to `size`.
    ///
    /// # Errors
    /// A storage failure.
    fn cut(&self, size: u64) -> io::Result<()>;

    /// Blocks until all earlier writes and the name of the file are durable.
    ///
    /// # Errors
    /// A storage failure. Unsynced data may then be lost, even if a later sync succeeds.
    fn sync(&self) -> io::Result<()>;
}

/// A folder of the file system, locked by this process while in use. Only the owner can read the files created in it,
/// because journals contain workflow data.
pub struct Folder {
    path: PathBuf,
    _lock: LockedFile,
}

impl Folder {
    /// Opens and locks `path`, creating the folder if necessary.
    ///
    /// # Errors
    /// Kind `Conflict`, code `log.locked`, while another process uses the folder. Kind `Unavailable` or `Denied` if it
    /// cannot be created or opened.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self> {
        let path = path.into();
        let open_error = |error: io::Error| disk_error(&error, &format!("the folder {}", path.display()));
        create_private_folder(&path).map_err(open_error)?;
        let mut lock = OpenOptions::new();
        let lock = lock
            .create(true)
            .append(true)
            .mode(PRIVATE_FILE_MODE)
            .open(path.join("lock"))
            .map_err(open_error)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path, _lock: LockedFile(lock) }),
            Err(TryLockError::WouldBlock) => Err(locked_error(&path)),
            Err(TryLockError::Error(error)) => Err(open_error(error)),
        }
    }

    /// Returns the path of the folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Disk for Folder {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            // All of our file names are UTF-8, so other names are skipped.
            names.extend(entry?.file_name().into_string());
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut file = OpenOptions::new();
        let file = file
            .read(true)
            .write(true)
            .create_new(true)
            .mode(PRIVATE_FILE_MODE)
            .open(self.path.join(name))?;
        // Syncing the folder makes the name durable now, before the first sync of the file.
        sync_folder(&self.path)?;
        Ok(Box::new(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(OpenOptions::new().read(true).write(true).open(self.path.join(name))?))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.path.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(()) => sync_folder(&self.path),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))?;
        sync_folder(&self.path)
    }
}

impl DiskFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // A backup pauses the logs of a host with exclusive locks. A file system without locks still takes the write.
        let is_locked = self.lock_shared().is_ok();
        let written = self.write_all_at(bytes, offset);
        if is_locked { written.and(self.unlock()) } else { written }
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        self.set_len(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

/// Returns the error for a folder that another process has locked.
pub(super) fn locked_error(path: &Path) -> Error {
    let message = format!("{} is in use by another process", path.display());
    Error::new(Kind::Conflict, "log.locked", message).with_hint(
        "only one process can use a journal at a time: stop the other process, or use another folder",
    )
}

/// Converts an I/O error that occurred during `operation`.
///
/// A full disk becomes `log.full` (kind `Unavailable`), and a missing permission `log.denied` (kind `Denied`). Any
/// other error becomes `log.io` (kind `Unavailable`).
#[must_use]
pub fn disk_error(error: &io::Error, operation: &str) -> Error {
    let message = format!("{operation}: {error}");
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            Error::new(Kind::Unavailable, "log.full", message)
                .with_hint("free some disk space; the log resumes automatically")
        }
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            Error::new(Kind::Denied, "log.denied", message).with_retry(Retry::Never)
        }
        _ => Error::new(Kind::Unavailable, "log.io", message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_folder_is_free_while_a_starting_child_process_has_its_descriptor() {
        let path = std::env::temp_dir().join(format!("kailash-lock-{}", std::process::id()));
        let Folder { _lock: lock, .. } = Folder::open(&path).unwrap();
        let _inherited = lock.0.try_clone().unwrap();
        drop(lock);
        let reopened = Folder::open(&path).map(drop);
        fs::remove_dir_all(path).unwrap();
        reopened.unwrap();
    }
}
