//! Read-only access to the folder of a log: nothing is created, truncated or removed.

use std::{
    fs::{self, File, TryLockError},
    io::{self, ErrorKind},
    path::PathBuf,
};

use super::{
    disk::{Disk, DiskFile, disk_error, locked_error},
    segment,
};
use crate::{Result, artifact::LockedFile};

/// A folder of the file system, opened read-only. No process can write a log in it while it is open.
pub struct ReadOnlyFolder {
    path: PathBuf,
    /// `None` if no log was ever opened in the folder.
    _lock: Option<LockedFile>,
}

impl ReadOnlyFolder {
    /// Opens `path` with a shared lock.
    ///
    /// # Errors
    /// Kind `Conflict`, code `log.locked`, while another process uses the folder. Kind `Unavailable` or `Denied` if it
    /// cannot be opened.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self> {
        let path = path.into();
        let open_error = |error: io::Error| disk_error(&error, &format!("the folder {}", path.display()));
        fs::read_dir(&path).map_err(open_error)?;
        let lock = match File::open(path.join("lock")) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            other => Some(other.map_err(open_error)?),
        };
        match lock.as_ref().map_or(Ok(()), File::try_lock_shared) {
            Ok(()) => Ok(Self { path, _lock: lock.map(LockedFile) }),
            Err(TryLockError::WouldBlock) => Err(locked_error(&path)),
            Err(TryLockError::Error(error)) => Err(open_error(error)),
        }
    }

    /// Returns the path of the last segment if it has no valid header. Opening the log deletes such a file if it has no
    /// valid record either, because a crash can leave one. Damage that wipes the whole file looks the same.
    #[must_use]
    pub fn segment_without_header(&self) -> Option<PathBuf> {
        let first = self.list().ok()?.iter().filter_map(|name| segment::parse_segment_name(name)).max()?;
        let file = Disk::open(self, &segment::segment_name(first)).ok()?;
        let has_header = file.size().ok()? >= segment::RECORDS_OFFSET as u64
            && segment::read_header(&file.read(0, segment::RECORDS_OFFSET).ok()?).ok()?.is_some();
        (!has_header).then(|| self.path.join(segment::segment_name(first)))
    }
}

impl Disk for ReadOnlyFolder {
    fn list(&self) -> io::Result<Vec<String>> {
        fs::read_dir(&self.path)?
            .filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose())
            .collect()
    }

    fn create(&self, _name: &str) -> io::Result<Box<dyn DiskFile>> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        // The file is opened read-only, so the operating system rejects writes and truncation.
        Ok(Box::new(File::open(self.path.join(name))?))
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }
}
