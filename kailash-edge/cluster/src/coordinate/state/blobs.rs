//! The large values of runs: each content once, in pieces, for as long as somebody holds it.

use bytes::Bytes;
use kailash_core::{Result, Text};
use serde::{Deserialize, Serialize};

use super::{
    Answer, Answered, Fence, Keys, Refusal, Space,
    journals::{check_room, pack, unpack, weigh},
    machine::Turn,
};

/// A large value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// Its length in bytes.
    pub len: u64,
    /// How many bytes are here already.
    pub here: u64,
    /// In how many pieces.
    pub pieces: u64,
    /// How many hold it.
    pub holders: u64,
}

/// What somebody holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The lease of the driver that put the first of it here.
    pub driver: Fence,
    /// The hashes of the contents.
    pub hashes: Vec<Text>,
}

impl Blob {
    /// The value whose content has this hash.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub fn find(keys: &impl Keys, hash: &str) -> Result<Option<Self>> {
        keys.get(&Space::Blob.key(hash))?.map(|bytes| unpack(&bytes)).transpose()
    }

    /// Whether nothing of its content is missing.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.here == self.len
    }
}

impl Holder {
    /// What the holder called so holds.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub fn find(keys: &impl Keys, holder: &str) -> Result<Option<Self>> {
        keys.get(&Space::Holder.key(holder))?.map(|bytes| Self::decode(&bytes)).transpose()
    }

    /// What was kept.
    ///
    /// # Errors
    /// Kind `Internal` for bytes that are none.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        unpack(bytes)
    }
}

/// The key of a piece.
#[must_use]
pub fn piece_key(hash: &str, piece: u64) -> Bytes {
    Space::Piece.key_of(&[hash.as_bytes(), &piece.to_be_bytes()])
}

pub(super) fn hold<K: Keys>(
    turn: &mut Turn<'_, K>,
    holder: &Text,
    hash: &Text,
    len: u64,
    most: u64,
    driver: Fence,
) -> Result<Answered> {
    let mut held = Holder::find(turn.keys, holder)?.unwrap_or(Holder { driver, hashes: Vec::new() });
    let known = Blob::find(turn.keys, hash)?;
    if known.is_none() {
        if let Err(full) = check_room(turn.keys, len, most, true)? {
            return Ok(Err(full));
        }
        weigh(turn, len, 0)?;
    }
    let mut blob = known.unwrap_or(Blob { len, here: 0, pieces: 0, holders: 0 });
    if !held.hashes.contains(hash) {
        held.hashes.push(hash.clone());
        blob.holders += 1;
        turn.keys.put(Space::Holder.key(holder), pack(&held)?);
        turn.keys.put(Space::Blob.key(hash), pack(&blob)?);
    }
    Ok(Ok(Answer::Pieces { pieces: blob.pieces, whole: blob.is_whole() }))
}

pub(super) fn fill<K: Keys>(
    turn: &mut Turn<'_, K>,
    hash: &Text,
    piece: u64,
    bytes: Bytes,
) -> Result<Answered> {
    let Some(mut blob) = Blob::find(turn.keys, hash)? else {
        return Ok(Err(Refusal::conflict("blob.released", "nobody holds this value any more")));
    };
    // Somebody else may put the same content here at the same time.
    if piece == blob.pieces && blob.here + bytes.len() as u64 <= blob.len {
        blob.here += bytes.len() as u64;
        blob.pieces += 1;
        turn.keys.put(piece_key(hash, piece), bytes);
        turn.keys.put(Space::Blob.key(hash), pack(&blob)?);
    }
    Ok(Ok(Answer::Pieces { pieces: blob.pieces, whole: blob.is_whole() }))
}

/// Lets go of all that `holder` holds. Returns whether that was anything.
pub(super) fn release<K: Keys>(turn: &mut Turn<'_, K>, holder: &str) -> Result<bool> {
    let Some(held) = Holder::find(turn.keys, holder)? else { return Ok(false) };
    for hash in held.hashes {
        let Some(mut blob) = Blob::find(turn.keys, &hash)? else { continue };
        blob.holders -= 1;
        if blob.holders > 0 {
            turn.keys.put(Space::Blob.key(&hash), pack(&blob)?);
            continue;
        }
        for piece in 0..blob.pieces {
            turn.keys.delete(piece_key(&hash, piece));
        }
        turn.keys.delete(Space::Blob.key(&hash));
        weigh(turn, 0, blob.len)?;
    }
    turn.keys.delete(Space::Holder.key(holder));
    Ok(true)
}
