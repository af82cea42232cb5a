//! The messages between a sender and a receiver. Variant and field names are on the wire.
//!
//! ```text
//! Copy ─> Present
//!      └> [NeedsManifest <─ Entries ...] Offsets ... <─ Pieces ─> Written ... <─ End ─> Finished
//! ```
//! Every other request has one reply. `Working` may precede any reply.

use std::{fmt::Display, time::Duration};

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_edge::orchestration::{Failure, Workload};
use kailash_runtime::standby::{TransferMeter, read_chunk, write_chunk};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use super::manifest::{ManifestDigest, invalid_request};
use crate::placement::peers::{PeerStream, send_reply};

/// How long a peer may be silent, apart from the waits for the bandwidth limit.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);

/// The number of entries or offsets in one message.
pub(super) const PAGE_SIZE: usize = 1000;

pub(super) const UNREACHABLE: &str = "place.unreachable";
pub(super) const DAMAGED: &str = "transfer.damaged";

/// Opens a stream for a data set or a model.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::placement) struct FilesRequest {
    pub(super) migration: Text,
    pub(super) workload: Workload,
    pub(super) action: FilesAction,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum FilesAction {
    /// Brings the staged copy up to date. The bandwidth limit may delay a chunk by up to `delay`.
    Copy { offer: FilesOffer, delay: Duration },
    /// Makes the staged copy durable, and hashes it on request.
    Seal { offer: FilesOffer, hashes: bool },
    /// Gives the sealed copy its name.
    Commit { offer: FilesOffer },
    /// Checks that the receiver still has what was committed.
    Probe,
    /// Deletes the staged copy, so that no later commit can succeed.
    Abort,
}

/// What a sender has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FilesOffer {
    pub(super) digest: ManifestDigest,
    pub(super) is_rollback: bool,
    /// Whether this migration has brought the files to the sender.
    pub(super) has_arrived: bool,
}

/// What a sender writes after [`FilesAction::Copy`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum CopyMessage {
    /// The body has a page of the manifest, in JSON.
    Entries {
        is_last: bool,
    },
    /// The body has the bytes of these pieces.
    Pieces(Vec<FilePiece>),
    End,
}

/// A range of the file with the index `entry` in the manifest.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct FilePiece {
    pub(super) entry: usize,
    pub(super) offset: u64,
    pub(super) bytes: usize,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum FilesReply {
    /// The receiver is waiting for its disk.
    Working,
    /// The receiver already has the offered files under their name.
    Present,
    NeedsManifest,
    /// The bytes that the receiver has of the next entries.
    Offsets(Vec<u64>),
    /// Acknowledges one [`CopyMessage::Pieces`].
    Written,
    Sealed(Option<Text>),
    Finished,
}

/// A stream on which no operation waits for ever.
pub(super) struct FilesStream {
    stream: PeerStream,
    /// Names the other end in errors.
    peer: String,
    pub(super) limit: Duration,
}

impl FilesStream {
    pub(super) fn new(stream: PeerStream, peer: String) -> Self {
        Self { stream, peer, limit: SILENCE_TIMEOUT }
    }

    pub(super) async fn write(
        &mut self,
        message: &CopyMessage,
        body: Bytes,
        meter: Option<&TransferMeter>,
    ) -> Result<()> {
        bounded(&self.peer, self.limit, write_chunk(&mut self.stream, message, vec![body], meter)).await
    }

    pub(super) async fn read<T: DeserializeOwned>(&mut self) -> Result<(T, Bytes)> {
        bounded(&self.peer, self.limit, read_chunk(&mut self.stream)).await
    }

    pub(super) async fn reply(&mut self, reply: &Result<FilesReply>) -> Result<()> {
        bounded(&self.peer, self.limit, send_reply(&mut self.stream, reply)).await
    }

    /// Returns the next reply other than `Working`, or the error of the receiver.
    pub(super) async fn next_reply(&mut self) -> Result<FilesReply> {
        loop {
            match self.read::<Result<FilesReply, Failure>>().await?.0 {
                Ok(FilesReply::Working) => {}
                Ok(reply) => return Ok(reply),
                Err(mut failure) => {
                    failure.message = format!("on {}: {}", self.peer, failure.message).into();
                    return Err(failure.into());
                }
            }
        }
    }

    pub(super) async fn expect_reply(&mut self, expected: &FilesReply) -> Result<()> {
        if self.next_reply().await? == *expected { Ok(()) } else { Err(unexpected_message()) }
    }
}

/// Limits the time of an operation on a stream, and gives all failures of the connection one code.
pub(super) async fn bounded<T>(
    peer: &str,
    limit: Duration,
    operation: impl Future<Output = Result<T>>,
) -> Result<T> {
    let lost = |reason: &dyn Display| {
        Error::new(
            ErrorKind::Unavailable,
            UNREACHABLE,
            format!("the transfer with {peer} has stopped: {reason}"),
        )
    };
    match timeout(limit, operation).await {
        Err(_) => Err(lost(&format_args!("it was silent for {} s", limit.as_secs()))),
        Ok(Err(error)) if ![DAMAGED, UNREACHABLE].contains(&error.code()) => Err(lost(&error.message())),
        Ok(result) => result,
    }
}

pub(super) fn unexpected_message() -> Error {
    invalid_request("the other host has sent an unexpected message")
}
