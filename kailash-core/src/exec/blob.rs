//! The blob store interface, for payloads that are too large to embed in messages.

use std::{collections::HashMap, sync::Mutex};

use async_trait::async_trait;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Error, Result, Text, locks::MutexExt};

/// A content-addressed reference to a blob. Identical content is stored once.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BlobRef {
    /// The BLAKE3 hash of the content, as 64 hex digits.
    pub hash: Text,
    /// The length in bytes.
    pub len: u64,
    /// The media type (RFC 6838).
    pub media: Text,
}

impl BlobRef {
    /// Computes the reference of `content`.
    #[must_use]
    pub fn of(content: &[u8], media: &str) -> Self {
        let hash = blake3::hash(content).to_hex().as_str().into();
        Self { hash, len: content.len() as u64, media: media.into() }
    }
}

/// Stores payloads over 256 KiB until all their holders release them.
#[async_trait]
pub trait BlobStore: Send + Sync {
    /// Stores `content` for `holder` (a run or a link) and returns its reference.
    ///
    /// # Errors
    /// A storage failure.
    async fn put(&self, holder: &str, content: Bytes, media: &str) -> Result<BlobRef>;

    /// Returns the content of `blob` after verifying its hash.
    ///
    /// # Errors
    /// Kind `Missing`, code `blob.missing`. Kind `Internal` if the content does not match its hash.
    async fn get(&self, blob: &BlobRef) -> Result<Bytes>;

    /// Releases all blobs of `holder` and deletes those that have no other holder.
    ///
    /// # Errors
    /// A storage failure.
    async fn release(&self, holder: &str) -> Result<()>;
}

/// An in-memory blob store.
#[derive(Debug, Default)]
pub struct MemoryBlobStore(Mutex<HashMap<Text, StoredBlob>>);

#[derive(Debug)]
struct StoredBlob {
    content: Bytes,
    holders: Vec<String>,
}

#[async_trait]
impl BlobStore for MemoryBlobStore {
    async fn put(&self, holder: &str, content: Bytes, media: &str) -> Result<BlobRef> {
        let blob = BlobRef::of(&content, media);
        let mut blobs = self.0.locked();
        let stored =
            blobs.entry(blob.hash.clone()).or_insert_with(|| StoredBlob { content, holders: Vec::new() });
        if !stored.holders.iter().any(|h| h == holder) {
            stored.holders.push(holder.to_owned());
        }
        Ok(blob)
    }

    async fn get(&self, blob: &BlobRef) -> Result<Bytes> {
        let blobs = self.0.locked();
        let stored = blobs.get(&blob.hash);
        stored
            .map(|stored| stored.content.clone())
            .ok_or_else(|| Error::missing("blob.missing", format!("no blob {}", blob.hash)))
    }

    async fn release(&self, holder: &str) -> Result<()> {
        self.0.locked().retain(|_, stored| {
            stored.holders.retain(|h| h != holder);
            !stored.holders.is_empty()
        });
        Ok(())
    }
}
