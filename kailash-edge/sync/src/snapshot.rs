//! Snapshots: records that replace all earlier ones. They keep the sequence numbers, so the cursors of peers stay valid.

use bytes::Bytes;
use kailash_core::Result;

use crate::{
    Replica,
    cell::Delta,
    codec::{damaged, seal},
    idempotency::LastWrites,
    record::{Origin, RecordHeader, SnapshotHead},
};

/// The size of a record of cells.
const RECORD_BYTES: usize = 1 << 20;

/// The bytes of outdated records that are never worth a snapshot. It exceeds what a storage needs to free any.
const MIN_GARBAGE_BYTES: u64 = 8 << 20;

/// No replica makes this many changes, and counting on from it cannot overflow.
const MAX_SEQUENCE: u64 = u64::MAX / 2;

impl Replica {
    /// Returns whether a storage of `stored_bytes` should be replaced by a [snapshot](Replica::snapshot).
    #[must_use]
    pub fn needs_snapshot(&self, stored_bytes: u64) -> bool {
        stored_bytes > 2 * self.table.encoded_bytes() + MIN_GARBAGE_BYTES
    }

    /// Returns the records from which [`Replica::open`] builds this state.
    pub fn snapshot(&self) -> impl Iterator<Item = Result<Bytes>> {
        let head = SnapshotHead {
            merge: self.settings.merge,
            sequence: self.sequence,
            sessions: self.sessions.clone(),
            last_write: self.last_write,
            merged: self.merged.clone(),
            cursors: self.cursors.clone(),
            support: self.support.clone(),
            horizon: self.table.stored_horizon(),
        };
        let record = |writers, keyed, origin, body: &[u8]| {
            let has_floor = matches!(origin, Origin::Snapshot(_)) && !self.floor.is_empty();
            let floor = has_floor.then(|| self.floor.clone());
            let header =
                RecordHeader { begins: None, floor, ..self.header(origin, writers, keyed, self.clock) };
            seal(&header, body, header.collected).map(Bytes::from)
        };
        let writers = self.lineage.writers(0).cloned().collect();
        let first = record(writers, self.keyed.clone(), Origin::Snapshot(Box::new(head)), &[]);
        let mut slots = self.table.changed_after(0);
        let mut sequence = 0;
        let cells = std::iter::from_fn(move || {
            let after = sequence;
            let mut steps = Vec::new();
            let mut body = Vec::new();
            while body.len() < RECORD_BYTES
                && let Some(slot) = slots.next()
            {
                steps.push(slot.sequence - std::mem::replace(&mut sequence, slot.sequence));
                slot.cell.put_delta(&mut body, &slot.key);
            }
            (!steps.is_empty())
                .then(|| record(Vec::new(), LastWrites::default(), Origin::Cells { after, steps }, &body))
        });
        std::iter::once(first).chain(cells)
    }

    /// Checks that a stored record, if it is part of a snapshot, keeps the sequence numbers in order.
    pub(crate) fn check_snapshot(&self, origin: &Origin) -> Result<()> {
        let is_in_order = match origin {
            Origin::Snapshot(head) => {
                self.check_merge(head.merge, "the stored replica")?;
                (self.sequence..MAX_SEQUENCE).contains(&head.sequence)
            }
            Origin::Cells { after, steps } => {
                let last = steps.iter().fold(*after, |sequence, step| sequence.saturating_add(*step));
                last <= self.sequence
                    && !steps.contains(&0)
                    && self.table.changed_after(*after).next().is_none()
            }
            Origin::Local { .. } | Origin::Peer { .. } => true,
        };
        if is_in_order { Ok(()) } else { Err(damaged("the records of a snapshot are out of order")) }
    }

    pub(crate) fn restore_head(&mut self, head: SnapshotHead) {
        self.sequence = head.sequence;
        self.sessions = head.sessions;
        self.last_write = head.last_write;
        self.merged = head.merged;
        self.cursors = head.cursors;
        self.support = head.support;
        self.table.horizon = head.horizon;
    }

    pub(crate) fn restore_cells(&mut self, mut sequence: u64, steps: &[u64], deltas: Vec<Delta>) {
        for (step, delta) in steps.iter().zip(deltas) {
            sequence = sequence.saturating_add(*step);
            self.table.join(delta, sequence, &self.lineage);
        }
    }
}
