//! The decisions of a round: what to ask a peer for, what to send it, and what to accept.
//!
//! A cursor into the peer's changes makes a round resumable, and a version vector leaves out what came by another way.
//! The vector advances only with the last batch of a round: until then, a change that was skipped because its cell had
//! changed again may still be missing.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use indexmap::IndexSet;
use kailash_core::{Error, Result, Text, exec::Timestamp};

use crate::{
    Batch, Cursor, Dot, Pull, Record, Replica, SessionId, VersionVector,
    codec::damaged,
    garbage::CopyPart,
    lineage::Writer,
    message::{self, BatchHeader, FIRST_BATCH_BYTES, MAX_BATCH_BYTES},
    record::{Arrival, Origin, RecordHeader},
    replica::unix_millis,
    slots::Slot,
};

/// How many earlier sessions a pull names for each line, in case the peer does not know the latest ones yet.
const NAMED_ANCESTORS: usize = 3;

/// The most cells that one batch passes over, which bounds how long a reply holds up writes.
const MAX_SCANNED_CELLS: usize = 200_000;

/// A page of the keys that have changed, for a reader that follows a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangedKeys {
    /// The keys, including deleted ones. A key comes again if it changes again.
    pub keys: Vec<Text>,
    /// The position after them.
    pub cursor: Cursor,
    /// Whether the given cursor was not from this replica's history, or is older than a forgotten deletion. The keys
    /// then start over, and the reader must forget what it had.
    pub has_restarted: bool,
    /// Whether no change follows.
    pub is_last: bool,
}

impl Replica {
    /// Lets replicas that were opened from the same records continue each other's rounds. `state` must name exactly
    /// those records, also after a restore, so call it again whenever more are stored.
    #[doc(hidden)]
    pub fn share_rounds(&mut self, state: u64) {
        self.requester = SessionId(state);
        // A copy must outlast the writes during it. With the same floor, the same entries are absent.
        self.copy_id = self.floor.checksum();
    }

    /// Returns the request for the next changes of `peer`.
    #[must_use]
    pub fn pull(&self, peer: &str) -> Pull {
        let line = |tip: &Dot| self.lineage.line(*tip).take(1 + NAMED_ANCESTORS);
        Pull {
            session: self.requester,
            merge: self.settings.merge,
            cursor: self.cursor(peer),
            merged: VersionVector(self.merged.0.iter().flat_map(line).collect()),
            max_bytes: FIRST_BATCH_BYTES,
            floor: Some(self.floor.checksum()),
        }
    }

    /// Returns the encoded [`Batch`] that answers `pull`.
    ///
    /// # Errors
    /// Kind `Conflict`, code `sync.merge`, if the peer has another merge type. Code `format.newer` if its release does
    /// not collect garbage, and this replica has done so.
    pub fn reply(&self, pull: &Pull, now: Timestamp) -> Result<Bytes> {
        self.check_merge(pull.merge, "the peer's replica")?;
        let collected = self.has_collected();
        if collected && pull.floor.is_none() {
            let message =
                "the replica has collected deleted entries, and an earlier release cannot follow it";
            return Err(Error::invalid("format.newer", message).with_hint("use a newer Kailash"));
        }
        let copy = self.needs_copy(pull).then_some(self.copy_id);
        let from = self
            .validated(pull.cursor)
            .filter(|from| copy.is_none() || from.copy == copy)
            .unwrap_or_default();
        let max_bytes = pull.max_bytes.clamp(1, MAX_BATCH_BYTES) as usize;
        let mut is_lacking = self.lacking(&pull.merged);
        let mut body = Vec::new();
        let mut to = Cursor { copy, ..self.head() };
        let mut passed = from.sequence;
        let mut merged = Some(self.merged.clone());
        for (scanned, slot) in self.table.changed_after(from.sequence).enumerate() {
            if body.len() >= max_bytes || scanned == MAX_SCANNED_CELLS {
                to.sequence = passed;
                merged = None;
                break;
            }
            if copy.is_some() || is_lacking(slot) {
                slot.cell.put_delta(&mut body, &slot.key);
            }
            passed = slot.sequence;
        }
        let writers = self.lineage.writers(from.writers as usize).cloned().collect();
        let mut keyed = self.keyed.clone();
        keyed.0.retain(|write| !self.is_acknowledged(write.dot, pull));
        let sent_millis = unix_millis(now);
        let sends_floor =
            merged.is_some() && !self.floor.is_empty() && pull.floor != Some(self.floor.checksum());
        let header = BatchHeader {
            requester: pull.session,
            from: pull.cursor,
            to,
            writers,
            keyed,
            merged,
            sent_millis,
            collects: true,
            collected,
            floor: sends_floor.then(|| self.floor.clone()),
        };
        message::encode(&header, &body, collected)
    }

