//! Length-prefixed frames: the unit of transfer between two processes.
//!
//! ```text
//! │ header length │ body length │ header: MessagePack │ body: raw bytes │
//!   4 bytes         4 bytes                             large values are not copied
//! ```

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kailash_core::{Error, ErrorKind, Result};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::flow::storage::codec;

/// The maximum size of a header.
const MAX_HEADER_BYTES: u32 = 16 << 20;

/// The maximum size of a body.
pub(super) const MAX_BODY_BYTES: u32 = 80 << 20;

/// Body parts are copied into the write buffer as long as it stays within this size.
const COALESCE_BYTES: usize = 16 << 10;

/// Enough for a frame with one small item, so that its buffers need not grow.
pub(super) const INITIAL_CAPACITY: usize = 512;

/// Writes a frame.
///
/// # Errors
/// Kind `Unavailable`, code `link.broken`; kind `Limit`, code `link.frame`, for a frame that is too large.
pub(in crate::flow) async fn write<T: Serialize>(
    transport: &mut (impl AsyncWrite + Unpin),
    header: &T,
    body: &[Bytes],
) -> Result<()> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    bytes.extend_from_slice(&[0; 8]);
    codec::encode(&mut bytes, header)?;
    let lengths = [bytes.len() - 8, body.iter().map(Bytes::len).sum()];
    for (index, (length, max)) in lengths.into_iter().zip([MAX_HEADER_BYTES, MAX_BODY_BYTES]).enumerate() {
        let length = u32::try_from(length).ok().filter(|length| *length <= max).ok_or_else(too_long)?;
        bytes[4 * index..][..4].copy_from_slice(&length.to_le_bytes());
    }
    for part in body {
        if bytes.len() + part.len() <= COALESCE_BYTES {
            bytes.extend_from_slice(part);
            continue;
        }
        // One vectored write, so that the peer wakes only once.
        transport.write_all_buf(&mut Buf::chain(&*bytes, &**part)).await.map_err(broken)?;
        bytes.clear();
    }
    transport.write_all(&bytes).await.map_err(broken)?;
    transport.flush().await.map_err(broken)
}

/// Reads a frame.
///
/// # Errors
/// As [`write`]; kind `Internal` for an invalid header.
pub(in crate::flow) async fn read<T: DeserializeOwned>(
    transport: &mut (impl AsyncRead + Unpin),
) -> Result<(T, Bytes)> {
    let mut lengths = [0; 8];
    transport.read_exact(&mut lengths).await.map_err(broken)?;
    let [header, body] = [0, 4].map(|index| (&lengths[index..]).get_u32_le());
    if header > MAX_HEADER_BYTES || body > MAX_BODY_BYTES {
        return Err(too_long());
    }
    let mut bytes = read_bytes(transport, (header + body) as usize).await?;
    let decoded = codec::decoder(&bytes[..header as usize])()?;
    bytes.advance(header as usize);
    Ok((decoded, bytes))
}

async fn read_bytes(transport: &mut (impl AsyncRead + Unpin), length: usize) -> Result<Bytes> {
    // Allocate as data arrives, not for the announced length.
    let mut bytes = BytesMut::with_capacity(length.min(4 << 20));
    while bytes.len() < length {
        let remaining = length - bytes.len();
        bytes.reserve(remaining.min(4 << 20));
        let mut spare = (&mut bytes).limit(remaining);
        if transport.read_buf(&mut spare).await.map_err(broken)? == 0 {
            return Err(broken(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    Ok(bytes.freeze())
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn broken(error: io::Error) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "link.broken",
        format!("the connection to another process failed: {error}"),
    )
}

fn too_long() -> Error {
    Error::new(ErrorKind::Limit, "link.frame", "a frame between processes exceeds the size limit")
        .with_fixed_limit("send smaller items")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frame_round_trips_and_truncated_or_oversized_frames_are_rejected() {
        let body = [Bytes::from_static(b"ab"), Bytes::from(vec![7; 100_000]), Bytes::from_static(b"c")];
        let mut sent = Vec::new();
        write(&mut sent, &"head", &body).await.unwrap();
        let (header, bytes): (String, Bytes) = read(&mut &*sent).await.unwrap();
        assert_eq!((header.as_str(), bytes), ("head", Bytes::from(body.concat())));
        for length in [0, 7, 12, sent.len() - 1] {
            let error = read::<String>(&mut &sent[..length]).await.unwrap_err();
            assert_eq!(error.code(), "link.broken");
        }
        sent[3] = 0xff;
        assert_eq!(read::<String>(&mut &*sent).await.unwrap_err().code(), "link.frame");
        let large = [Bytes::from(vec![0; 81 << 20])];
        assert_eq!(write(&mut Vec::new(), &"", &large).await.unwrap_err().code(), "link.frame");
    }
}
