//! [`Replica`]: the state of one copy of a collection, its reads, and the one function that changes it.

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Text,
    exec::{BlobRef, Timestamp},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Conflict, Cursor, Dot, Entry, Hlc, MergeType, Record, SessionId, Settings, VersionVector,
    cell::{Delta, Field, Status},
    codec::put_delta,
    counter::Counter,
    entry::{Cells, View, timestamp},
    garbage::{Contact, CopyProgress, Floor},
    idempotency::LastWrites,
    lineage::{Lineage, Writer},
    record::{Origin, RecordHeader},
    table::Table,
    value::references,
};

/// For how many sessions a cursor stays valid. With an older one, the changes are compared from the start.
const REMEMBERED_SESSIONS: usize = 64;

/// One copy of a collection. It does no I/O, and reads no clock.
pub struct Replica {
    pub(crate) settings: Settings,
    pub(crate) session: SessionId,
    pub(crate) table: Table,
    pub(crate) lineage: Lineage,
    pub(crate) clock: Hlc,
    /// The number of the last change. Each new writer, each changed cell and each advance of `merged` takes one.
    pub(crate) sequence: u64,
    /// The recent sessions that changed this replica, each with the sequence number before it.
    pub(crate) sessions: Vec<(SessionId, u64)>,
    pub(crate) last_write: Option<Dot>,
    /// The writes whose effect this replica has in full. An unfinished round brings cells of others too.
    pub(crate) merged: VersionVector,
    /// How far the changes of each peer were fetched.
    pub(crate) cursors: BTreeMap<Text, Cursor>,
    pub(crate) keyed: LastWrites,
    pub(crate) floor: Floor,
    /// Whether garbage was collected among peers, so that earlier releases must refuse this replica.
    pub(crate) is_collected: bool,
    /// Whether the release of each peer collects garbage.
    pub(crate) support: BTreeMap<Text, bool>,
    pub(crate) contacts: BTreeMap<Text, Contact>,
    /// The copies that this replica is fetching.
    pub(crate) copies: BTreeMap<Text, CopyProgress>,
    /// The id of the copies that it sends. It changes with the session and with the floor.
    pub(crate) copy_id: u64,
    /// What its pulls name as their sender: the session, unless [`Replica::share_rounds`] was called.
    pub(crate) requester: SessionId,
}

/// What a record changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// The number of cells that changed.
    pub changed: usize,
    /// The changed keys that now hold concurrent versions in conflict.
    pub conflicts: Vec<Text>,
}

/// The size of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ReplicaSize {
    /// The number of keys, including deleted ones that are not collected yet.
    pub keys: usize,
    /// The number of keys with a conflict.
    pub conflicts: usize,
    /// An estimate of its memory.
    pub bytes: u64,
}

impl Replica {
    /// Creates a replica from the records that were stored, in their order. `session` must be new and random.
    ///
    /// # Errors
    /// Code `sync.damaged` or `format.newer`; code `sync.merge` if they have another merge type than `settings`.
    pub fn open(
        settings: Settings,
        session: SessionId,
        records: impl IntoIterator<Item = Bytes>,
    ) -> Result<Self> {
        let mut replica = Self {
            table: Table::new(settings.merge),
            settings,
            session,
            lineage: Lineage::default(),
            clock: Hlc::default(),
            sequence: 0,
            sessions: Vec::new(),
            last_write: None,
            merged: VersionVector::default(),
            cursors: BTreeMap::new(),
            keyed: LastWrites::default(),
            floor: Floor::default(),
            is_collected: false,
            support: BTreeMap::new(),
            contacts: BTreeMap::new(),
            copies: BTreeMap::new(),
            copy_id: session.0,
            requester: session,
        };
        for bytes in records {
            let record = Record::decode(bytes)?;
            if let Some((_, merge)) = record.header.begins {
                replica.check_merge(merge, "the stored replica")?;
            }
            replica.check_snapshot(&record.header.origin)?;
            replica.apply(record);
        }
        Ok(replica)
    }

