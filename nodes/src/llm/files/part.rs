//! Unfinished downloads and copies. All functions block.
//!
//! A part is the file `KEY.LEN`, locked by its writer, for which it reserves `LEN` bytes of the cache. A power loss can
//! damage its end; the checksum of the finished file detects that.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Read},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::SystemTime,
};

use kailash_core::{Error, Result};

use super::{if_exists, own_file_names};

/// The size of one write.
pub(super) const CHUNK_BYTES: usize = 1 << 20;
/// The interval of syncs. It bounds the dirty pages, which would otherwise delay the syncs of journals.
const SYNC_BYTES: u64 = 16 << 20;

/// A file with a lock, which also binds other processes.
#[derive(Debug)]
pub(in crate::llm) struct LockedFile(File);

impl LockedFile {
    fn open(path: &Path) -> io::Result<File> {
        OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)
    }

    /// Creates `path` if necessary, and waits for its lock.
    pub(super) fn lock(path: &Path) -> Result<Self> {
        Self::open(path)
            .and_then(|file| file.lock().map(|()| Self(file)))
            .map_err(|error| Error::io(path, error))
    }

    /// Marks the model at `path` as in use, which protects it from eviction. Returns `None` if it cannot be opened.
    pub(in crate::llm) fn pin(path: &Path) -> Option<Self> {
        let file = File::open(path).ok()?;
        file.lock_shared().ok().map(|()| Self(file))
    }

    /// Returns whether any process has a [pin](Self::pin) on `path`.
    pub(super) fn is_pinned(path: &Path) -> bool {
        File::open(path).is_ok_and(|file| matches!(Self(file).0.try_lock(), Err(TryLockError::WouldBlock)))
    }

    /// Like [`Self::lock`], but returns `None` instead of waiting.
    pub(super) fn try_lock(path: &Path) -> Result<Option<Self>> {
        let file = Self::open(path).map_err(|error| Error::io(path, error))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(Error::io(path, error)),
        }
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        // Closing is not enough: a child process shares the lock between its fork and its exec.
        drop(self.0.unlock());
    }
}

/// A part as a scan of its folder finds it.
pub(super) struct PartEntry {
    pub(super) path: PathBuf,
    pub(super) reserved_bytes: u64,
    pub(super) written_bytes: u64,
    pub(super) modified: SystemTime,
}

pub(super) fn list_parts(folder: &Path) -> Result<Vec<PartEntry>> {
    let mut parts = Vec::new();
    for name in own_file_names(folder)? {
        let Some(reserved_bytes) = name.split_once('.').and_then(|(_, len)| len.parse().ok()) else {
            continue;
        };
        let path = folder.join(name);
        let metadata = fs::metadata(&path).and_then(|metadata| Ok((metadata.len(), metadata.modified()?)));
        if let Some((written_bytes, modified)) = if_exists(&path, metadata)? {
            parts.push(PartEntry { path, reserved_bytes, written_bytes, modified });
        }
    }
    Ok(parts)
}

/// The writer of a part. Dropping it keeps the bytes for a resume.
pub(super) struct PartWriter {
    file: LockedFile,
    pub(super) path: PathBuf,
    pub(super) offset: u64,
}

impl PartWriter {
    /// Opens the part at its end. Returns `None` if it has a writer.
    pub(super) fn open(path: PathBuf, len: u64) -> Result<Option<Self>> {
        let Some(file) = LockedFile::try_lock(&path)? else { return Ok(None) };
        let offset = file.0.metadata().map_err(|error| Error::io(&path, error))?.len();
        let mut part = Self { file, path, offset };
        if offset > len {
            part.restart()?;
        }
        Ok(Some(part))
    }

    pub(super) fn restart(&mut self) -> Result<()> {
        self.file.0.set_len(0).map_err(|error| Error::io(&self.path, error))?;
        self.offset = 0;
        Ok(())
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let file = &self.file.0;
        let end = self.offset + bytes.len() as u64;
        file.write_all_at(bytes, self.offset).map_err(|error| Error::io(&self.path, error))?;
        if end / SYNC_BYTES > self.offset / SYNC_BYTES {
            file.sync_data().map_err(|error| Error::io(&self.path, error))?;
        }
        self.offset = end;
        Ok(())
    }

    /// Replaces the content with the first `len` bytes of the file `source`.
    pub(super) fn copy_from(&mut self, source: &Path, len: u64) -> Result<()> {
        self.restart()?;
        read_chunks(source, len, |chunk| self.append(chunk))
    }
}

/// Passes the first `len` bytes of the file `path` to `consume`, in constant memory.
pub(super) fn read_chunks(path: &Path, len: u64, mut consume: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let mut file = File::open(path).map_err(|error| Error::io(path, error))?.take(len);
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    loop {
        chunk.clear();
        match (&mut file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk) {
            Ok(0) => return Ok(()),
            Ok(_) => consume(&chunk)?,
            Err(error) => return Err(Error::io(path, error)),
        }
    }
}
