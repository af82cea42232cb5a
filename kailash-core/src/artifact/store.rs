//! The interface of artifact stores.

use std::io::{self, Read};

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ArtifactHash;
use crate::{Error, ErrorKind, Result, Text, log::disk_error};

/// A signature that is stored beside an artifact. A store neither reads nor checks it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ArtifactSignature {
    /// The public key of the signer.
    #[schemars(pattern("^[0-9a-fA-F]{64}$"), length(equal = 64))]
    pub key: Text,
    /// The signature.
    #[schemars(pattern("^[0-9a-fA-F]{128}$"), length(equal = 128))]
    pub signature: Text,
}

/// A stored artifact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "Artifact")]
pub struct ArtifactInfo {
    /// The hash of the content.
    pub hash: ArtifactHash,
    /// The length in bytes.
    pub len: u64,
    /// The latest signature, if there is one.
    #[serde(default)]
    pub signature: Option<ArtifactSignature>,
}

impl ArtifactInfo {
    /// Describes an artifact without a signature.
    #[must_use]
    pub const fn new(hash: ArtifactHash, len: u64) -> Self {
        Self { hash, len, signature: None }
    }
}

/// An unfinished part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "ArtifactUpload")]
pub struct PartInfo {
    /// The announced hash.
    pub hash: ArtifactHash,
    /// The announced length in bytes.
    pub len: u64,
    /// The number of bytes that are durable. An open part may be further.
    pub offset: u64,
}

impl PartInfo {
    /// Describes a part that has `offset` of `len` bytes.
    #[must_use]
    pub const fn new(hash: ArtifactHash, len: u64, offset: u64) -> Self {
        Self { hash, len, offset }
    }
}

/// Stores files by the hash of their content. An artifact is visible only once it is complete, checked and durable.
///
/// Besides the listed errors, every call can fail with a storage failure; a full disk is `log.full`.
pub trait ArtifactStore: Send + Sync {
    /// Describes the artifact `hash`, if it is stored.
    ///
    /// # Errors
    /// A storage failure.
    fn info(&self, hash: &ArtifactHash) -> Result<Option<ArtifactInfo>>;

    /// Returns all artifacts, ordered by hash.
    ///
    /// # Errors
    /// A storage failure.
    fn list(&self) -> Result<Vec<ArtifactInfo>> {
        self.list_page(None, usize::MAX)
    }

    /// Returns the first `limit` artifacts whose hash is greater than `after`, ordered by hash.
    ///
    /// # Errors
    /// A storage failure.
    fn list_page(&self, after: Option<ArtifactHash>, limit: usize) -> Result<Vec<ArtifactInfo>>;

    /// Returns the unfinished parts, ordered by hash.
    ///
    /// # Errors
    /// A storage failure.
    fn parts(&self) -> Result<Vec<PartInfo>>;

    /// Starts or resumes writing the artifact `hash` of `len` bytes. A part that announced another length is
    /// discarded. If the artifact is already stored, the finished part replaces it.
    ///
    /// # Errors
    /// `artifact.busy` while the part has a writer. `artifact.too_large`, `artifact.full` or `artifact.parts` at a
    /// limit.
    fn open_part(&self, hash: &ArtifactHash, len: u64) -> Result<Box<dyn ArtifactPart>>;

    /// Reads the content from `offset` on, without checking it. The reader is empty if `offset` is past the end.
    ///
    /// # Errors
    /// `artifact.missing`.
    fn read(&self, hash: &ArtifactHash, offset: u64) -> Result<Box<dyn Read + Send>>;

    /// Stores `signature` beside the artifact `hash`, in place of an earlier one.
    ///
    /// # Errors
    /// `artifact.missing`.
    fn set_signature(&self, hash: &ArtifactHash, signature: &ArtifactSignature) -> Result<()>;

