//! The steps of the host that sends a data set or a model.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_runtime::standby::TransferMeter;
use tokio::time::{Instant, sleep, timeout};

use super::{
    folder::{OutgoingReceipt, SendProgress},
    manifest::{CHANGED, Manifest, ManifestDigest},
    original::{self, ChunkReader},
    turn::{SUPERSEDED, Turn},
    wire::{
        CopyMessage, DAMAGED, FilesAction, FilesOffer, FilesReply, FilesRequest, FilesStream, PAGE_SIZE,
        SILENCE_TIMEOUT, UNREACHABLE, bounded, unexpected_message,
    },
};
use crate::placement::peers::PeerStream;

/// How long a step reconnects without making progress, and the time between two attempts.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// How long an abort waits for the receiver.
const ABORT_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a step starts over because files have changed.
const MAX_ROUNDS: u32 = 5;

/// The range of the size of a chunk.
const MIN_CHUNK_BYTES: u64 = 1 << 10;
const MAX_CHUNK_BYTES: u64 = 1 << 20;

/// Under a bandwidth limit, chunks are small enough for an even rate and a prompt pause.
const CHUNKS_PER_S: u64 = 8;

/// The maximum number of chunks without an acknowledgement.
const WINDOW: usize = 8;

/// The receiver.
#[async_trait]
pub(super) trait FilesPeer: Send + Sync {
    fn host(&self) -> &str;

    /// Opens a stream with `request`.
    async fn send(&self, request: FilesRequest) -> Result<PeerStream>;
}

/// One step of a move.
pub(super) struct FileSender<'a> {
    pub(super) turn: Turn,
    pub(super) migration: Text,
    pub(super) peer: Box<dyn FilesPeer>,
    pub(super) meter: Option<&'a TransferMeter>,
    pub(super) bytes_per_s: Option<u64>,
    /// The number of workloads that share the bandwidth.
    pub(super) workloads: usize,
    pub(super) is_rollback: bool,
    pub(super) retry_time: Duration,
}

