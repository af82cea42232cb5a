//! Serves the requests of a sender.

use std::{pin::pin, sync::Arc, time::Duration};

use kailash_core::Result;
use kailash_runtime::task;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    FileStore,
    manifest::{MAX_ENTRIES, Manifest, ManifestEntry, invalid_request},
    staging::{NameState, StagedCopy},
    turn::Turn,
    wire::{
        CopyMessage, FilesAction, FilesOffer, FilesReply, FilesRequest, FilesStream, PAGE_SIZE,
        SILENCE_TIMEOUT, UNREACHABLE, unexpected_message,
    },
};
use crate::placement::peers::PeerStream;

/// How often a receiver that waits for its disk says so.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// The longest delay of a chunk that a sender may announce.
const MAX_CHUNK_DELAY: Duration = Duration::from_secs(600);

pub(super) async fn serve(store: &FileStore, request: FilesRequest, stream: PeerStream) -> Result<()> {
    let mut stream = FilesStream::new(stream, "the sender".to_owned());
    let reply = match store.turn(&request.migration, &request.workload) {
        Ok(turn) => FileReceiver { turn, stream: &mut stream }.perform(request.action).await,
        Err(error) => Err(error),
    };
    if reply.as_ref().is_err_and(|error| error.code() == UNREACHABLE) {
        return reply.map(drop);
    }
    stream.reply(&reply).await?;
    if reply.is_err() {
        // Closing a socket with unread chunks resets it, and the sender would miss the reason.
        let drain = async { while stream.read::<CopyMessage>().await.is_ok() {} };
        timeout(SILENCE_TIMEOUT, drain).await.ok();
    }
    Ok(())
}

struct FileReceiver<'a> {
    turn: Turn,
    stream: &'a mut FilesStream,
}

impl FileReceiver<'_> {
    /// Performs an action, and returns its last reply.
    async fn perform(mut self, action: FilesAction) -> Result<FilesReply> {
        match action {
            FilesAction::Copy { offer, delay } => {
                self.stream.limit += delay.min(MAX_CHUNK_DELAY);
                return self.copy(offer).await;
            }
            FilesAction::Seal { offer, hashes } => {
                let seal = move |copy: &StagedCopy<'_>, turn: &CancellationToken| match copy.admit(&offer)? {
                    NameState::Present => Ok(FilesReply::Present),
                    NameState::Free | NameState::Outdated => {
                        copy.seal(&offer, hashes, turn).map(FilesReply::Sealed)
                    }
                };
                return self.on_disk(seal).await;
            }
            FilesAction::Commit { offer } => self.on_disk(move |copy, _| copy.commit(&offer)).await?,
            FilesAction::Probe => self.on_disk(|copy, _| copy.probe()).await?,
            FilesAction::Abort => self.on_disk(|copy, _| copy.discard()).await?,
        }
        Ok(FilesReply::Finished)
    }

    async fn copy(&mut self, offer: FilesOffer) -> Result<FilesReply> {
        let digest = offer.digest.clone();
        let inspected = self.on_disk(move |copy, _| Ok((copy.admit(&offer)?, copy.manifest(&offer.digest)?)));
        let manifest = match inspected.await? {
            (NameState::Present, _) => return Ok(FilesReply::Present),
            (_, Some(manifest)) => manifest,
            (_, None) => {
                let entries = self.receive_entries().await?;
                self.on_disk(move |copy, _| {
                    let manifest = Manifest::new(entries)?;
                    if manifest.digest != digest {
                        return Err(invalid_request("the list of files differs from the offer"));
                    }
                    copy.update(&manifest).map(|()| manifest)
                })
                .await?
            }
        };
        let manifest = Arc::new(manifest);
        let listed = Arc::clone(&manifest);
        for page in self.on_disk(move |copy, turn| copy.offsets(&listed, turn)).await?.chunks(PAGE_SIZE) {
            self.stream.reply(&Ok(FilesReply::Offsets(page.to_vec()))).await?;
        }
        loop {
            let (pieces, body) = match self.stream.read().await? {
                (CopyMessage::Pieces(pieces), body) => (pieces, body),
                (CopyMessage::End, _) => return Ok(FilesReply::Finished),
                (CopyMessage::Entries { .. }, _) => return Err(unexpected_message()),
            };
            let manifest = Arc::clone(&manifest);
            self.on_disk(move |copy, _| copy.append(&manifest, &pieces, &body)).await?;
            self.stream.reply(&Ok(FilesReply::Written)).await?;
        }
    }

    async fn receive_entries(&mut self) -> Result<Vec<ManifestEntry>> {
        self.stream.reply(&Ok(FilesReply::NeedsManifest)).await?;
        let mut entries = Vec::new();
        for _ in 0..MAX_ENTRIES.div_ceil(PAGE_SIZE) {
            let (CopyMessage::Entries { is_last }, body) = self.stream.read().await? else {
                return Err(unexpected_message());
            };
            let page = task::blocking(move || {
                let page = serde_json::from_slice::<Vec<ManifestEntry>>(&body).ok();
                page.filter(|page| page.len() <= PAGE_SIZE).ok_or_else(unexpected_message)
            });
            entries.extend(page.await?);
            if is_last {
                return Ok(entries);
            }
        }
        Err(invalid_request(&format!(
            "the list of files has more than {MAX_ENTRIES} entries (a fixed limit)"
        )))
    }

    /// Calls `operation` on a blocking thread, and sends heartbeats meanwhile.
    async fn on_disk<T: Send + 'static>(
        &mut self,
        operation: impl FnOnce(&StagedCopy<'_>, &CancellationToken) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut running = pin!(self.turn.run(|folder, turn| operation(&StagedCopy::new(folder), turn)));
        loop {
            match timeout(HEARTBEAT_INTERVAL, &mut running).await {
                Ok(result) => return result,
                Err(_) => self.stream.reply(&Ok(FilesReply::Working)).await?,
            }
        }
    }
}
