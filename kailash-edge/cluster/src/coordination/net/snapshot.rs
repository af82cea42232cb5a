//! Snapshot transfer: the leader's vote, followed by the unmodified snapshot file.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, BodyStream, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use kailash_core::{Error, ErrorKind, Result};
use openraft::raft::SnapshotResponse;

use super::{Body, MAX_MESSAGE, Peer, client::build_request, decode_message, frame, validate};
use crate::coordination::{
    raft::{Raft, Snapshot, Types, Vote},
    store::{MachineStore, SnapshotFile, blocking},
};

/// The number of bytes that are read and sent at once.
const CHUNK_BYTES: usize = 256 << 10;
/// The maximum wait for the next chunk of a snapshot.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for installing a received snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends `snapshot` to `peer`, with the leader's `vote`.
pub(super) async fn send(peer: &Peer, vote: Vote, snapshot: SnapshotFile) -> Result<SnapshotResponse<Types>> {
    let head = frame::encode(&vote)?;
    let size = snapshot.size();
    let chunks = stream::iter((0..size).step_by(CHUNK_BYTES)).map(move |offset| {
        let length = usize::try_from(size - offset).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        snapshot.bytes(offset, length).map(Bytes::from)
    });
    let frames = stream::iter([Ok(head)]).chain(chunks);
    // A read error truncates the file, which the peer detects.
    let frames = frames.take_while(|chunk| std::future::ready(chunk.is_ok()));
    let frames =
        frames.filter_map(|chunk| std::future::ready(chunk.ok().map(|chunk| Ok(Frame::data(chunk)))));
    let body: Body = StreamBody::new(frames).boxed_unsync();
    let response = peer.send(build_request("/snapshot", body)?).await?;
    let content = Limited::new(response.into_body(), MAX_MESSAGE).collect().await;
    let broken = |error: Box<dyn std::error::Error + Send + Sync>| {
        Error::new(ErrorKind::Unavailable, "peer.broken", error.to_string())
    };
    let response: SnapshotResponse<Types> = decode_message(&content.map_err(broken)?.to_bytes())?;
    validate::vote(&response.vote, None)?;
    Ok(response)
}

/// Receives a snapshot from the leader and installs it.
pub(super) async fn receive_and_install(
    raft: &Raft,
    store: &MachineStore,
    body: Incoming,
) -> Result<SnapshotResponse<Types>> {
    let mut reader = BodyReader { chunks: BodyStream::new(body), buffered: Bytes::new() };
    let length = reader.read_exact(4).await?;
    let length = u32::from_le_bytes(*length.first_chunk().unwrap_or(&[0; 4])) as usize;
    if length > 1 << 16 {
        return Err(Error::invalid("peer.message", "the snapshot stream does not start with a vote"));
    }
    let vote: Vote = decode_message(&reader.read_exact(length).await?)?;
    let snapshot = reader.receive(store.clone()).await?;
    let meta = snapshot.meta()?;
    validate::snapshot(&vote, &meta)?;
    let install = raft.install_full_snapshot(vote, Snapshot { meta, snapshot });
    let timed_out =
        |_| Error::new(ErrorKind::Timeout, "peer.timeout", "the snapshot was not installed in time");
    let installed = tokio::time::timeout(INSTALL_TIMEOUT, install).await.map_err(timed_out)?;
    installed.map_err(|error| Error::new(ErrorKind::Unavailable, "coordinate.stopped", error.to_string()))
}

/// Reads a request body incrementally.
struct BodyReader {
    chunks: BodyStream<Incoming>,
    buffered: Bytes,
}

impl BodyReader {
    /// Returns the next chunk, or `None` at the end.
    async fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        if !self.buffered.is_empty() {
            return Ok(Some(std::mem::take(&mut self.buffered)));
        }
        let broken = |reason: String| Error::new(ErrorKind::Unavailable, "peer.broken", reason);
        match tokio::time::timeout(IDLE_TIMEOUT, self.chunks.next()).await {
            Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
            Ok(Some(Err(error))) => Err(broken(error.to_string())),
            Ok(None) => Ok(None),
            Err(_) => Err(broken("the snapshot transfer has stalled".to_owned())),
        }
    }

    /// Reads exactly `length` bytes.
    async fn read_exact(&mut self, length: usize) -> Result<Bytes> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let chunk = self.next_chunk().await?;
            let mut chunk = chunk.ok_or_else(|| {
                Error::invalid("peer.message", "the snapshot stream ends inside its header")
            })?;
            let prefix = chunk.split_to(chunk.len().min(length - bytes.len()));
            bytes.extend_from_slice(&prefix);
            self.buffered = chunk;
        }
        Ok(bytes.into())
    }

    /// Writes the rest of the body to a new snapshot file.
    async fn receive(&mut self, store: MachineStore) -> Result<SnapshotFile> {
        let mut incoming = blocking(move || store.receive_snapshot()).await?;
        while let Some(chunk) = self.next_chunk().await? {
            incoming = blocking(move || incoming.write(&chunk).map(|()| incoming)).await?;
        }
        blocking(move || incoming.finish()).await
    }
}