    /// Removes the artifact `hash`, and its part unless that has a writer. Returns whether either was removed.
    ///
    /// # Errors
    /// A storage failure.
    fn remove(&self, hash: &ArtifactHash) -> Result<bool>;

    /// Stores `content`, unless an intact copy is already stored.
    ///
    /// # Errors
    /// Those of [`ArtifactStore::open_part`].
    fn put(&self, content: &[u8]) -> Result<ArtifactInfo> {
        let hash = ArtifactHash::of(content);
        let len = content.len() as u64;
        if let Some(info) = self.info(&hash)?.filter(|info| info.len == len && self.verify(&hash).is_ok()) {
            return Ok(info);
        }
        let mut part = self.open_part(&hash, len)?;
        if part.offset() > 0 {
            // The bytes of an earlier writer may be wrong, and these are known to be right.
            part.discard()?;
            part = self.open_part(&hash, len)?;
        }
        match part.append(content) {
            Ok(()) => part.finish(),
            // On a full disk, the part would use space that other writes need.
            Err(error) => part.discard().and(Err(error)),
        }
    }

    /// Returns the whole content, checked against its hash.
    ///
    /// # Errors
    /// `artifact.missing` or `artifact.damaged`.
    fn get(&self, hash: &ArtifactHash) -> Result<Bytes> {
        let mut content = Vec::new();
        self.read(hash, 0)?.read_to_end(&mut content).map_err(|error| read_error(hash, &error))?;
        check_stored(hash, &ArtifactHash::of(&content))?;
        Ok(content.into())
    }

    /// Checks the stored content against its hash, in constant memory.
    ///
    /// # Errors
    /// `artifact.missing` or `artifact.damaged`.
    fn verify(&self, hash: &ArtifactHash) -> Result<()> {
        let hashed = ArtifactHash::of_reader(self.read(hash, 0)?);
        check_stored(hash, &hashed.map_err(|error| read_error(hash, &error))?.0)
    }
}

/// An artifact that is being written. Dropping it keeps its bytes for a resume, and may block until they are durable.
pub trait ArtifactPart: Send {
    /// Returns the number of bytes that the part has, and so the offset of the next byte.
    fn offset(&self) -> u64;

    /// Appends `bytes`. After an error the part remains usable: continue at [`ArtifactPart::offset`], which may have
    /// decreased.
    ///
    /// # Errors
    /// `artifact.length` if the part would exceed its announced length. `log.full` on a full disk.
    fn append(&mut self, bytes: &[u8]) -> Result<()>;

    /// Sets the signature that [`ArtifactPart::finish`] stores, so that the artifact is never visible without it. A
    /// dropped part does not keep it.
    fn set_signature(&mut self, signature: ArtifactSignature);

    /// Checks the content against the announced hash, and stores the artifact durably.
    ///
    /// # Errors
    /// `artifact.length` if bytes are missing; the part is kept. `artifact.checksum` if the content has another hash;
    /// the part is discarded.
    fn finish(self: Box<Self>) -> Result<ArtifactInfo>;

    /// Deletes the part.
    ///
    /// # Errors
    /// A storage failure.
    fn discard(self: Box<Self>) -> Result<()>;
}

/// Returns the error `artifact.missing` for the artifact `hash`.
#[must_use]
pub fn missing_error(hash: &ArtifactHash) -> Error {
    Error::missing("artifact.missing", format!("the artifact {hash} is not stored"))
        .with_hint("store it first, for example with `kailash artifact put`")
}

pub(super) fn read_error(hash: &ArtifactHash, error: &io::Error) -> Error {
    disk_error(error, &format!("reading the artifact {hash}"))
}

fn check_stored(hash: &ArtifactHash, actual: &ArtifactHash) -> Result<()> {
    if actual == hash {
        return Ok(());
    }
    let message = format!("the artifact {hash} is damaged: its content has the hash {actual}");
    Err(Error::new(ErrorKind::Internal, "artifact.damaged", message)
        .with_hint("store it again, and check the disk"))
}