    /// Checks a batch of `peer`, and returns its record. Returns `None` if it answers a pull from before the last start,
    /// because this replica may since have been restored from a backup.
    ///
    /// # Errors
    /// Code `sync.damaged` if it contradicts itself; kind `Limit`, code `sync.full`; kind `Unavailable`, code
    /// `sync.reply`, if it ends a copy out of order. The next round then continues that copy.
    pub fn admit(&self, peer: &str, batch: Batch, now: Timestamp) -> Result<Option<Record>> {
        let Batch { header, mut deltas, body } = batch;
        let BatchHeader { requester, from, to, mut writers, mut keyed, merged, floor, .. } = header;
        if requester != self.requester {
            return Ok(None);
        }
        if !deltas.is_empty() {
            self.check_memory(0, 2)?;
        }
        writers.retain(|writer| !self.lineage.contains(writer.session));
        keyed.0.retain(|write| self.keyed.is_news(write));
        let mut is_known = self.known_sessions(&writers)?;
        let horizon = self.settings.horizon(unix_millis(now));
        let mut clock = self.clock;
        for delta in &deltas {
            let is_sound = delta.field.belongs_to(self.settings.merge)
                // The write that superseded all others may be forgotten.
&& (header.collected || delta.cell.current().next().is_some())
                && delta.cell.dots().all(&mut is_known);
            if !is_sound {
                return Err(damaged(format!("a delta from `{peer}` does not fit this collection")));
            }
            let stamps = delta.cell.0.iter().map(|version| version.stamp);
            clock = stamps.filter(|stamp| stamp.millis <= horizon).fold(clock, Ord::max);
        }
        if !merged.iter().flat_map(|merged| &merged.0).copied().all(is_known) {
            return Err(damaged(format!("`{peer}` claims writes of an unknown session")));
        }
        let copy = CopyPart::of(from, to, &deltas);
        let floor = match floor {
            Some(floor) => self.admit_floor(floor, &writers, merged.as_ref())?,
            None => None,
        };
        let mut body = Some(body);
        if let Some(floor) = floor.as_ref().filter(|floor| !self.has(&floor.writes)) {
            deltas.extend(self.missed_deletions(peer, floor, copy.as_ref())?);
            body = None;
        }
        let copy = copy.filter(|_| merged.is_none());
        let arrival = Some(Arrival { millis: unix_millis(now), merged: merged.clone(), copy });
        // A delayed batch is still true, but must not move the cursor back.
        let current = self.cursor(peer);
        let is_further = from == current || to.session == current.session && to.sequence > current.sequence;
        let collected = self.is_collected || header.collected || !self.floor.is_empty();
        let is_news = collected != self.is_collected || self.support.get(peer) != Some(&header.collects);
        let origin = Origin::Peer {
            peer: peer.into(),
            cursor: is_further.then_some(Cursor { copy: None, ..to }),
            merged: merged.filter(|merged| floor.is_some() || !self.has(merged)),
            collects: is_news.then_some(header.collects),
        };
        let header = RecordHeader { collected, floor, ..self.header(origin, writers, keyed, clock) };
        Ok(Some(Record { header, deltas, body, arrival }))
    }

    /// Returns whether the sender of `pull` may lack deletions that this replica has forgotten. They are not
    /// [pending](Replica::pending): the replies copy all entries instead.
    #[must_use]
    pub fn needs_copy(&self, pull: &Pull) -> bool {
        !self.floor.writes.0.iter().all(|dot| self.is_acknowledged(*dot, pull))
            && pull.floor != Some(self.floor.checksum())
    }

    /// Returns whether this replica has changed since the cursor of `pull`.
    #[must_use]
    pub fn has_news_for(&self, pull: &Pull) -> bool {
        pull.cursor != self.head() || pull.merge != self.settings.merge
    }

