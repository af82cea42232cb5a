//! Frames: what one process sends another at a time.
//!
//! ```text
//! │ length of the head │ length of the rest │ head: MessagePack │ rest: bytes as they are │
//!   4 bytes              4 bytes                                   large values are not copied
//! ```

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kailash_core::{Error, ErrorKind, Result};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::flow::packed;

/// The longest head, in bytes.
const MAX_HEAD: u32 = 16 << 20;

/// The most bytes behind a head.
pub(super) const MAX_REST: u32 = 80 << 20;

/// Bytes up to this length are sent together with what is before them.
const SMALL: usize = 16 << 10;

/// Enough for a frame with one small item, so that its buffers need not grow.
pub(super) const INITIAL_CAPACITY: usize = 512;

/// Sends a frame.
///
/// # Errors
/// Kind `Unavailable`, code `link.broken`; kind `Limit`, code `link.frame`, for one that is too long.
pub(in crate::flow) async fn write<T: Serialize>(
    wire: &mut (impl AsyncWrite + Unpin),
    head: &T,
    rest: &[Bytes],
) -> Result<()> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    bytes.extend_from_slice(&[0; 8]);
    packed::put(&mut bytes, head)?;
    let lengths = [bytes.len() - 8, rest.iter().map(Bytes::len).sum()];
    for (at, (length, most)) in lengths.into_iter().zip([MAX_HEAD, MAX_REST]).enumerate() {
        let length = u32::try_from(length).ok().filter(|length| *length <= most).ok_or_else(too_long)?;
        bytes[4 * at..][..4].copy_from_slice(&length.to_le_bytes());
    }
    for part in rest {
        if bytes.len() + part.len() <= SMALL {
            bytes.extend_from_slice(part);
            continue;
        }
        // Together, so that the other end wakes once.
        wire.write_all_buf(&mut Buf::chain(&*bytes, &**part)).await.map_err(broken)?;
        bytes.clear();
    }
    wire.write_all(&bytes).await.map_err(broken)?;
    wire.flush().await.map_err(broken)
}

/// Reads a frame.
///
/// # Errors
/// As [`write`]; kind `Internal` for a head that is none.
pub(in crate::flow) async fn read<T: DeserializeOwned>(
    wire: &mut (impl AsyncRead + Unpin),
) -> Result<(T, Bytes)> {
    let mut lengths = [0; 8];
    wire.read_exact(&mut lengths).await.map_err(broken)?;
    let [head, rest] = [0, 4].map(|at| (&lengths[at..]).get_u32_le());
    if head > MAX_HEAD || rest > MAX_REST {
        return Err(too_long());
    }
    let mut bytes = take(wire, (head + rest) as usize).await?;
    let decoded = packed::reader(&bytes[..head as usize])()?;
    bytes.advance(head as usize);
    Ok((decoded, bytes))
}

async fn take(wire: &mut (impl AsyncRead + Unpin), length: usize) -> Result<Bytes> {
    // Room is made for what came, not for what was announced.
    let mut bytes = BytesMut::with_capacity(length.min(4 << 20));
    while bytes.len() < length {
        let left = length - bytes.len();
        bytes.reserve(left.min(4 << 20));
        let mut room = (&mut bytes).limit(left);
        if wire.read_buf(&mut room).await.map_err(broken)? == 0 {
            return Err(broken(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    Ok(bytes.freeze())
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn broken(error: io::Error) -> Error {
    Error::new(ErrorKind::Unavailable, "link.broken", format!("the connection to another process: {error}"))
}

fn too_long() -> Error {
    Error::new(ErrorKind::Limit, "link.frame", "a frame between processes is too long")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_frame_arrives_as_it_was_and_what_is_cut_or_too_long_is_refused() {
        let rest = [Bytes::from_static(b"ab"), Bytes::from(vec![7; 100_000]), Bytes::from_static(b"c")];
        let mut sent = Vec::new();
        write(&mut sent, &"head", &rest).await.unwrap();
        let (head, bytes): (String, Bytes) = read(&mut &*sent).await.unwrap();
        assert_eq!((head.as_str(), bytes), ("head", Bytes::from(rest.concat())));
        for length in [0, 7, 12, sent.len() - 1] {
            let cut = read::<String>(&mut &sent[..length]).await.unwrap_err();
            assert_eq!(cut.code(), "link.broken");
        }
        sent[3] = 0xff;
        assert_eq!(read::<String>(&mut &*sent).await.unwrap_err().code(), "link.frame");
        let large = [Bytes::from(vec![0; 81 << 20])];
        assert_eq!(write(&mut Vec::new(), &"", &large).await.unwrap_err().code(), "link.frame");
    }
}
