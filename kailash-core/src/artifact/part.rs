//! The writer of one part in a folder.
//!
//! A power loss can leave any bytes after the last sync, even if the file has the right size. So the name of the file
//! records how many bytes were synced, and a resume cuts off the rest.

use std::{
    fs,
    io::{self, Seek},
};

use super::{
    ArtifactHash, ArtifactHasher, ArtifactInfo, ArtifactPart, ArtifactSignature, ArtifactStore,
    FolderArtifactStore, LockedFile, PartFile, PartInfo, missing_error,
};
use crate::{Error, Result};

pub(super) struct FolderPart {
    store: FolderArtifactStore,
    pub(super) content: PartFile,
    /// The last checkpoint, which is also the name of the file.
    durable: PartInfo,
    /// The hash of the bytes so far. A resumed part has none and is read once at its end, so that many resumes
    /// do not cost quadratic time.
    hasher: Option<ArtifactHasher>,
    signature: Option<ArtifactSignature>,
}

impl FolderPart {
    /// Continues the locked `file` at its last checkpoint.
    pub(super) fn resume(
        store: FolderArtifactStore,
        file: LockedFile,
        durable: PartInfo,
    ) -> io::Result<Self> {
        let mut content = PartFile::resume(file)?;
        content.truncate(durable.offset)?;
        let hasher = (content.offset() == 0).then(ArtifactHasher::default);
        let mut part = Self { store, content, durable, hasher, signature: None };
        // The file is shorter than its name says only if it was damaged or copied while it was written.
        part.checkpoint()?;
        Ok(part)
    }

    fn checkpoint(&mut self) -> io::Result<()> {
        if self.offset() != self.durable.offset {
            self.content.sync()?;
        }
        self.record_sync()
    }

    fn record_sync(&mut self) -> io::Result<()> {
        if self.content.synced == self.durable.offset {
            return Ok(());
        }
        // The folder needs no sync: an earlier name only means an earlier checkpoint.
        let next = PartInfo { offset: self.content.synced, ..self.durable };
        let _changing = self.store.lock();
        fs::rename(self.store.files.part_path(&self.durable), self.store.files.part_path(&next))?;
        self.durable = next;
        Ok(())
    }

    fn content_hash(&mut self) -> io::Result<ArtifactHash> {
        if let Some(hasher) = &self.hasher {
            return Ok(hasher.hash());
        }
        let mut file = &self.content.file.0;
        file.rewind()?;
        Ok(ArtifactHash::of_reader(file)?.0)
    }

    fn length_error(&self, actual: u64) -> Error {
        let PartInfo { hash, len, .. } = self.durable;
        let message = format!("the artifact {hash} was announced with {len} bytes, but has {actual}");
        Error::invalid("artifact.length", message).with_hint("send exactly the announced bytes")
    }
}

impl ArtifactPart for FolderPart {
    fn offset(&self) -> u64 {
        self.content.offset()
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let end = self.offset().saturating_add(bytes.len() as u64);
        if end > self.durable.len {
            return Err(self.length_error(end));
        }
        // After an error the offset may have decreased, and the hasher cannot go back.
        let hasher = self.hasher.take();
        self.content.append(bytes).map_err(|error| self.store.error(&error))?;
        self.hasher = hasher;
        if let Some(hasher) = &mut self.hasher {
            hasher.update(bytes);
        }
        self.record_sync().map_err(|error| self.store.error(&error))
    }

    fn set_signature(&mut self, signature: ArtifactSignature) {
        self.signature = Some(signature);
    }

    fn finish(mut self: Box<Self>) -> Result<ArtifactInfo> {
        let store = self.store.clone();
        let PartInfo { hash, len, .. } = self.durable;
        let io_error = |error| store.error(&error);
        if self.offset() < len {
            return Err(self.length_error(self.offset()));
        }
        let actual = self.content_hash().map_err(io_error)?;
        if actual != hash {
            self.discard()?;
            let message = format!("the content has the hash {actual}, but was announced as {hash}");
            return Err(Error::invalid("artifact.checksum", message)
                .with_hint("the received bytes were discarded: check the hash, and send the content again"));
        }
        self.checkpoint().map_err(io_error)?;
        store.publish(&self.durable, self.signature.as_ref()).map_err(io_error)?;
        store.info(&hash)?.ok_or_else(|| missing_error(&hash))
    }

    fn discard(mut self: Box<Self>) -> Result<()> {
        // Leaves `drop` nothing to sync.
        drop(self.content.truncate(self.durable.offset));
        let _changing = self.store.lock();
        fs::remove_file(self.store.files.part_path(&self.durable)).map_err(|error| self.store.error(&error))
    }
}

impl Drop for FolderPart {
    fn drop(&mut self) {
        // After a failure, a resume starts at the previous checkpoint.
        drop(self.checkpoint());
    }
}