    /// Applies the record that this replica has made last.
    pub fn apply(&mut self, record: Record) -> Applied {
        let needs_storage = record.needs_storage();
        let Record { header, deltas, arrival, .. } = record;
        let RecordHeader { begins, writers, keyed, clock, origin, collected, floor } = header;
        if let Some((session, _)) = begins.filter(|_| needs_storage) {
            self.sessions.drain(..self.sessions.len().saturating_sub(REMEMBERED_SESSIONS));
            self.sessions.push((session, self.sequence));
        }
        self.clock = clock;
        self.is_collected |= collected;
        keyed.0.into_iter().for_each(|write| self.keyed.insert(write));
        for writer in writers {
            self.sequence += u64::from(self.lineage.add(writer));
        }
        match origin {
            Origin::Local { last } => {
                self.sequence += 1;
                self.last_write = Some(last);
                self.lineage.insert(&mut self.merged, last);
            }
            Origin::Peer { peer, cursor, merged, collects } => {
                if let Some(arrival) = arrival {
                    self.note_copy(&peer, arrival.copy);
                    let contact = self.contacts.entry(peer.clone()).or_default();
                    contact.heard_millis = arrival.millis;
                    if let Some(merged) = arrival.merged {
                        contact.merged = merged;
                    }
                }
                self.support.extend(collects.map(|collects| (peer.clone(), collects)));
                self.sequence += u64::from(merged.is_some());
                self.cursors.extend(cursor.map(|cursor| (peer, cursor)));
                for dot in merged.unwrap_or_default().0 {
                    self.lineage.insert(&mut self.merged, dot);
                }
            }
            Origin::Snapshot(head) => self.restore_head(*head),
            Origin::Cells { after, steps } => {
                self.restore_cells(after, &steps, deltas);
                return Applied::default();
            }
        }
        let mut applied = self.join(deltas);
        if let Some(floor) = floor {
            self.raise_floor(floor);
            applied.conflicts.retain(|key| self.table.cells(key).is_contested(self.settings.merge));
        }
        applied
    }

    pub(crate) fn join(&mut self, deltas: Vec<Delta>) -> Applied {
        let mut applied = Applied::default();
        for delta in deltas {
            let Some(delta) = self.without_forgotten(delta) else { continue };
            let is_member = matches!(delta.field, Field::Member(_));
            let Some(changed) = self.table.join(delta, self.sequence + 1, &self.lineage) else { continue };
            self.sequence += 1;
            applied.changed += 1;
            if changed.has_conflict {
                applied.conflicts.push(self.table.key_at(changed.position).clone());
            }
            if is_member && self.table.requeue_marker(changed.position, self.sequence + 1) {
                self.sequence += 1;
            }
        }
        applied.conflicts.dedup();
        applied
    }

    /// Returns the settings.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the entry `key`, unless it was deleted or never written.
    ///
    /// # Errors
    /// The error of the merge function; code `sync.overflow` or `sync.damaged`.
    pub fn get(&self, key: &str) -> Result<Option<Entry>> {
        let view = self.view();
        let version = self.table.number(key);
        let cells = self.table.cells(key);
        let cells = cells.borrowed();
        let (Some(value), Some(shown)) = (view.value(&cells)?, view.representative(&cells)) else {
            return Ok(None);
        };
        let has_conflict = cells.iter().any(|(_, cell)| cell.is_contested(self.settings.merge));
        let timestamp = timestamp(shown.stamp);
        let host = self.lineage.host(shown.dot);
        Ok(Some(Entry { key: key.into(), value, version, timestamp, host, has_conflict }))
    }

