//! The files of a folder of artifacts.
//!
//! ```text
//! content/HASH             a complete artifact
//! signatures/HASH          its signature, as JSON
//! parts/HASH.LEN.OFFSET    an unfinished part, locked by its writer; only its first OFFSET bytes are durable
//! ```
//! Each folder is created when it is first written to. Files with other names are ignored.

use std::{
    fs,
    io::{self, ErrorKind},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use super::{ArtifactHash, ArtifactInfo, ArtifactSignature, LockedFile, PartInfo};
use crate::folders::{replace_private_file, sync_folder, sync_parent};

const CONTENT: &str = "content";
const SIGNATURES: &str = "signatures";
const PARTS: &str = "parts";

/// Reads and changes the files of one folder. The caller serializes the changes.
pub(super) struct ArtifactFiles {
    pub(super) root: PathBuf,
}

impl ArtifactFiles {
    pub(super) fn content_path(&self, hash: &ArtifactHash) -> PathBuf {
        self.root.join(CONTENT).join(hash.to_string())
    }

    fn signature_path(&self, hash: &ArtifactHash) -> PathBuf {
        self.root.join(SIGNATURES).join(hash.to_string())
    }

    pub(super) fn part_path(&self, part: &PartInfo) -> PathBuf {
        self.root.join(PARTS).join(format!("{}.{}.{}", part.hash, part.len, part.offset))
    }

    pub(super) fn len(&self, hash: &ArtifactHash) -> io::Result<Option<u64>> {
        Ok(if_exists(fs::metadata(self.content_path(hash)))?.map(|content| content.len()))
    }

    pub(super) fn info(&self, hash: &ArtifactHash) -> io::Result<Option<ArtifactInfo>> {
        let Some(len) = self.len(hash)? else { return Ok(None) };
        // A damaged signature counts as none: the content is still valid, but has no signer.
        let signature = if_exists(fs::read(self.signature_path(hash)))?;
        let signature = signature.and_then(|json| serde_json::from_slice(&json).ok());
        Ok(Some(ArtifactInfo { hash: *hash, len, signature }))
    }

    pub(super) fn hashes(&self) -> io::Result<Vec<ArtifactHash>> {
        Ok(self.names(CONTENT)?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    pub(super) fn parts(&self) -> io::Result<Vec<PartInfo>> {
        let parse = |name: &String| {
            let (hash, numbers) = name.split_once('.')?;
            let (len, offset) = numbers.split_once('.')?;
            let part = PartInfo::new(hash.parse().ok()?, len.parse().ok()?, offset.parse().ok()?);
            (part.offset <= part.len).then_some(part)
        };
        Ok(self.names(PARTS)?.iter().filter_map(parse).collect())
    }

    /// Returns the sorted names of the files in `folder`.
    fn names(&self, folder: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in if_exists(fs::read_dir(self.root.join(folder)))?.into_iter().flatten() {
            names.extend(entry?.file_name().into_string());
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Opens and locks the file of `part`, creating it if necessary. Returns `None` if it has a writer.
    pub(super) fn lock_part(&self, part: &PartInfo) -> io::Result<Option<LockedFile>> {
        create_folder(&self.root.join(PARTS))?;
        let path = self.part_path(part);
        let Some(file) = LockedFile::try_lock(&path)? else { return Ok(None) };
        // The writer of another store on this folder may have finished the file just before it unlocked it.
        Ok(path.try_exists()?.then_some(file))
    }

    /// Removes `part` unless it has a writer. Returns whether it did.
    pub(super) fn remove_idle_part(&self, part: &PartInfo) -> io::Result<bool> {
        let Some(_lock) = self.lock_part(part)? else { return Ok(false) };
        fs::remove_file(self.part_path(part)).map(|()| true)
    }

    /// Turns the complete and synced `file` into an artifact, which is durable after [`Self::sync_content`].
    pub(super) fn publish(&self, file: &Path, hash: &ArtifactHash) -> io::Result<()> {
        create_folder(&self.root.join(CONTENT))?;
        fs::rename(file, self.content_path(hash))
    }

    pub(super) fn sync_content(&self) -> io::Result<()> {
        sync_folder(&self.root.join(CONTENT))
    }

    pub(super) fn write_signature(
        &self,
        hash: &ArtifactHash,
        signature: &ArtifactSignature,
    ) -> io::Result<()> {
        let folder = self.root.join(SIGNATURES);
        create_folder(&folder)?;
        replace_private_file(
            &self.signature_path(hash),
            &folder.join("new"),
            &serde_json::to_vec(signature)?,
        )?;
        sync_folder(&folder)
    }

    /// Removes the content of `hash` durably, and then its signature.
    pub(super) fn remove(&self, hash: &ArtifactHash) -> io::Result<()> {
        fs::remove_file(self.content_path(hash))?;
        self.sync_content()?;
        if_exists(fs::remove_file(self.signature_path(hash))).map(drop)
    }
}

/// Turns the error for a missing file into `None`.
pub(super) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Creates `folder` and its missing parents durably, accessible only to their owner.
fn create_folder(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let parent = folder.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.map_or(Ok(()), create_folder)?;
    // `recursive` accepts a folder that another thread has just created.
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    sync_parent(folder)
}
