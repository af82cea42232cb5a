//! Chunks: the hashed and optionally compressed messages in which state moves between hosts.
//!
//! ```text
//! │ header length │ body length │ length before compression │ CRC-32 │ BLAKE3 │ header: MessagePack │ body │
//!   4 bytes         4             4, or 0 if not compressed    4        32
//! ```
//! The CRC covers the three lengths, so that a damaged one is noticed before the reader waits for bytes that never come.
//! The hash covers the header and the body before compression.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kailash_core::{Error, ErrorKind, Result};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{
    TransferMeter,
    compression::{compress, decompress},
    meter::MAX_SLICE_BYTES,
};
use crate::{flow::storage::codec, task::blocking};

const LENGTHS_BYTES: usize = 12;
const PREFIX_BYTES: usize = LENGTHS_BYTES + 4 + blake3::OUT_LEN;

/// The maximum size of a header, and of a body. A body holds about a megabyte of records, and one more of up to 16 MiB.
const MAX_PART_BYTES: usize = 32 << 20;

/// A body up to this size is copied behind its header, and hashed on the executor.
const SMALL_BODY_BYTES: usize = 64 << 10;

/// Writes a chunk. A `meter` limits its rate, may compress its body, and counts it.
///
/// # Errors
/// Kind `Unavailable`, code `link.broken`; kind `Limit`, code `link.frame`, for a header or body over 32 MiB.
pub async fn write_chunk<T: Serialize>(
    stream: &mut (impl AsyncWrite + Unpin),
    header: &T,
    body: Vec<Bytes>,
    meter: Option<&TransferMeter>,
) -> Result<()> {
    write_with_progress(stream, header, body, meter, || ()).await
}

/// Like [`write_chunk`], and calls `on_progress` after each write.
pub(super) async fn write_with_progress<T: Serialize>(
    stream: &mut (impl AsyncWrite + Unpin),
    header: &T,
    body: Vec<Bytes>,
    meter: Option<&TransferMeter>,
    on_progress: impl Fn(),
) -> Result<()> {
    let content: usize = body.iter().map(Bytes::len).sum();
    let mut head = Vec::with_capacity(256 + content.min(SMALL_BODY_BYTES));
    head.resize(PREFIX_BYTES, 0);
    codec::encode(&mut head, header)?;
    if content.max(head.len()) > MAX_PART_BYTES {
        return Err(too_long());
    }
    let compresses = meter.is_some_and(TransferMeter::compresses);
    let pieces = if content <= SMALL_BODY_BYTES {
        seal(head, body, compresses)
    } else {
        blocking(move || Ok(seal(head, body, compresses))).await?
    };
    let wire: usize = pieces.iter().map(Bytes::len).sum();
    let mut sent = 0;
    let mut counted = 0;
    for piece in &pieces {
        for slice in piece.chunks(meter.map_or(MAX_SLICE_BYTES, TransferMeter::slice_bytes)) {
            if let Some(meter) = meter {
                sent += slice.len();
                let share = (sent as u64 * content as u64 / wire as u64) as usize;
                meter.admit(slice.len(), share - std::mem::replace(&mut counted, share)).await;
            }
            stream.write_all(slice).await.map_err(broken)?;
            on_progress();
        }
    }
    stream.flush().await.map_err(broken)
}

/// Fills in the prefix of `head`, and returns the pieces to write.
fn seal(mut head: Vec<u8>, mut body: Vec<Bytes>, compresses: bool) -> Vec<Bytes> {
    let header_bytes = head.len() - PREFIX_BYTES;
    let content: usize = body.iter().map(Bytes::len).sum();
    // Many small records would each cost a write, and hash slowly.
    if body.len() > 1 {
        body = vec![body.concat().into()];
    }
    let body = body.pop().unwrap_or_default();
    let hash = hash_of(&head[PREFIX_BYTES..], &body);
    let (body, original) = match compresses.then(|| compress(&body)).flatten() {
        Some(compressed) => (compressed.into(), content),
        None => (body, 0),
    };
    let mut lengths = &mut head[..LENGTHS_BYTES];
    for length in [header_bytes, body.len(), original] {
        lengths.put_u32_le(length as u32);
    }
    let checksum = crc32fast::hash(&head[..LENGTHS_BYTES]);
    head[LENGTHS_BYTES..][..4].copy_from_slice(&checksum.to_le_bytes());
    head[LENGTHS_BYTES + 4..PREFIX_BYTES].copy_from_slice(hash.as_bytes());
    if body.len() > SMALL_BODY_BYTES {
        return vec![head.into(), body];
    }
    head.extend_from_slice(&body);
    vec![head.into()]
}

