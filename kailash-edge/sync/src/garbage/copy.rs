//! A copy: a round with all cells of a peer, whose absences tell what was deleted below its floor.
//!
//! The cells are merged as in any round, so reads and writes continue. The receiver notes in memory which versions came.
//! A copy starts over if either side restarts, or the sender forgets more.

use std::collections::HashSet;

use kailash_core::{Error, ErrorKind, Result, Text};

use super::Floor;
use crate::{
    Cursor, Dot, Replica,
    cell::{Delta, Field},
    codec::{put_dot, put_place},
};

/// Identifies a version in a cell.
type Fingerprint = [u8; 16];

fn fingerprint(key: &str, field: &Field, dot: Dot) -> Fingerprint {
    let mut bytes = Vec::with_capacity(key.len() + field.bytes() + 32);
    put_place(&mut bytes, key, field);
    put_dot(&mut bytes, dot);
    let hash = blake3::hash(&bytes);
    std::array::from_fn(|index| hash.as_bytes()[index])
}

/// The versions that a peer has sent, up to a position in its changes.
#[derive(Debug)]
pub(crate) struct CopyProgress {
    pub(crate) to: Cursor,
    versions: HashSet<Fingerprint>,
}

impl CopyProgress {
    pub(crate) fn bytes(&self) -> usize {
        self.versions.len() * size_of::<Fingerprint>()
    }
}

/// One batch of a copy.
#[derive(Debug)]
pub(crate) struct CopyPart {
    /// The sequence number after which it starts.
    after: u64,
    content: CopyProgress,
}

impl CopyPart {
    /// Returns `None` if the batch between the two cursors belongs to an ordinary round.
    pub(crate) fn of(from: Cursor, to: Cursor, deltas: &[Delta]) -> Option<Self> {
        let after = if from.copy == Some(to.copy?) { from.sequence } else { 0 };
        let versions = deltas.iter().flat_map(|Delta { key, field, cell }| {
            cell.retained().map(|version| fingerprint(key, field, version.dot))
        });
        Some(Self { after, content: CopyProgress { to, versions: versions.collect() } })
    }

    fn continues(&self, earlier: &CopyProgress) -> bool {
        self.content.to.copy == earlier.to.copy && self.after <= earlier.to.sequence
    }

    /// A delayed batch cannot complete later ones: a cell that changed between them may be in neither.
    fn completes(&self, earlier: &CopyProgress) -> bool {
        self.continues(earlier) && self.content.to.head >= earlier.to.head
    }
}

impl Replica {
    /// Notes a batch of `peer`. Without a `part`, its copy has ended.
    pub(crate) fn note_copy(&mut self, peer: &Text, part: Option<CopyPart>) {
        let Some(part) = part else { return drop(self.copies.remove(peer)) };
        match self.copies.get_mut(peer) {
            Some(copy) if part.continues(copy) => {
                let latest = std::cmp::max_by_key(copy.to, part.content.to, |to| to.head);
                copy.to = Cursor { sequence: copy.to.sequence.max(part.content.to.sequence), ..latest };
                copy.versions.extend(part.content.versions);
            }
            _ if part.after == 0 => drop(self.copies.insert(peer.clone(), part.content)),
            _ => {}
        }
    }

    /// Returns the deltas that delete what `peer` has deleted below `floor`, given the `last` part of its copy.
    pub(crate) fn missed_deletions(
        &self,
        peer: &str,
        floor: &Floor,
        last: Option<&CopyPart>,
    ) -> Result<Vec<Delta>> {
        let earlier = self.copies.get(peer).filter(|copy| last.is_some_and(|last| last.completes(copy)));
        let Some(last) = last.filter(|last| last.after == 0 || earlier.is_some()) else {
            let message = format!("the batch does not continue the copy from `{peer}`");
            return Err(Error::new(ErrorKind::Unavailable, "sync.reply", message));
        };
        let was_sent =
            |version| earlier.into_iter().chain([&last.content]).any(|part| part.versions.contains(&version));
        Ok(self.table.supersede(|key, field, version| {
            floor.index.contains(version.dot) && !was_sent(fingerprint(key, field, version.dot))
        }))
    }
}
