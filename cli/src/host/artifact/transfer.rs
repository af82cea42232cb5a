//! The requests for one artifact. They continue at the right offset after a broken connection.

use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::Path,
    time::{Duration, Instant},
};

use kailash_core::{
    Error,
    artifact::{ArtifactHash, ArtifactInfo, PartInfo},
    exec::RetryDelays,
};
use kailash_host_api::{ContentRange, read_signature, signature_headers};
use reqwest::{
    Method, Response, StatusCode,
    header::{CONTENT_RANGE, CONTENT_TYPE, RANGE},
};

use super::progress::TransferProgress;
use crate::{
    client::remote::{ClientError, HostClient},
    terminal::term::format_bytes,
};

const BINARY: &str = "application/octet-stream";

/// The bounds of the bytes in one request of an upload. The size adapts to the link, because the response must arrive
/// within the client's timeout.
const MIN_CHUNK_BYTES: u64 = 128 << 10;
const MAX_CHUNK_BYTES: u64 = 32 << 20;

/// A chunk that takes less time is doubled, and one that takes four times as long is halved.
const FAST_CHUNK: Duration = Duration::from_secs(2);

const RETRY_DELAYS: RetryDelays = RetryDelays::from_millis(100, 5000);

/// The content of an upload.
pub(super) enum UploadSource<'a> {
    File(File, &'a Path),
    Memory(&'a [u8]),
}

impl UploadSource<'_> {
    fn read(&self, start: u64, end: u64) -> Result<Vec<u8>, Error> {
        match self {
            Self::Memory(content) => Ok(content[start as usize..end as usize].to_vec()),
            Self::File(file, path) => {
                let mut bytes = vec![0; (end - start) as usize];
                file.read_exact_at(&mut bytes, start).map(|()| bytes).map_err(|error| Error::io(path, error))
            }
        }
    }
}

/// Transfers artifacts to and from one host.
pub(super) struct ArtifactClient {
    host: HostClient,
    pub(super) progress: TransferProgress,
    retry_for: Duration,
    /// The time of the first failure since the last progress.
    failing_since: Option<Instant>,
    delays: RetryDelays,
    /// A host that has never answered is more likely a wrong URL than a broken link, so it is not retried.
    has_answered: bool,
    chunk_bytes: u64,
}

impl ArtifactClient {
    pub(super) fn new(host: HostClient, retry_for: Duration, shows_progress: bool) -> Self {
        let progress = TransferProgress::new(shows_progress);
        Self {
            host,
            progress,
            retry_for,
            failing_since: None,
            delays: RETRY_DELAYS,
            has_answered: false,
            chunk_bytes: MIN_CHUNK_BYTES,
        }
    }

    /// Waits before the next attempt, or returns `error` if there is none.
    async fn pause(&mut self, error: ClientError) -> Result<(), ClientError> {
        let code = error.issue.code.as_str();
        self.has_answered |= code != "host.unreachable";
        let is_transient = match code {
            "artifact.busy" | "artifact.offset" | "http.slow" | "http.body" => true,
            "artifact.full" | "artifact.parts" => false,
            _ => error.transient && self.has_answered,
        };
        let is_first = self.failing_since.is_none();
        let failing_for = self.failing_since.get_or_insert_with(Instant::now).elapsed();
        // The other transfer ends, or the host cuts it off. It may be our own, whose large file the host is checking.
        let waits_for_writer = code == "artifact.busy" && !self.retry_for.is_zero();
        if !is_transient || (failing_for >= self.retry_for && !waits_for_writer) {
            return Err(error);
        }
        if is_first {
            self.progress.note(&format!("{}; retrying", error.issue.message));
        }
        tokio::time::sleep(self.delays.next_delay()).await;
        Ok(())
    }

    fn succeeded(&mut self) {
        self.has_answered = true;
        self.failing_since = None;
        self.delays = RETRY_DELAYS;
    }

    fn stranger(&self, reason: &str) -> ClientError {
        ClientError::not_a_host(self.host.url(), reason)
    }

    /// Uploads the artifact `info`, or the part of it that the host lacks.
    pub(super) async fn upload(
        &mut self,
        info: &ArtifactInfo,
        source: &UploadSource<'_>,
    ) -> Result<(), ClientError> {
        // Asking for the offset of a small artifact would cost as much as sending it.
        let mut offset = (info.len <= MIN_CHUNK_BYTES).then_some(0);
        let mut furthest = 0;
        let mut may_restart = true;
        loop {
            let bytes = offset.map(|start: u64| start..info.len.min(start.saturating_add(self.chunk_bytes)));
            let is_query = bytes.is_none();
            let started = Instant::now();
            let range = ContentRange { bytes: bytes.filter(|bytes| !bytes.is_empty()), len: info.len };
            match self.put(info, &range, source).await {
                Ok(None) => break,
                Ok(Some(next)) => {
                    offset = Some(next);
                    self.has_answered = true;
                    if next > furthest {
                        furthest = next;
                        self.succeeded();
                    }
                    if !is_query {
                        self.adapt_chunk(started.elapsed());
                    } else if next > 0 {
                        self.progress.note(&format!("resuming at {}", format_bytes(next as f64)));
                    }
                    self.progress.reach(next);
                }
                // The host has discarded the part, whose first bytes may have come from another client.
                Err(error) if error.issue.code == "artifact.checksum" && may_restart => {
                    offset = Some(0);
                    furthest = 0;
                    may_restart = false;
                }
                Err(error) => {
                    offset = None;
                    self.chunk_bytes = MIN_CHUNK_BYTES;
                    self.pause(error).await?;
                }
            }
        }
        self.succeeded();
        self.progress.complete(info.len);
        Ok(())
    }

