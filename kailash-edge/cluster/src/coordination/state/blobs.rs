//! Blobs: the large values of runs, deduplicated by hash, stored in pieces and reference-counted.

use bytes::Bytes;
use kailash_core::{Result, Text};
use serde::{Deserialize, Serialize};

use super::{
    CommandResponse, CommandResult, Fence, Keys, Refusal, Space,
    journals::{adjust_total_bytes, check_capacity, decode_record, encode_record},
    machine::ApplyContext,
};

/// The metadata of a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The total length, in bytes.
    pub len: u64,
    /// The number of bytes stored so far.
    pub here: u64,
    /// The number of pieces stored so far.
    pub pieces: u64,
    /// The number of holders that reference the blob.
    pub holders: u64,
}

/// The blobs that one holder references.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The lease of the driver that stored the holder's first blob.
    pub driver: Fence,
    /// The hashes of the blobs.
    pub hashes: Vec<Text>,
}

impl Blob {
    /// Looks up the blob with this hash.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn find(keys: &impl Keys, hash: &str) -> Result<Option<Self>> {
        keys.get(&Space::Blob.key(hash))?.map(|bytes| decode_record(&bytes)).transpose()
    }

    /// Returns whether all pieces are stored.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.here == self.len
    }
}

impl Holder {
    /// Looks up the holder with this name.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn find(keys: &impl Keys, holder: &str) -> Result<Option<Self>> {
        keys.get(&Space::Holder.key(holder))?.map(|bytes| Self::decode(&bytes)).transpose()
    }

    /// Decodes a stored holder.
    ///
    /// # Errors
    /// Kind `Internal` if the bytes are invalid.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        decode_record(bytes)
    }
}

/// Returns the key of one piece of a blob.
#[must_use]
pub fn piece_key(hash: &str, piece: u64) -> Bytes {
    Space::Piece.key_of(&[hash.as_bytes(), &piece.to_be_bytes()])
}

pub(super) fn hold<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    holder: &Text,
    hash: &Text,
    len: u64,
    max_bytes: u64,
    driver: Fence,
) -> Result<CommandResult> {
    let mut held = Holder::find(cx.keys, holder)?.unwrap_or(Holder { driver, hashes: Vec::new() });
    let stored = Blob::find(cx.keys, hash)?;
    if stored.is_none() {
        if let Err(full) = check_capacity(cx.keys, len, max_bytes, true)? {
            return Ok(Err(full));
        }
        adjust_total_bytes(cx, len, 0)?;
    }
    let mut blob = stored.unwrap_or(Blob { len, here: 0, pieces: 0, holders: 0 });
    if !held.hashes.contains(hash) {
        held.hashes.push(hash.clone());
        blob.holders += 1;
        cx.keys.put(Space::Holder.key(holder), encode_record(&held)?);
        cx.keys.put(Space::Blob.key(hash), encode_record(&blob)?);
    }
    Ok(Ok(CommandResponse::Pieces { pieces: blob.pieces, whole: blob.is_whole() }))
}

pub(super) fn fill<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    hash: &Text,
    piece: u64,
    bytes: Bytes,
) -> Result<CommandResult> {
    let Some(mut blob) = Blob::find(cx.keys, hash)? else {
        return Ok(Err(Refusal::conflict("blob.released", "the blob has been released by all its holders")));
    };
    // Another client may be writing the same blob concurrently.
    if piece == blob.pieces && blob.here + bytes.len() as u64 <= blob.len {
        blob.here += bytes.len() as u64;
        blob.pieces += 1;
        cx.keys.put(piece_key(hash, piece), bytes);
        cx.keys.put(Space::Blob.key(hash), encode_record(&blob)?);
    }
    Ok(Ok(CommandResponse::Pieces { pieces: blob.pieces, whole: blob.is_whole() }))
}

/// Releases all blobs of `holder`. Returns whether it held any.
pub(super) fn release<K: Keys>(cx: &mut ApplyContext<'_, K>, holder: &str) -> Result<bool> {
    let Some(held) = Holder::find(cx.keys, holder)? else { return Ok(false) };
    for hash in held.hashes {
        let Some(mut blob) = Blob::find(cx.keys, &hash)? else { continue };
        blob.holders -= 1;
        if blob.holders > 0 {
            cx.keys.put(Space::Blob.key(&hash), encode_record(&blob)?);
            continue;
        }
        for piece in 0..blob.pieces {
            cx.keys.delete(piece_key(&hash, piece));
        }
        cx.keys.delete(Space::Blob.key(&hash));
        adjust_total_bytes(cx, 0, blob.len)?;
    }
    cx.keys.delete(Space::Holder.key(holder));
    Ok(true)
}
