//! One download: its retries, its resumption and its verification.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    exec::{Clock, RetryPolicy, SystemClock},
};
use kailash_nodes_kit::blocking::blocking;
use kailash_nodes_net::http::error::redacted_url;
use reqwest::Url;

use super::{
    CachedModel, DownloadProgress, ModelDownload,
    checksum::{Checksum, MISMATCH, mismatch_error},
    folder::{CacheFolder, IncomingFile, Reservation},
    hub::{FileBody, FileMetadata, HubClient, response_error},
    index::ModelLabel,
    part::PartWriter,
};

/// The size of one write.
const CHUNK_BYTES: usize = 1 << 20;
/// The number of attempts in a row that may bring no new byte.
const MAX_ATTEMPTS: u32 = 4;
/// How often a caller checks on the download of another caller, which may be in another process.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn download(
    folder: &Arc<CacheFolder>,
    hub: &HubClient,
    request: &ModelDownload,
    progress: &mut (dyn FnMut(DownloadProgress) + Send),
) -> Result<CachedModel> {
    let url = hub.file_url(request)?;
    let mut failures = 0;
    let metadata = loop {
        match hub.metadata(&url).await {
            Ok(metadata) => break metadata,
            Err(error) => back_off(&mut failures, error).await?,
        }
    };
    let file = Arc::new(incoming_file(request, &url, metadata)?);
    let mut transfer = FileTransfer { folder, hub, url, file, progress, furthest: 0, resumed: false };
    let mut failures = 0;
    let mut may_restart = true;
    loop {
        let before = transfer.furthest;
        match transfer.attempt().await {
            Ok(model) => return Ok(model),
            // The earlier bytes may have been damaged by a power loss, so the hub gets one more chance.
            Err(error) if error.code() == MISMATCH && transfer.resumed && may_restart => {
                may_restart = false;
                transfer.furthest = 0;
                failures = 0;
            }
            Err(error) => {
                if transfer.furthest > before {
                    failures = 0;
                }
                back_off(&mut failures, error).await?;
            }
        }
    }
}

/// Waits for the next attempt, or returns `error` if there is none.
async fn back_off(failures: &mut u32, error: Error) -> Result<()> {
    *failures += 1;
    let policy = RetryPolicy { max_attempts: MAX_ATTEMPTS, ..RetryPolicy::default() };
    let random = SystemClock::default().now().unix_micros().rem_euclid(1000) as f64 / 1000.0;
    let Some(delay) = policy.next_delay(*failures, &error, random) else { return Err(error) };
    tracing::debug!(target: "kailash_nodes::llm::files::download", %error, ?delay, "retrying a model download");
    tokio::time::sleep(delay).await;
    Ok(())
}

fn incoming_file(request: &ModelDownload, url: &Url, metadata: FileMetadata) -> Result<IncomingFile> {
    let required = request.sha256.as_ref().map(|digits| Checksum::Sha256(digits.to_ascii_lowercase()));
    if let (Some(required), Some(announced @ Checksum::Sha256(_))) = (&required, &metadata.checksum)
        && required != announced
    {
        return Err(mismatch_error(&request.file, announced, required));
    }
    let checksum = required.or(metadata.checksum);
    if checksum.is_none() {
        tracing::warn!(
            target: "kailash_nodes::llm::files::download",
            url = redacted_url(url),
            "the hub announces no checksum, so only the size is checked"
        );
    }
    let label = ModelLabel {
        name: request.cached_name(),
        filename: request.file.clone(),
        origin: Some(request.origin()),
        source_url: Some(redacted_url(url)),
    };
    Ok(IncomingFile { label, len: metadata.len, checksum })
}

struct FileTransfer<'a> {
    folder: &'a Arc<CacheFolder>,
    hub: &'a HubClient,
    url: Url,
    file: Arc<IncomingFile>,
    progress: &'a mut (dyn FnMut(DownloadProgress) + Send),
    /// The highest offset so far. A server without ranges that always breaks at one point makes no progress.
    furthest: u64,
    /// Whether the last attempt kept earlier bytes.
    resumed: bool,
}