fn hash_of(header: &[u8], body: &[u8]) -> blake3::Hash {
    // The body goes first: BLAKE3 hashes aligned input several times faster.
    blake3::Hasher::new().update(body).update(header).finalize()
}

/// Reads a chunk, and returns its header and body. Not cancel-safe.
///
/// # Errors
/// Kind `Unavailable`: code `link.broken`, and `transfer.damaged` if the chunk is not what was sent.
pub async fn read_chunk<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> Result<(T, Bytes)> {
    let mut prefix = [0; PREFIX_BYTES];
    stream.read_exact(&mut prefix).await.map_err(broken)?;
    let mut fields = &prefix[..];
    let [header_bytes, body_bytes, original] = [(); 3].map(|()| fields.get_u32_le() as usize);
    if fields.get_u32_le() != crc32fast::hash(&prefix[..LENGTHS_BYTES]) {
        return Err(damaged());
    }
    if header_bytes.max(body_bytes).max(original) > MAX_PART_BYTES {
        return Err(too_long());
    }
    let length = header_bytes + body_bytes;
    let mut bytes = BytesMut::with_capacity(length);
    while bytes.len() < length {
        let remaining = length - bytes.len();
        if stream.read_buf(&mut (&mut bytes).limit(remaining)).await.map_err(broken)? == 0 {
            return Err(broken(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    let mut body = bytes.freeze();
    let header = body.split_to(header_bytes);
    let verify = {
        let header = header.clone();
        move || {
            if original > 0 {
                body = decompress(&body, original).ok_or_else(damaged)?.into();
            }
            let is_intact = hash_of(&header, &body) == prefix[LENGTHS_BYTES + 4..];
            is_intact.then_some(body).ok_or_else(damaged)
        }
    };
    let body =
        if body_bytes.max(original) <= SMALL_BODY_BYTES { verify()? } else { blocking(verify).await? };
    let header = codec::decoder(&header)()?;
    Ok((header, body))
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn broken(error: io::Error) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "link.broken",
        format!("the connection to another host failed: {error}"),
    )
}

fn damaged() -> Error {
    Error::new(ErrorKind::Unavailable, "transfer.damaged", "a chunk was damaged on its way between two hosts")
        .with_hint("check the network and the memory of both hosts, and try again")
}

fn too_long() -> Error {
    Error::new(ErrorKind::Limit, "link.frame", "a message between hosts exceeds the limit of 32 MiB")
        .with_fixed_limit("keep the items and the state of a node smaller")
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test]
    async fn damage_to_any_byte_is_noticed() {
        for compresses in [false, cfg!(feature = "compression")] {
            let mut sent = Vec::new();
            let body = Bytes::from("abcdefgh".repeat(40));
            let meter = TransferMeter::new(None, compresses);
            write_chunk(&mut sent, &"head", vec![body.slice(..9), body.slice(9..)], Some(&meter))
                .await
                .unwrap();
            assert_eq!((meter.content_bytes(), meter.wire_bytes()), (320, sent.len() as u64));
            assert_eq!(sent.len() < 320, compresses);
            assert_eq!(read_chunk::<String>(&mut &*sent).await.unwrap(), ("head".into(), body.clone()));
            for position in 0..sent.len() {
                let mut damaged = sent.clone();
                damaged[position] ^= 0x10;
                match read_chunk::<String>(&mut &*damaged).await {
                    // Another offset in compressed data can refer to the same bytes.
                    Ok(chunk) => assert_eq!((compresses, chunk), (true, ("head".into(), body.clone()))),
                    Err(error) => assert_eq!(error.code(), "transfer.damaged", "byte {position}"),
                }
                assert_eq!(
                    read_chunk::<String>(&mut &sent[..position]).await.unwrap_err().code(),
                    "link.broken"
                );
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn bandwidth_limit_sets_the_duration() {
        let meter = TransferMeter::new(Some(10_000), false);
        let started = Instant::now();
        for _ in 0..5 {
            write_chunk(&mut Vec::new(), &(), vec![vec![1; 20_000].into()], Some(&meter)).await.unwrap();
        }
        assert_eq!(started.elapsed().as_secs(), 10);
    }
}
