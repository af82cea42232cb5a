//! A finished file that can become an artifact without a copy.

use std::{
    fs::{File, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
};

use super::{ArtifactHash, ArtifactHasher, file_chunks};

/// A durable file and its hash, for [`FolderArtifactStore::adopt`](super::FolderArtifactStore::adopt). It serves
/// content whose hash is not known in advance, such as a download. The file must not change after it was read.
#[derive(Debug)]
pub struct HashedFile {
    pub(super) path: PathBuf,
    pub(super) hash: ArtifactHash,
    pub(super) len: u64,
}

impl HashedFile {
    /// Hashes the file `path` in constant memory, makes it private to its owner, and syncs it. `inspect` receives the
    /// content in order, so that another checksum needs no second pass.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn read(path: impl Into<PathBuf>, mut inspect: impl FnMut(&[u8])) -> io::Result<Self> {
        let path = path.into();
        let file = File::open(&path)?;
        let mut hasher = ArtifactHasher::default();
        let mut len = 0;
        for chunk in file_chunks(&file) {
            let chunk = chunk?;
            hasher.update(&chunk);
            inspect(&chunk);
            len += chunk.len() as u64;
        }
        file.set_permissions(Permissions::from_mode(0o600))?;
        file.sync_all()?;
        Ok(Self { path, hash: hasher.hash(), len })
    }

    /// Returns the hash of the content.
    #[must_use]
    pub const fn hash(&self) -> ArtifactHash {
        self.hash
    }
}