impl FileTransfer<'_> {
    fn report(&mut self, received_bytes: u64) {
        (self.progress)(DownloadProgress { received_bytes, total_bytes: self.file.len });
    }

    async fn attempt(&mut self) -> Result<CachedModel> {
        let mut part = loop {
            let folder = Arc::clone(self.folder);
            let file = Arc::clone(&self.file);
            match blocking(move || folder.reserve(&file)).await? {
                Reservation::Open(part) => break part,
                Reservation::Stored(model) => {
                    self.report(self.file.len);
                    return Ok(*model);
                }
                Reservation::Busy(received_bytes) => {
                    self.report(received_bytes);
                    tokio::time::sleep(BUSY_INTERVAL).await;
                }
            }
        };
        // Without a checksum, nothing proves that earlier bytes belong to the same content.
        if self.file.checksum.is_none() {
            part = change_part(self.folder, part, PartWriter::restart).await?;
        }
        self.resumed = part.file.offset() > 0;
        self.report(part.file.offset());
        if part.file.offset() < self.file.len {
            let body = self.hub.body(&self.url, part.file.offset()).await?;
            if body.start < part.file.offset() {
                part = change_part(self.folder, part, PartWriter::restart).await?;
                self.resumed = false;
            }
            part = self.receive(body, part).await?;
        }
        let folder = Arc::clone(self.folder);
        let file = Arc::clone(&self.file);
        blocking(move || folder.commit(part, &file)).await
    }

    /// Writes `body` to `part` until that is complete. What arrived before an error is written too.
    async fn receive(&mut self, mut body: FileBody, mut part: PartWriter) -> Result<PartWriter> {
        let len = self.file.len;
        loop {
            let mut buffer = Vec::with_capacity(CHUNK_BYTES);
            let has_more = fill(&mut body, &mut buffer).await;
            if buffer.len() as u64 > len - part.file.offset() {
                let error = response_error(
                    &self.url,
                    &format!("the server sends more than the announced {len} bytes"),
                );
                let folder = Arc::clone(self.folder);
                return blocking(move || folder.discard(part).and(Err(error))).await;
            }
            part = change_part(self.folder, part, move |part| part.append(&buffer)).await?;
            self.furthest = self.furthest.max(part.file.offset());
            self.report(part.file.offset());
            if !has_more? {
                break;
            }
        }
        if part.file.offset() < len {
            let message = format!("the response ended after {} of {len} bytes", part.file.offset());
            return Err(Error::new(ErrorKind::Unavailable, "http.io", message).at(redacted_url(&self.url)));
        }
        Ok(part)
    }
}

/// Applies `change` off the async threads. The job owns the part, so a cancelled download unlocks it only after its last
/// write. A failure discards the part, because on a full disk it holds space that runs need.
async fn change_part(
    folder: &Arc<CacheFolder>,
    mut part: PartWriter,
    change: impl FnOnce(&mut PartWriter) -> Result<()> + Send + 'static,
) -> Result<PartWriter> {
    let folder = Arc::clone(folder);
    blocking(move || match change(&mut part) {
        Ok(()) => Ok(part),
        Err(error) => folder.discard(part).and(Err(error.with_retry(Retry::Never))),
    })
    .await
}

/// Reads from `body` until `buffer` is worth a write. Returns whether more may follow.
async fn fill(body: &mut FileBody, buffer: &mut Vec<u8>) -> Result<bool> {
    // The time limit keeps progress visible on a slow link.
    let deadline = tokio::time::Instant::now() + Duration::from_millis(250);
    while let Some(chunk) = body.next_chunk().await? {
        buffer.extend_from_slice(&chunk);
        if buffer.len() >= CHUNK_BYTES / 2 || tokio::time::Instant::now() >= deadline {
            return Ok(true);
        }
    }
    Ok(false)
}
