//! The file operations of a sender. All of them block.

use std::{os::unix::fs::FileExt, path::Path, sync::Arc};

use bytes::Bytes;
use kailash_core::{Error, Result};
use kailash_edge::orchestration::Workload;

use super::{
    folder::{IncomingReceipt, MoveFolder, SendProgress, inode_of, remove},
    manifest::{Manifest, ManifestDigest, changed, read_error},
    wire::FilePiece,
};

/// The maximum number of files in one chunk.
const MAX_PIECES: usize = 256;

/// Returns the size of a workload, unless it is missing or a receipt says that it must not be sent.
pub(super) fn size(data: &Path, workload: &Workload) -> Result<Option<u64>> {
    let (original, folders) = MoveFolder::all(data, workload)?;
    if inode_of(&original)?.is_none() {
        return Ok(None);
    }
    for folder in folders {
        let has_left = folder.outgoing()?.is_some_and(|receipt| receipt.progress == SendProgress::CutOver);
        if has_left || folder.incoming()? == Some(IncomingReceipt::Refused) {
            return Ok(None);
        }
    }
    Ok(Some(Manifest::scan(&original)?.bytes))
}

pub(super) fn scan(folder: &MoveFolder) -> Result<Manifest> {
    if inode_of(&folder.original)?.is_none() {
        return Err(Error::missing(
            "migration.source",
            format!("the source no longer has `{}`", folder.workload),
        ));
    }
    Manifest::scan(&folder.original)
}

pub(super) fn check_unchanged(folder: &MoveFolder, sent: &ManifestDigest) -> Result<()> {
    if scan(folder)?.digest == *sent { Ok(()) } else { Err(changed(&folder.original)) }
}

/// Deletes the original if it is what was sent, and then the folder of the move.
pub(super) fn delete(folder: &MoveFolder, sent: &ManifestDigest) -> Result<()> {
    if inode_of(&folder.original)?.is_some() {
        let hint = "both hosts have kept their files; compare them, and delete one copy";
        check_unchanged(folder, sent).map_err(|error| error.with_hint(hint))?;
        folder.discard_original()?;
    }
    remove(&folder.path)
}

/// Reads the bytes that a receiver lacks, chunk by chunk.
pub(super) struct ChunkReader {
    manifest: Arc<Manifest>,
    /// The bytes of each entry that the receiver has, or that were read.
    offsets: Vec<u64>,
    /// The first entry that may be incomplete.
    next: usize,
}

impl ChunkReader {
    pub(super) fn new(manifest: Arc<Manifest>, offsets: Vec<u64>) -> Self {
        Self { manifest, offsets, next: 0 }
    }

    /// Returns up to `limit` bytes with their pieces. There are none at the end.
    pub(super) fn read(&mut self, root: &Path, limit: usize) -> Result<(Vec<FilePiece>, Bytes)> {
        let mut pieces = Vec::new();
        let mut body = Vec::new();
        while let (Some(entry), Some(offset)) =
            (self.manifest.entries.get(self.next), self.offsets.get_mut(self.next))
            && body.len() < limit
            && pieces.len() < MAX_PIECES
        {
            let start = body.len();
            let bytes = entry.bytes.saturating_sub(*offset).min((limit - start) as u64) as usize;
            if bytes == 0 {
                self.next += 1;
                continue;
            }
            body.resize(start + bytes, 0);
            let read = entry.open(root)?.read_exact_at(&mut body[start..], *offset);
            read.map_err(|error| read_error(&entry.path_in(root), &error))?;
            pieces.push(FilePiece { entry: self.next, offset: *offset, bytes });
            *offset += bytes as u64;
        }
        Ok((pieces, body.into()))
    }
}
