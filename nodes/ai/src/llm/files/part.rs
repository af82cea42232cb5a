//! Unfinished downloads and copies. All functions block.
//!
//! A part is the file `KEY.LEN`, locked by its writer, for which it reserves `LEN` bytes of the cache. A power loss can
//! damage its end; the checksum of the finished file detects that.

use std::{
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
    time::SystemTime,
};

use kailash_core::{
    Error, Result,
    artifact::{LockedFile, PartFile, file_chunks},
};

use super::{if_exists, own_file_names};

/// A part as a scan of its folder finds it.
pub(super) struct PartEntry {
    pub(super) path: PathBuf,
    pub(super) reserved_bytes: u64,
    pub(super) written_bytes: u64,
    pub(super) modified: SystemTime,
}

impl PartEntry {
    pub(super) fn is_idle(&self) -> Result<bool> {
        Ok(LockedFile::try_lock(&self.path).map_err(|error| Error::io(&self.path, error))?.is_some())
    }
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
    pub(super) file: PartFile,
    pub(super) path: PathBuf,
}

impl PartWriter {
    /// Opens the part at its end. Returns `None` if it has a writer.
    pub(super) fn open(path: PathBuf, len: u64) -> Result<Option<Self>> {
        let io_error = |error| Error::io(&path, error);
        let Some(file) = LockedFile::try_lock(&path).map_err(io_error)? else { return Ok(None) };
        let file = PartFile::resume(file).map_err(io_error)?;
        let mut part = Self { file, path };
        if part.file.offset() > len {
            part.restart()?;
        }
        Ok(Some(part))
    }

    pub(super) fn restart(&mut self) -> Result<()> {
        self.file.truncate(0).map_err(|error| Error::io(&self.path, error))
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.append(bytes).map_err(|error| Error::io(&self.path, error))
    }

    /// Replaces the content with the first `len` bytes of the file `source`.
    pub(super) fn copy_from(&mut self, source: &Path, len: u64) -> Result<()> {
        self.restart()?;
        read_chunks(source, len, |chunk| self.append(chunk))
    }
}

/// Passes the first `len` bytes of the file `path` to `consume`, in constant memory.
pub(super) fn read_chunks(path: &Path, len: u64, mut consume: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let io_error = |error| Error::io(path, error);
    let file = File::open(path).map_err(io_error)?;
    file_chunks(file.take(len)).try_for_each(|chunk| consume(&chunk.map_err(io_error)?))
}
