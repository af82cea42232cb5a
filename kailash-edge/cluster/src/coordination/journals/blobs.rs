//! The `BlobStore` trait on the replicated state. Blobs are written in pieces to keep proposals small.

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry,
    exec::{BlobRef, BlobStore},
};

use super::{Journals, unexpected_response};
use crate::coordination::state::{Blob, CommandResponse, Holder, JournalCommand, Keys, piece_key};

/// The size of one piece of a blob.
const PIECE_BYTES: usize = 256 << 10;

/// The maximum size of a blob. Every member stores it and may have to send it to lagging members.
const MAX_BLOB_BYTES: usize = 16 << 20;

#[async_trait]
impl BlobStore for Journals {
    async fn put(&self, holder: &str, content: Bytes, media: &str) -> Result<BlobRef> {
        if content.len() > MAX_BLOB_BYTES {
            let message =
                format!("the value has {} bytes, more than the limit of {MAX_BLOB_BYTES}", content.len());
            return Err(Error::new(ErrorKind::Limit, "journal.value", message)
                .with_retry(Retry::Never)
                .with_fixed_limit("pass a reference to the data, or set `journal.storage` to `host`"));
        }
        let blob = BlobRef::of(&content, media);
        let mut response = self.hold(holder, &blob).await?;
        loop {
            let (pieces, is_complete) = match response {
                CommandResponse::Pieces { pieces, whole: is_complete } => (pieces, is_complete),
                _ => return Err(unexpected_response()),
            };
            if is_complete {
                return Ok(blob);
            }
            let from =
                usize::try_from(pieces).unwrap_or(usize::MAX).saturating_mul(PIECE_BYTES).min(content.len());
            let bytes = content.slice(from..content.len().min(from + PIECE_BYTES));
            let command = JournalCommand::Fill { hash: blob.hash.clone(), piece: pieces, bytes };
            response = self.propose(command).await?.answer;
        }
    }

    async fn get(&self, blob: &BlobRef) -> Result<Bytes> {
        self.wait_for_own_writes().await?;
        let missing = || Error::missing("blob.missing", format!("no blob {}", blob.hash));
        let machine = &self.0.coordinator.0.machine;
        let find = || machine.with_state(|machine, _| Blob::find(&machine.keys, &blob.hash));
        let stored = find()?.filter(Blob::is_whole).ok_or_else(missing)?;
        let mut content = Vec::with_capacity(usize::try_from(stored.len).unwrap_or_default());
        for piece in 0..stored.pieces {
            let bytes = machine.with_state(|machine, _| machine.keys.get(&piece_key(&blob.hash, piece)))?;
            content.extend_from_slice(&bytes.ok_or_else(missing)?);
        }
        if BlobRef::of(&content, &blob.media) != *blob {
            return Err(Error::internal(format!(
                "the content of blob {} does not match its hash",
                blob.hash
            )));
        }
        Ok(content.into())
    }

    async fn release(&self, holder: &str) -> Result<()> {
        self.wait_for_own_writes().await?;
        if let Ok(run) = holder.parse() {
            self.prepared().remove(&run);
        }
        match self.0.coordinator.0.machine.with_state(|machine, _| Holder::find(&machine.keys, holder))? {
            Some(_) => self.propose(JournalCommand::Release { holder: holder.into() }).await.map(drop),
            None => Ok(()),
        }
    }
}

impl Journals {
    async fn has_started(&self, holder: &str) -> Result<bool> {
        self.wait_for_own_writes().await?;
        let Ok(run) = holder.parse() else { return Ok(false) };
        Ok(self.head(run)?.is_some_and(|head| head.records > 0))
    }

    async fn hold(&self, holder: &str, blob: &BlobRef) -> Result<CommandResponse> {
        loop {
            let fence = self.fence().await?;
            let hash = blob.hash.clone();
            let len = blob.len;
            let max_bytes = self.0.max_bytes;
            let command = JournalCommand::Hold {
                holder: holder.into(),
                hash,
                len,
                most: max_bytes,
                fence: fence.clone(),
            };
            match self.propose(command).await {
                // Ownership of the run is checked later, when its record is appended.
                Err(error) if error.code() == "lease.lost" => self.mark_lost(&fence),
                // As with records, only a run that has started may wait for capacity.
                Err(error) if error.code() == "journal.full" && self.has_started(holder).await? => {
                    return Err(error.with_retry(Retry::After(std::time::Duration::from_secs(1))));
                }
                result => {
                    let response = result?.answer;
                    self.wait_for_own_writes().await?;
                    if let Ok(run) = holder.parse()
                        && self.head(run)?.is_none_or(|head| head.records == 0)
                    {
                        self.prepared().entry(run).or_insert(fence);
                    }
                    return Ok(response);
                }
            }
        }
    }
}