    /// Returns up to `limit` entries whose keys start with `prefix` and come after `after`, in order.
    ///
    /// # Errors
    /// As [`Replica::get`].
    pub fn list(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<Entry>> {
        self.entries(prefix, after, limit).into_iter().map(|(_, entry)| entry).collect()
    }

    /// Like [`Replica::list`], with a result for each key, so that an unreadable entry hides no other.
    #[must_use]
    pub fn entries(&self, prefix: &str, after: &str, limit: usize) -> Vec<(Text, Result<Entry>)> {
        self.table.with_sorted_keys(prefix, after, |keys| {
            keys.filter_map(|key| Some((key.clone(), self.get(key).transpose()?))).take(limit).collect()
        })
    }

    /// Returns the conflict of `key`, if it has one.
    ///
    /// # Errors
    /// Code `sync.damaged`.
    pub fn conflict(&self, key: &str) -> Result<Option<Conflict>> {
        self.view().conflict(&key.into(), &self.table.cells(key).borrowed())
    }

    /// Returns up to `limit` conflicts whose keys come after `after`, in order.
    ///
    /// # Errors
    /// Code `sync.damaged`.
    pub fn conflicts(&self, after: &str, limit: usize) -> Result<Vec<Conflict>> {
        self.conflicts_within("", after, limit)
    }

    /// Like [`Replica::conflicts`], for the keys that start with `prefix`.
    ///
    /// # Errors
    /// Code `sync.damaged`.
    pub fn conflicts_within(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<Conflict>> {
        self.conflict_entries(prefix, after, limit).into_iter().map(|(_, conflict)| conflict).collect()
    }

    /// Like [`Replica::conflicts_within`], with a result for each key, so that an unreadable entry hides no other.
    #[must_use]
    pub fn conflict_entries(&self, prefix: &str, after: &str, limit: usize) -> Vec<(Text, Result<Conflict>)> {
        let keys = self.table.contested_keys(after).skip_while(|key| key.as_str() < prefix);
        let keys = keys.take_while(|key| key.starts_with(prefix));
        keys.filter_map(|key| Some((key.clone(), self.conflict(key).transpose()?))).take(limit).collect()
    }

    /// Returns whether this replica has merged all `writes`, and with them all that their hosts had merged before.
    #[must_use]
    pub fn has(&self, writes: &VersionVector) -> bool {
        writes.0.iter().all(|dot| self.lineage.includes(&self.merged, *dot))
    }

    /// Returns all writes that this replica [has](Replica::has).
    #[must_use]
    pub fn merged(&self) -> &VersionVector {
        &self.merged
    }

    /// Adds the writes that make up the entry `key` to `token`. A read is causally consistent if the replica
    /// [has](Replica::has) the result; only an unfinished round makes it lack its own entries. If that round can never
    /// finish, because its sender has lost the writes, the entry must be replaced or deleted.
    pub fn add_causes(&self, key: &str, token: &mut VersionVector) {
        let cells = self.table.cells(key);
        let cells = cells.borrowed();
        let counter = Counter::of(&cells, &self.lineage);
        let live = cells.iter().filter(|(field, _)| match field {
            Field::Share(session) => counter.is_live(*session),
            _ => true,
        });
        let versions = live.flat_map(|(_, cell)| cell.retained());
        versions.for_each(|version| self.lineage.insert(token, version.dot));
        // What the entry lacks may be due to a forgotten deletion.
        self.floor.writes.0.iter().for_each(|dot| self.lineage.insert(token, *dot));
    }

    /// Returns the size. Its time grows with the number of conflicts.
    #[must_use]
    pub fn size(&self) -> ReplicaSize {
        let conflicts = self.table.contested_keys("").count();
        let notes = self.copies.values().map(CopyProgress::bytes).sum::<usize>()
            + self.floor.kept.len() * size_of::<Dot>();
        ReplicaSize {
            keys: self.table.key_count(),
            conflicts,
            bytes: self.table.memory_bytes() + notes as u64,
        }
    }

    /// Returns the artifacts that values [refer](crate::reference()) to, including those in conflicts.
    pub fn references(&self) -> impl Iterator<Item = BlobRef> {
        self.table.changed_after(0).flat_map(|slot| Vec::from_iter(references(&slot.cell.unpack().1)))
    }

    /// Returns a hash of all cells. Replicas have converged if theirs are equal. After a collection it leaves out
    /// garbage and version numbers, which depend on the order of events.
    #[must_use]
    pub fn digest(&self) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new();
        let mut bytes = Vec::new();
        self.table.with_sorted_keys("", "", |keys| {
            for key in keys {
                bytes.clear();
                let cells = self.table.cells(key);
                let cells = cells.borrowed();
                let garbage = if self.is_collected { self.garbage(&cells) } else { Cells::new() };
                for (field, cell) in &cells {
                    let mut cell = (*cell).clone();
                    if self.is_collected {
                        cell.0.retain(|version| version.status != Status::Superseded);
                        cell.0.iter_mut().for_each(|version| version.number = 0);
                    }
                    if garbage.binary_search_by_key(field, |(field, _)| field).is_err() {
                        put_delta(&mut bytes, key, field, &cell);
                    }
                }
                hasher.update(&bytes);
            }
        });
        hasher.finalize()
    }

    pub(crate) fn view(&self) -> View<'_> {
        View { settings: &self.settings, lineage: &self.lineage }
    }

    pub(crate) fn header(
        &self,
        origin: Origin,
        writers: Vec<Writer>,
        keyed: LastWrites,
        clock: Hlc,
    ) -> RecordHeader {
        let has_begun = self.sessions.last().is_some_and(|(session, _)| *session == self.session);
        RecordHeader {
            begins: (!has_begun).then_some((self.session, self.settings.merge)),
            writers,
            keyed,
            clock,
            origin,
            collected: self.is_collected,
            floor: None,
        }
    }

    pub(crate) fn check_merge(&self, merge: MergeType, subject: &str) -> Result<()> {
        if merge == self.settings.merge {
            return Ok(());
        }
        let message = format!(
            "{subject} has the merge type `{}`, not `{}`",
            merge.as_str(),
            self.settings.merge.as_str()
        );
        let error = Error::new(ErrorKind::Conflict, "sync.merge", message).with_retry(Retry::Never);
        Err(error.with_hint("a merge type cannot change: copy the entries to a new collection"))
    }

    /// Checks that the memory, with `extra` bytes, is below `factor` times its limit.
    pub(crate) fn check_memory(&self, extra: u64, factor: u64) -> Result<()> {
        let used = self.table.memory_bytes() + extra;
        let limit = self.settings.max_bytes;
        if used < limit.saturating_mul(factor) {
            return Ok(());
        }
        let message = format!("the replica holds {used} bytes, and its limit is {limit}");
        Err(Error::new(ErrorKind::Limit, "sync.full", message).with_hint(
            "delete entries, or raise `data.max_collection_mb`; on a device, `edge.pipeline_cache_size_mb`",
        ))
    }
}

pub(crate) fn unix_millis(time: Timestamp) -> u64 {
    u64::try_from(time.unix_millis()).unwrap_or(0)
}
