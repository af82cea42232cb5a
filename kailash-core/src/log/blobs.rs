//! A blob store in a folder. Each content is stored once and reference-counted by hard links.
//!
//! ```text
//! content/HASH               the bytes, written to a temporary file and renamed atomically
//! holders/HOLDER/HASH        one hard link per holder; removing the last one deletes the content
//! ```

use std::{
    collections::HashSet,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Mutex,
};

use async_trait::async_trait;
use bytes::Bytes;

use super::disk::create_private_folder;
use crate::{
    Error, Result,
    exec::{BlobRef, BlobStore},
    folders::{list_paths, replace_private_file, sync_folder},
    locks::MutexExt,
};

/// The extension of a content file while it is being written.
const TEMP_EXTENSION: &str = "new";

/// Stores blobs in a folder that one process uses at a time. Stored blobs survive a power loss.
///
/// Every call blocks on disk I/O.
pub struct FolderBlobStore {
    root: PathBuf,
    /// Locked while links are added or removed. Caches the total size of all contents once [`FolderBlobStore::size`]
    /// has computed it.
    cached_size: Mutex<Option<u64>>,
}

impl FolderBlobStore {
    /// Opens the store in the folder `root`, creating the folder if necessary.
    ///
    /// # Errors
    /// The folder cannot be created.
    pub fn open(root: impl Into<PathBuf>) -> Result<Self> {
        let store = Self { root: root.into(), cached_size: Mutex::default() };
        for part in ["content", "holders"] {
            let folder = store.root.join(part);
            create_private_folder(&folder).map_err(|error| Error::io(&folder, error))?;
        }
        Ok(store)
    }

    /// Releases all holders except `holders` and removes partially written files. The other holders no longer exist, so
    /// nothing else would free their blobs. Returns the number of released holders.
    ///
    /// # Errors
    /// A storage failure.
    pub fn keep_only<'h>(&self, holders: impl IntoIterator<Item = &'h str>) -> Result<usize> {
        let mut size = self.cached_size.locked();
        *size = None;
        let io_error = |error| Error::io(&self.root, error);
        for file in list_paths(&self.root.join("content")).map_err(io_error)? {
            if file.extension().is_some_and(|extension| extension == TEMP_EXTENSION) {
                fs::remove_file(file).map_err(io_error)?;
            }
        }
        let holder_folders = list_paths(&self.root.join("holders")).map_err(io_error)?;
        if holder_folders.is_empty() {
            return Ok(0);
        }
        let retained: HashSet<PathBuf> = holders.into_iter().map(|holder| self.holder(holder)).collect();
        let stale = holder_folders.into_iter().filter(|holder| !retained.contains(holder));
        stale
            .map(|holder| self.release_holder(&holder, &mut size).map_err(io_error))
            .map(|freed| freed.map(|()| 1))
            .sum()
    }

    /// Returns the total size of all blobs in bytes. The first call scans the folder.
    ///
    /// # Errors
    /// A storage failure.
    pub fn size(&self) -> Result<u64> {
        let mut size = self.cached_size.locked();
        let bytes = size.map_or_else(|| folder_size(&self.root.join("content")), Ok);
        Ok(*size.insert(bytes.map_err(|error| Error::io(&self.root, error))?))
    }

    /// Returns the size in bytes of the blobs of `holder`, including shared ones, or 0 if they cannot be read.
    #[must_use]
    pub fn size_of(&self, holder: &str) -> u64 {
        folder_size(&self.holder(holder)).unwrap_or(0)
    }

    /// Opens the store in the folder `root` for reading, without creating anything.
    #[must_use]
    pub fn to_read(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into(), cached_size: Mutex::default() }
    }

    fn content(&self, hash: &str) -> PathBuf {
        self.root.join("content").join(hash)
    }

    /// Returns the folder of `holder`, whose name may be any text.
    fn holder(&self, holder: &str) -> PathBuf {
        self.root.join("holders").join(blake3::hash(holder.as_bytes()).to_hex().as_str())
    }

    fn store_blob(
        &self,
        holder: &Path,
        hash: &str,
        content: &[u8],
        size: &mut Option<u64>,
    ) -> io::Result<()> {
        let target = self.content(hash);
        if !target.exists() {
            let temp_path = target.with_extension(TEMP_EXTENSION);
            if let Err(error) = replace_private_file(&target, &temp_path, content) {
                // On a full disk, the partial file would use space that later writes need.
                drop(fs::remove_file(&temp_path));
                return Err(error);
            }
            *size = size.map(|size| size + content.len() as u64);
            sync_folder(&self.root.join("content"))?;
        }
        create_private_folder(holder)?;
        match fs::hard_link(&target, holder.join(hash)) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
            Ok(()) => sync_folder(holder).and_then(|()| sync_folder(&self.root.join("holders"))),
        }
    }

    fn release_holder(&self, holder: &Path, size: &mut Option<u64>) -> io::Result<()> {
        let links = match fs::read_dir(holder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            other => other?,
        };
        for entry in links {
            let entry = entry?;
            let content = self.root.join("content").join(entry.file_name());
            fs::remove_file(entry.path())?;
            if let Some(orphan) = fs::metadata(&content).ok().filter(|content| content.nlink() == 1) {
                fs::remove_file(&content)?;
                *size = size.map(|size| size.saturating_sub(orphan.len()));
            }
        }
        fs::remove_dir(holder)
    }
}

fn folder_size(folder: &Path) -> io::Result<u64> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.metadata()?.len())).sum()
}

#[async_trait]
impl BlobStore for FolderBlobStore {
    async fn put(&self, holder: &str, content: Bytes, media: &str) -> Result<BlobRef> {
        let blob = BlobRef::of(&content, media);
        let holder = self.holder(holder);
        let stored = self.store_blob(&holder, &blob.hash, &content, &mut self.cached_size.locked());
        stored.map_err(|error| Error::io(&self.root, error))?;
        Ok(blob)
    }

    async fn get(&self, blob: &BlobRef) -> Result<Bytes> {
        // The hash comes from a record: validate it to prevent path traversal.
        let missing = || Error::missing("blob.missing", format!("no blob {}", blob.hash));
        if blob.hash.len() != 64 || !blob.hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(missing());
        }
        let path = self.content(&blob.hash);
        let content = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(missing()),
            other => other.map_err(|error| Error::io(&path, error))?,
        };
        if BlobRef::of(&content, &blob.media) != *blob {
            return Err(Error::internal(format!(
                "the content of blob {} does not match its hash",
                blob.hash
            )));
        }
        Ok(content.into())
    }

    async fn release(&self, holder: &str) -> Result<()> {
        let holder = self.holder(holder);
        self.release_holder(&holder, &mut self.cached_size.locked())
            .map_err(|error| Error::io(&holder, error))
    }
}
