//! The port of large values, on the group: in pieces, so that no proposal is large.

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry,
    exec::{BlobRef, BlobStore},
};

use super::{Journals, other};
use crate::coordinate::state::{Answer, Blob, Holder, Journaling, Keys, piece_key};

/// The length of a piece, in bytes.
const PIECE: usize = 256 << 10;

/// The largest value, in bytes: every member keeps it and sends it to those who lag.
const LARGEST: usize = 16 << 20;

#[async_trait]
impl BlobStore for Journals {
    async fn put(&self, holder: &str, content: Bytes, media: &str) -> Result<BlobRef> {
        if content.len() > LARGEST {
            let message = format!("a value of {} bytes, more than {LARGEST}", content.len());
            return Err(Error::new(ErrorKind::Limit, "journal.value", message).with_retry(Retry::Never).with_hint(
                "journals in the cluster take no larger ones: hand on where the data is, or journal at the host",
            ));
        }
        let blob = BlobRef::of(&content, media);
        let mut told = self.hold(holder, &blob).await?;
        loop {
            let (pieces, whole) = match told {
                Answer::Pieces { pieces, whole } => (pieces, whole),
                _ => return Err(other()),
            };
            if whole {
                return Ok(blob);
            }
            let from = usize::try_from(pieces).unwrap_or(usize::MAX).saturating_mul(PIECE).min(content.len());
            let bytes = content.slice(from..content.len().min(from + PIECE));
            let asked = Journaling::Fill { hash: blob.hash.clone(), piece: pieces, bytes };
            told = self.propose(asked).await?.answer;
        }
    }

    async fn get(&self, blob: &BlobRef) -> Result<Bytes> {
        self.here().await?;
        let missing = || Error::missing("blob.missing", format!("no blob {}", blob.hash));
        let machine = &self.0.coordinator.0.machine;
        let find = || machine.look(|machine, _| Blob::find(&machine.keys, &blob.hash));
        let known = find()?.filter(Blob::is_whole).ok_or_else(missing)?;
        let mut content = Vec::with_capacity(usize::try_from(known.len).unwrap_or_default());
        for piece in 0..known.pieces {
            let bytes = machine.look(|machine, _| machine.keys.get(&piece_key(&blob.hash, piece)))?;
            content.extend_from_slice(&bytes.ok_or_else(missing)?);
        }
        if BlobRef::of(&content, &blob.media) != *blob {
            return Err(Error::internal(format!("blob {} no longer has its content", blob.hash)));
        }
        Ok(content.into())
    }

    async fn release(&self, holder: &str) -> Result<()> {
        self.here().await?;
        if let Ok(run) = holder.parse() {
            self.prepared().remove(&run);
        }
        match self.0.coordinator.0.machine.look(|machine, _| Holder::find(&machine.keys, holder))? {
            Some(_) => self.propose(Journaling::Release { holder: holder.into() }).await.map(drop),
            None => Ok(()),
        }
    }
}

impl Journals {
    async fn has_begun(&self, holder: &str) -> Result<bool> {
        self.here().await?;
        let Ok(run) = holder.parse() else { return Ok(false) };
        Ok(self.head(run)?.is_some_and(|head| head.records > 0))
    }

    async fn hold(&self, holder: &str, blob: &BlobRef) -> Result<Answer> {
        loop {
            let fence = self.fence().await?;
            let (hash, len, most) = (blob.hash.clone(), blob.len, self.0.most);
            let asked = Journaling::Hold { holder: holder.into(), hash, len, most, fence: fence.clone() };
            match self.propose(asked).await {
                // Whether the run is still this host's is decided when its record is written.
                Err(error) if error.code() == "lease.lost" => self.lost(&fence),
                // As with records: a run that has not begun is refused.
                Err(error) if error.code() == "journal.full" && self.has_begun(holder).await? => {
                    return Err(error.with_retry(Retry::After(std::time::Duration::from_secs(1))));
                }
                told => {
                    let answer = told?.answer;
                    self.here().await?;
                    if let Ok(run) = holder.parse()
                        && self.head(run)?.is_none_or(|head| head.records == 0)
                    {
                        self.prepared().entry(run).or_insert(fence);
                    }
                    return Ok(answer);
                }
            }
        }
    }
}