impl FileSender<'_> {
    /// Sends what the receiver lacks.
    pub(super) async fn copy(&self) -> Result<()> {
        until_unchanged(|| async { self.send_current().await.map(drop) }).await
    }

    /// Sends what has changed and seals the copy. Returns the content hash if `hashes`, and if there is a new copy.
    pub(super) async fn synchronize(&self, hashes: bool) -> Result<Option<Text>> {
        until_unchanged(|| self.synchronize_once(hashes)).await
    }

    async fn synchronize_once(&self, hashes: bool) -> Result<Option<Text>> {
        let (manifest, offer) = self.send_current().await?;
        let digest = manifest.digest.clone();
        let own = self.turn.run(move |folder, turn| {
            let hash = hashes.then(|| manifest.content_hash(&folder.original, turn)).transpose()?;
            original::check_unchanged(folder, &manifest.digest).map(|()| hash)
        });
        let (own, reply) = tokio::try_join!(own, self.call(FilesAction::Seal { offer, hashes }))?;
        let hash = match reply {
            FilesReply::Present => None,
            FilesReply::Sealed(hash) if hash == own => hash,
            FilesReply::Sealed(hash) => {
                self.discard_copy().await;
                return Err(self.hash_error(&own.unwrap_or_default(), &hash.unwrap_or_default()));
            }
            _ => return Err(unexpected_message()),
        };
        self.record(digest, SendProgress::Synchronized).await.map(|()| hash)
    }

    /// Commits the synchronized copy, unless the original has changed since.
    pub(super) async fn cut_over(&self) -> Result<()> {
        let unchanged = self.turn.run(|folder, _| {
            let receipt = folder.outgoing()?.ok_or_else(|| {
                Error::missing(
                    "migration.copy_lost",
                    format!("`{}` has not been synchronized", folder.workload),
                )
            })?;
            original::check_unchanged(folder, &receipt.digest).map(|()| receipt.digest)
        });
        let digest = unchanged.await?;
        self.confirm(FilesAction::Commit { offer: self.offer(digest.clone()).await? }).await?;
        self.record(digest, if self.is_rollback { SendProgress::Returned } else { SendProgress::CutOver })
            .await
    }

    pub(super) async fn validate(&self) -> Result<()> {
        self.confirm(FilesAction::Probe).await
    }

    /// Deletes the original, if it was cut over.
    pub(super) async fn clean_up(&self) -> Result<()> {
        let receipt = self.turn.run(|folder, _| folder.outgoing()).await?;
        let Some(receipt) = receipt.filter(|receipt| receipt.progress != SendProgress::Synchronized) else {
            return Ok(());
        };
        // In a staged migration, the validation may have been hours ago.
        self.validate().await?;
        self.turn.run(move |folder, _| original::delete(folder, &receipt.digest)).await
    }

    pub(super) async fn abort(&self) -> Result<()> {
        self.turn.run(|folder, _| folder.keep_original()).await?;
        self.discard_copy().await;
        Ok(())
    }

    /// Asks the receiver to delete its staged copy. If it is gone, it does so when it learns that the migration has ended.
    async fn discard_copy(&self) {
        let discard =
            async { self.open(FilesAction::Abort).await?.expect_reply(&FilesReply::Finished).await };
        if !matches!(timeout(ABORT_TIMEOUT, discard).await, Ok(Ok(()))) {
            tracing::debug!(
                target: "kailash::host::placement::files::sender",
                host = self.peer.host(),
                "the receiver has not confirmed that it deleted a staged copy"
            );
        }
    }

    /// Lists the original, and sends it until the receiver has every listed byte.
    async fn send_current(&self) -> Result<(Arc<Manifest>, FilesOffer)> {
        let manifest = Arc::new(self.turn.run(|folder, _| original::scan(folder)).await?);
        let offer = self.offer(manifest.digest.clone()).await?;
        let written = AtomicU64::new(0);
        self.reconnecting(&written, || self.send_missing(&manifest, &offer, &written)).await?;
        Ok((manifest, offer))
    }

    /// Sends the missing bytes on one stream. Raises `written` whenever the receiver turns out to have more.
    async fn send_missing(
        &self,
        manifest: &Arc<Manifest>,
        offer: &FilesOffer,
        written: &AtomicU64,
    ) -> Result<()> {
        let rate = self.bytes_per_s.unwrap_or(u64::MAX).max(1);
        let chunk_bytes = (rate / CHUNKS_PER_S).clamp(MIN_CHUNK_BYTES, MAX_CHUNK_BYTES);
        let delay = Duration::from_secs(chunk_bytes * self.workloads as u64 / rate);
        let mut stream = self.open(FilesAction::Copy { offer: offer.clone(), delay }).await?;
        stream.limit += delay;
        let Some(offsets) = receive_offsets(&mut stream, manifest).await? else { return Ok(()) };
        written.fetch_max(
            offsets.iter().fold(0_u64, |sum, offset| sum.saturating_add(*offset)),
            Ordering::Relaxed,
        );
        let mut reader = ChunkReader::new(Arc::clone(manifest), offsets);
        let mut in_flight = 0;
        loop {
            let read = self
                .turn
                .run(move |folder, _| Ok((reader.read(&folder.original, chunk_bytes as usize)?, reader)));
            let ((pieces, body), returned) = read.await?;
            reader = returned;
            if pieces.is_empty() {
                break;
            }
            stream.write(&CopyMessage::Pieces(pieces), body, self.meter).await?;
            in_flight += 1;
            if in_flight == WINDOW {
                stream.expect_reply(&FilesReply::Written).await?;
                written.fetch_add(1, Ordering::Relaxed);
                in_flight -= 1;
            }
        }
        stream.write(&CopyMessage::End, Bytes::new(), None).await?;
        for _ in 0..in_flight {
            stream.expect_reply(&FilesReply::Written).await?;
        }
        stream.expect_reply(&FilesReply::Finished).await
    }

    async fn offer(&self, digest: ManifestDigest) -> Result<FilesOffer> {
        let has_arrived = self.turn.run(|folder, _| folder.arrival()).await?.is_some();
        Ok(FilesOffer { digest, is_rollback: self.is_rollback, has_arrived })
    }

    async fn record(&self, digest: ManifestDigest, progress: SendProgress) -> Result<()> {
        self.turn.run(move |folder, _| folder.set_outgoing(&OutgoingReceipt { digest, progress })).await
    }

    async fn confirm(&self, action: FilesAction) -> Result<()> {
        if self.call(action).await? == FilesReply::Finished { Ok(()) } else { Err(unexpected_message()) }
    }

    async fn call(&self, action: FilesAction) -> Result<FilesReply> {
        self.reconnecting(&AtomicU64::new(0), || async {
            self.open(action.clone()).await?.next_reply().await
        })
        .await
    }

    async fn open(&self, action: FilesAction) -> Result<FilesStream> {
        let workload = self.turn.folder.workload.clone();
        let request = FilesRequest { migration: self.migration.clone(), workload, action };
        let peer = format!("host `{}`", self.peer.host());
        let stream = bounded(&peer, SILENCE_TIMEOUT, self.peer.send(request)).await?;
        Ok(FilesStream::new(stream, peer))
    }

    /// Repeats `attempt` after failures of the connection, until `progress` has not changed for the retry time.
    async fn reconnecting<T, F: Future<Output = Result<T>>>(
        &self,
        progress: &AtomicU64,
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let mut stalled: Option<(u64, Instant)> = None;
        loop {
            let error = match attempt().await {
                Err(error) if [UNREACHABLE, DAMAGED, SUPERSEDED].contains(&error.code()) => error,
                result => return result,
            };
            let current = progress.load(Ordering::Relaxed);
            stalled = stalled.filter(|(before, _)| *before == current);
            let (_, since) = *stalled.get_or_insert_with(|| (current, Instant::now()));
            if since.elapsed() >= self.retry_time || self.turn.has_ended() {
                return Err(error);
            }
            tracing::debug!(
                target: "kailash::host::placement::files::sender",
                workload = %self.turn.folder.workload,
                %error,
                "a transfer reconnects"
            );
            sleep(RETRY_DELAY).await;
        }
    }

    fn hash_error(&self, own: &str, other: &str) -> Error {
        let workload = &self.turn.folder.workload;
        let host = self.peer.host();
        let message = format!("`{workload}` has the hash {own}, but its copy on host `{host}` has {other}");
        Error::new(ErrorKind::Conflict, "migration.hash", message)
            .with_hint("check the disks of both hosts, and start a new migration")
    }
}

