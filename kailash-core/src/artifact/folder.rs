//! The artifact store in a folder.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use super::{
    ArtifactHash, ArtifactInfo, ArtifactLimits, ArtifactPart, ArtifactSignature, ArtifactStore, HashedFile,
    PartInfo,
    layout::{ArtifactFiles, if_exists},
    missing_error,
    part::FolderPart,
    store::read_error,
};
use crate::{Error, ErrorKind, Result, Retry, locks::MutexExt, log::disk_error};

/// Stores artifacts in a folder that only its owner can read. Artifacts and parts survive a power loss.
///
/// Clones share the store. Use one store for a folder: a second one does no damage, but the two do not see each
/// other's changes when they check the total size.
#[derive(Clone)]
pub struct FolderArtifactStore {
    pub(super) files: Arc<ArtifactFiles>,
    limits: ArtifactLimits,
    /// Locked while files are created, renamed or removed. Caches the total length of the artifacts.
    stored_bytes: Arc<Mutex<Option<u64>>>,
}

impl FolderArtifactStore {
    /// Opens the store in the folder `path`. This neither writes nor scans anything, so it works on a full disk. The
    /// first write creates the folder.
    ///
    /// # Errors
    /// `path` is not a folder, or cannot be accessed.
    pub fn open(path: impl Into<PathBuf>, limits: ArtifactLimits) -> Result<Self> {
        let files = Arc::new(ArtifactFiles { root: path.into() });
        let store = Self { files, limits, stored_bytes: Arc::default() };
        if_exists(fs::read_dir(store.path())).map_err(|error| store.error(&error))?;
        Ok(store)
    }

    /// Returns the path of the folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.files.root
    }

    /// Returns the path of the content of `hash`, for a reader that needs a file. It exists if the artifact is stored.
    #[must_use]
    pub fn content_path(&self, hash: &ArtifactHash) -> PathBuf {
        self.files.content_path(hash)
    }

    /// Returns the limits.
    #[must_use]
    pub fn limits(&self) -> ArtifactLimits {
        self.limits
    }

    /// Removes the parts that have no writer and are older than [`ArtifactLimits::part_expiry`]. Opening a part does
    /// this too.
    ///
    /// # Errors
    /// A storage failure.
    pub fn remove_expired_parts(&self) -> Result<()> {
        let _changing = self.lock();
        self.unexpired_parts().map(drop).map_err(|error| self.error(&error))
    }

    /// Moves `file` into the store. It must be on the file system of the store. If the artifact is already stored, the
    /// file replaces it.
    ///
    /// # Errors
    /// `artifact.too_large` or `artifact.full` at a limit, which leave the file in place. A storage failure.
    pub fn adopt(&self, file: HashedFile) -> Result<ArtifactInfo> {
        let HashedFile { path, hash, len } = file;
        let io_error = |error| self.error(&error);
        let mut stored_bytes = self.lock();
        let stored = stored_bytes.map_or_else(|| self.count_stored_bytes(), Ok).map_err(io_error)?;
        *stored_bytes = Some(stored);
        let others = stored.saturating_sub(self.files.len(&hash).map_err(io_error)?.unwrap_or(0));
        let parts = self.unexpired_parts().map_err(io_error)?;
        self.limits.admit(len, 0, parts.iter().fold(others, |used, part| used.saturating_add(part.len)))?;
        self.move_into_content(&mut stored_bytes, &path, &hash, len).map_err(io_error)?;
        self.files.info(&hash).map_err(io_error)?.ok_or_else(|| missing_error(&hash))
    }

    /// Removes the expired parts, and returns the others.
    fn unexpired_parts(&self) -> io::Result<Vec<PartInfo>> {
        let mut remaining = Vec::new();
        for part in self.files.parts()? {
            let Some(file) = if_exists(fs::metadata(self.files.part_path(&part)))? else { continue };
            let expired = file.modified()?.elapsed().is_ok_and(|age| age >= self.limits.part_expiry);
            if !(expired && self.files.remove_idle_part(&part)?) {
                remaining.push(part);
            }
        }
        Ok(remaining)
    }

    fn count_stored_bytes(&self) -> io::Result<u64> {
        self.files.hashes()?.iter().map(|hash| Ok(self.files.len(hash)?.unwrap_or(0))).sum()
    }

    pub(super) fn open_folder_part(&self, hash: &ArtifactHash, len: u64) -> Result<FolderPart> {
        let io_error = |error| self.error(&error);
        let mut stored_bytes = self.lock();
        let parts = self.unexpired_parts().map_err(io_error)?;
        let (earlier, others): (Vec<_>, Vec<_>) = parts.into_iter().partition(|part| part.hash == *hash);
        let resumed = earlier.iter().copied().find(|part| part.len == len);
        if resumed.is_none() {
            let stored = stored_bytes.map_or_else(|| self.count_stored_bytes(), Ok).map_err(io_error)?;
            *stored_bytes = Some(stored);
            let used = others.iter().fold(stored, |used, part| used.saturating_add(part.len));
            self.limits.admit(len, others.len(), used)?;
            for part in &earlier {
                if !self.files.remove_idle_part(part).map_err(io_error)? {
                    return Err(busy_error(hash));
                }
            }
        }
        let part = resumed.unwrap_or(PartInfo::new(*hash, len, 0));
        let file = self.files.lock_part(&part).map_err(io_error)?.ok_or_else(|| busy_error(hash))?;
        drop(stored_bytes);
        FolderPart::resume(self.clone(), file, part).map_err(io_error)
    }

    /// Turns the complete and synced `part` into an artifact.
    pub(super) fn publish(&self, part: &PartInfo, signature: Option<&ArtifactSignature>) -> io::Result<()> {
        let mut stored_bytes = self.lock();
        if let Some(signature) = signature {
            self.files.write_signature(&part.hash, signature)?;
        }
        self.move_into_content(&mut stored_bytes, &self.files.part_path(part), &part.hash, part.len)
    }

    /// The caller holds the lock until this returns, so that no other caller sees an artifact that is not durable.
    fn move_into_content(
        &self,
        stored_bytes: &mut Option<u64>,
        file: &Path,
        hash: &ArtifactHash,
        len: u64,
    ) -> io::Result<()> {
        let replaced = self.files.len(hash)?.unwrap_or(0);
        self.files.publish(file, hash)?;
        *stored_bytes = stored_bytes.map(|bytes| bytes.saturating_sub(replaced) + len);
        self.files.sync_content()
    }

    fn remove_files(&self, hash: &ArtifactHash) -> io::Result<bool> {
        let mut stored_bytes = self.lock();
        let mut removed = false;
        for part in self.files.parts()?.iter().filter(|part| part.hash == *hash) {
            removed |= self.files.remove_idle_part(part)?;
        }
        let Some(len) = self.files.len(hash)? else { return Ok(removed) };
        // After a failure the file may or may not exist, so the total stays unknown.
        let before = stored_bytes.take();
        self.files.remove(hash)?;
        *stored_bytes = before.map(|bytes| bytes.saturating_sub(len));
        Ok(true)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Option<u64>> {
        self.stored_bytes.locked()
    }

    pub(super) fn error(&self, error: &io::Error) -> Error {
        let converted = disk_error(error, &format!("the artifacts in {}", self.path().display()));
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                converted.with_hint("free some disk space, then repeat the write")
            }
            _ => converted,
        }
    }
}