    /// Returns whether the sender of `pull` had stored the write `dot`.
    #[must_use]
    pub fn is_acknowledged(&self, dot: Dot, pull: &Pull) -> bool {
        self.lineage.includes(&pull.merged, dot)
    }

    /// Returns the key of each cell that the sender of `pull` lacked or that has changed since, oldest change first.
    /// However often a cell changed, it is pending once.
    pub fn pending<'a>(&'a self, pull: &'a Pull) -> impl Iterator<Item = &'a Text> {
        let from = self.validated(pull.cursor).unwrap_or_default();
        let mut is_lacking = self.lacking(&pull.merged);
        self.table.changed_after(from.sequence).filter(move |slot| is_lacking(slot)).map(|slot| &slot.key)
    }

    /// Returns up to `limit` keys that changed after `cursor`, for an index or a copy in another database.
    #[must_use]
    pub fn changed_keys(&self, cursor: Cursor, limit: usize) -> ChangedKeys {
        let from = self.validated(cursor).filter(|cursor| !self.table.horizon.has_passed(*cursor));
        let mut keys = IndexSet::new();
        let mut to = self.head();
        let mut passed = from.unwrap_or_default().sequence;
        for (sequence, key) in self.table.keys_changed_after(passed) {
            if keys.len() >= limit && !keys.contains(key) {
                to.sequence = passed;
                break;
            }
            keys.insert(key.clone());
            passed = sequence;
        }
        let is_last = to == self.head();
        ChangedKeys { keys: keys.into_iter().collect(), cursor: to, has_restarted: from.is_none(), is_last }
    }

    /// Returns the position after the last change.
    #[must_use]
    pub fn head(&self) -> Cursor {
        let session = self.sessions.last().map(|(session, _)| *session).unwrap_or_default();
        Cursor {
            session,
            head: self.sequence,
            sequence: self.sequence,
            writers: self.lineage.len() as u64,
            copy: None,
        }
    }

    /// Returns how far the changes of `peer` were fetched.
    fn cursor(&self, peer: &str) -> Cursor {
        self.copies
            .get(peer)
            .map(|copy| copy.to)
            .or_else(|| self.cursors.get(peer).copied())
            .unwrap_or_default()
    }

    /// Returns `cursor` if this replica's history includes the state in which it was made.
    fn validated(&self, cursor: Cursor) -> Option<Cursor> {
        if cursor == Cursor::default() {
            return Some(cursor);
        }
        let position = self.sessions.iter().rposition(|(session, _)| *session == cursor.session)?;
        let end = self.sessions.get(position + 1).map_or(self.sequence, |(_, start)| *start);
        (cursor.head <= end).then_some(cursor)
    }

    /// Returns a test for whether a replica that has `merged` lacks something in a cell.
    fn lacking<'a>(&'a self, merged: &'a VersionVector) -> impl FnMut(&Slot) -> bool + 'a {
        let mut counts = HashMap::new();
        let mut recent = None;
        move |slot| {
            slot.cell.outline().1.dots().any(|Dot { session, counter }| {
                // Neighbours in the queue usually come from one session.
                let count = match recent {
                    Some((recent, count)) if recent == session => count,
                    _ => *counts.entry(session).or_insert_with(|| self.lineage.count_in(merged, session)),
                };
                recent = Some((session, count));
                counter > count
            })
        }
    }

    /// Checks that each of the `new` writers follows its parent, and returns a test for whether a dot has a writer.
    fn known_sessions<'a>(&'a self, new: &[Writer]) -> Result<impl FnMut(Dot) -> bool + use<'a>> {
        let mut added = HashSet::<SessionId>::new();
        for writer in new {
            let has_parent =
                |parent: Dot| self.lineage.contains(parent.session) || added.contains(&parent.session);
            if writer.session == self.session || !writer.parent.is_none_or(has_parent) {
                return Err(damaged(format!("a session of `{}` has no place in its history", writer.host)));
            }
            added.insert(writer.session);
        }
        let mut recent = None;
        Ok(move |Dot { session, .. }| {
            recent.replace(session) == Some(session)
                || self.lineage.contains(session)
                || added.contains(&session)
        })
    }
}