/// Repeats `round` if it finds that files have changed.
pub(super) async fn until_unchanged<T, F: Future<Output = Result<T>>>(round: impl Fn() -> F) -> Result<T> {
    for _ in 1..MAX_ROUNDS {
        match round().await {
            Err(error) if error.code() == CHANGED => {}
            result => return result,
        }
    }
    round().await
}

/// Returns the bytes that the receiver has of each entry, or `None` if it needs no copy.
async fn receive_offsets(stream: &mut FilesStream, manifest: &Manifest) -> Result<Option<Vec<u64>>> {
    let mut offsets = Vec::new();
    while offsets.len() < manifest.entries.len() {
        match stream.next_reply().await? {
            FilesReply::Present => return Ok(None),
            FilesReply::Offsets(page) if !page.is_empty() => offsets.extend(page),
            FilesReply::NeedsManifest => {
                let mut pages = manifest.entries.chunks(PAGE_SIZE);
                while let Some(page) = pages.next() {
                    let body =
                        serde_json::to_vec(page).map_err(|error| Error::internal(error.to_string()))?;
                    stream
                        .write(&CopyMessage::Entries { is_last: pages.len() == 0 }, body.into(), None)
                        .await?;
                }
            }
            _ => return Err(unexpected_message()),
        }
    }
    Ok(Some(offsets))
}