impl ArtifactStore for FolderArtifactStore {
    fn info(&self, hash: &ArtifactHash) -> Result<Option<ArtifactInfo>> {
        // Waits for an artifact that is renamed but not yet durable.
        let _changing = self.lock();
        self.files.info(hash).map_err(|error| self.error(&error))
    }

    fn list_page(&self, after: Option<ArtifactHash>, limit: usize) -> Result<Vec<ArtifactInfo>> {
        let hashes = self.files.hashes().map_err(|error| self.error(&error))?;
        let following = hashes.into_iter().filter(|hash| Some(*hash) > after);
        following.filter_map(|hash| self.info(&hash).transpose()).take(limit).collect()
    }

    fn parts(&self) -> Result<Vec<PartInfo>> {
        // A scan can miss a file that is renamed at the same time.
        let _changing = self.lock();
        self.files.parts().map_err(|error| self.error(&error))
    }

    fn open_part(&self, hash: &ArtifactHash, len: u64) -> Result<Box<dyn ArtifactPart>> {
        Ok(Box::new(self.open_folder_part(hash, len)?))
    }

    fn read(&self, hash: &ArtifactHash, offset: u64) -> Result<Box<dyn Read + Send>> {
        let open = || {
            let mut file = File::open(self.files.content_path(hash))?;
            let len = file.metadata()?.len();
            file.seek(SeekFrom::Start(offset.min(len))).map(|_| file)
        };
        let file = if_exists(open()).map_err(|error| read_error(hash, &error))?;
        Ok(Box::new(file.ok_or_else(|| missing_error(hash))?))
    }

    fn set_signature(&self, hash: &ArtifactHash, signature: &ArtifactSignature) -> Result<()> {
        let _changing = self.lock();
        self.files.info(hash).map_err(|error| self.error(&error))?.ok_or_else(|| missing_error(hash))?;
        self.files.write_signature(hash, signature).map_err(|error| self.error(&error))
    }

    fn remove(&self, hash: &ArtifactHash) -> Result<bool> {
        self.remove_files(hash).map_err(|error| self.error(&error))
    }
}

fn busy_error(hash: &ArtifactHash) -> Error {
    Error::new(
        ErrorKind::Conflict,
        "artifact.busy",
        format!("another transfer is writing the artifact {hash}"),
    )
    .with_retry(Retry::After(std::time::Duration::ZERO))
    .with_hint("retry when that transfer has ended")
}