    fn adapt_chunk(&mut self, elapsed: Duration) {
        if elapsed < FAST_CHUNK {
            self.chunk_bytes = MAX_CHUNK_BYTES.min(self.chunk_bytes * 2);
        } else if elapsed > FAST_CHUNK * 4 {
            self.chunk_bytes = MIN_CHUNK_BYTES.max(self.chunk_bytes / 2);
        }
    }

    /// Sends `range`. Returns the offset at which to continue, or `None` once the host has the artifact.
    async fn put(
        &self,
        info: &ArtifactInfo,
        range: &ContentRange,
        source: &UploadSource<'_>,
    ) -> Result<Option<u64>, ClientError> {
        let body = range.bytes.as_ref().map(|bytes| source.read(bytes.start, bytes.end)).transpose()?;
        let request = self.host.request(Method::PUT, &route(&info.hash), "application/json")?;
        let request = request
            .headers(signature_headers(info.signature.as_ref()))
            .header(CONTENT_TYPE, BINARY)
            .header(CONTENT_RANGE, range.to_string())
            .body(body.unwrap_or_default());
        let response = self.host.execute(request).await?;
        let status = response.status();
        let body = self.host.read_body(response).await?;
        let unexpected = || self.stranger("its response does not match the upload");
        if status != StatusCode::ACCEPTED {
            let stored = serde_json::from_slice::<ArtifactInfo>(&body).ok();
            return stored.filter(|stored| stored.hash == info.hash).map(|_| None).ok_or_else(unexpected);
        }
        let continues =
            |offset: &u64| *offset < info.len && range.bytes.as_ref().is_none_or(|sent| sent.end == *offset);
        let offset = serde_json::from_slice::<PartInfo>(&body).ok().map(|part| part.offset);
        offset.filter(continues).map(Some).ok_or_else(unexpected)
    }

    /// Returns the length and the unchecked signature of the artifact `hash`.
    pub(super) async fn describe(&mut self, hash: &ArtifactHash) -> Result<ArtifactInfo, ClientError> {
        loop {
            // Not HEAD, whose errors have no details. Even an empty artifact satisfies this range.
            match self.get(hash, "bytes=-1").await {
                Ok((response, _, len)) => {
                    self.succeeded();
                    let mut info = ArtifactInfo::new(*hash, len);
                    info.signature = read_signature(response.headers())?;
                    return Ok(info);
                }
                Err(error) => self.pause(error).await?,
            }
        }
    }

    /// Requests a range. Returns the response, the offset of its first byte and the length of the artifact.
    async fn get(&self, hash: &ArtifactHash, range: &str) -> Result<(Response, u64, u64), ClientError> {
        let request = self.host.request(Method::GET, &route(hash), BINARY)?.header(RANGE, range);
        let response = self.host.execute(request).await?;
        let position = match response.headers().get(CONTENT_RANGE) {
            Some(value) => ContentRange::parse(value).and_then(|range| Some((range.bytes?.start, range.len))),
            // A proxy may ignore the range.
            None => response.content_length().map(|len| (0, len)),
        };
        let (start, len) = position.ok_or_else(|| self.stranger("its response has no valid length"))?;
        Ok((response, start, len))
    }

    /// Passes the bytes of the artifact `info` from `offset` on to `sink`. The caller checks their hash.
    pub(super) async fn download(
        &mut self,
        info: &ArtifactInfo,
        mut offset: u64,
        mut sink: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), ClientError> {
        while offset < info.len {
            if let Err(error) = self.receive(info, &mut offset, &mut sink).await {
                self.pause(error).await?;
            }
        }
        self.progress.complete(info.len);
        Ok(())
    }

    async fn receive(
        &mut self,
        info: &ArtifactInfo,
        offset: &mut u64,
        sink: &mut impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), ClientError> {
        let (mut response, mut position, len) = self.get(&info.hash, &format!("bytes={offset}-")).await?;
        if len != info.len {
            let message =
                format!("the artifact {} has {len} bytes, but {} are expected", info.hash, info.len);
            return Err(Error::invalid("artifact.length", message)
                .with_hint("upload the content again")
                .into());
        }
        if *offset > 0 {
            self.progress.note(&format!("resuming at {}", format_bytes(*offset as f64)));
        }
        while *offset < len {
            let chunk = response.chunk().await.ok().flatten();
            let chunk = chunk.ok_or_else(|| ClientError::disconnected("the connection to the host broke"))?;
            let end = position.saturating_add(chunk.len() as u64);
            if position > *offset || end > len {
                return Err(self.stranger("it sent other bytes than the requested ones"));
            }
            if end > *offset {
                sink(&chunk[(*offset - position) as usize..])?;
                *offset = end;
                self.succeeded();
                self.progress.reach(end);
            }
            position = end;
        }
        Ok(())
    }

    /// Deletes the artifact `hash`.
    pub(super) async fn remove(&mut self, hash: &ArtifactHash) -> Result<(), ClientError> {
        while let Err(error) = self.host.send_empty(Method::DELETE, &route(hash)).await {
            // Waiting would delete the upload as soon as it pauses.
            if error.issue.code == "artifact.busy" {
                return Err(error);
            }
            self.pause(error).await?;
        }
        self.succeeded();
        Ok(())
    }
}

fn route(hash: &ArtifactHash) -> String {
    format!("artifacts/{hash}")
}
