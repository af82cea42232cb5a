//! The decision on when to collect garbage, and how much of it.

use std::{collections::BTreeSet, time::Duration};

use kailash_core::{Text, exec::Timestamp};

use super::Floor;
use crate::{
    Dot, MergeType, Record, Replica, VersionVector,
    cell::{Field, Version},
    counter::Counter,
    idempotency::LastWrites,
    lineage::{WriteSet, Writer},
    record::Origin,
    replica::unix_millis,
};

/// Forgetting rebuilds the table, so it waits until one cell in this many is garbage, or as little memory is free.
const GARBAGE_RATIO: usize = 8;

/// For how long a peer must be silent while this replica runs. Otherwise it may be this replica that was away.
const MIN_SILENCE: Duration = Duration::from_secs(3600);

/// The number of freed cells at which a record of folds takes no more.
const MAX_FOLDED_CELLS: usize = 1 << 16;

/// What this session has heard from a peer.
#[derive(Debug, Default)]
pub(crate) struct Contact {
    pub(crate) heard_millis: u64,
    /// What the peer had at the end of the last round. This replica has all that the peer wrote before it got those.
    pub(crate) merged: VersionVector,
}

/// A replica whose acknowledgement counts.
struct Witness {
    has: WriteSet,
    is_silent: bool,
}

impl Replica {
    /// Returns the record of the next step of garbage collection, if one is worthwhile. Its time grows with the replica.
    ///
    /// `peers` are all other replicas, and this one has tried to pull from them for the time `listening`. Each must
    /// have a release that collects, and must have the garbage or be away for [`max_absence`](crate::Settings::max_absence).
    #[must_use]
    pub fn collect(&self, peers: &BTreeSet<Text>, listening: Duration, now: Timestamp) -> Option<Record> {
        if !peers.iter().all(|peer| self.support.get(peer) == Some(&true)) {
            return None;
        }
        let age = |millis| Duration::from_millis(unix_millis(now).saturating_sub(millis));
        let mut witnesses = vec![Witness { has: self.lineage.write_set(&self.merged), is_silent: false }];
        for contact in peers.iter().map(|peer| self.contacts.get(peer)) {
            let silence = contact.map_or(listening, |contact| age(contact.heard_millis).min(listening));
            witnesses.push(Witness {
                has: contact.map(|contact| self.lineage.write_set(&contact.merged)).unwrap_or_default(),
                is_silent: silence >= MIN_SILENCE.min(self.settings.max_absence),
            });
        }
        let is_everywhere =
            |version: &Version| witnesses.iter().all(|witness| witness.has.contains(version.dot));
        let is_stable = |version: &Version| {
            let is_old = age(version.stamp.millis) >= self.settings.max_absence;
            witnesses.iter().all(|witness| witness.has.contains(version.dot) || witness.is_silent && is_old)
        };
        let mut record = self.fold_counters(is_everywhere, now).or_else(|| self.forget(is_stable))?;
        record.header.collected |= !self.is_solitary();
        Some(record)
    }

    /// Returns whether this replica has never pulled from a peer.
    pub(crate) fn is_solitary(&self) -> bool {
        self.support.is_empty() && self.cursors.is_empty()
    }

    /// Returns whether an earlier release can no longer fetch from this replica.
    #[doc(hidden)]
    #[must_use]
    pub fn has_collected(&self) -> bool {
        self.is_collected || !self.floor.is_empty()
    }

    /// Returns the first record of a restored replica: an empty write that starts a new line.
    ///
    /// A newer backup may continue or fold the shares of the old line, so no later fold may include them.
    #[doc(hidden)]
    #[must_use]
    pub fn start_line(&self) -> Option<Record> {
        (self.settings.merge == MergeType::Counter && self.last_write.is_some()).then(|| {
            let writer = Writer { session: self.session, parent: None, host: self.settings.host.clone() };
            let origin = Origin::Local { last: Dot { session: self.session, counter: 1 } };
            Record::new(self.header(origin, vec![writer], LastWrites::default(), self.clock), Vec::new())
        })
    }

    /// Returns whether this replica has [started a line](Self::start_line), and has never pulled. Peers may then have
    /// its shares only as a sum, from which a deletion here would not subtract them.
    #[doc(hidden)]
    #[must_use]
    pub fn may_lack_sums(&self) -> bool {
        self.is_solitary() && self.merged.0.len() > 1
    }

    /// Returns the number of cells that are worth a step, which is `usual` unless the memory is nearly full.
    fn worthwhile(&self, usual: usize) -> usize {
        let is_nearly_full = self.check_memory(self.settings.max_bytes / GARBAGE_RATIO as u64, 1).is_err();
        if is_nearly_full { 1 } else { usual.max(1) }
    }

    /// Returns the writes that turn this replica's own shares into garbage.
    fn fold_counters(&self, is_everywhere: impl Fn(&Version) -> bool, now: Timestamp) -> Option<Record> {
        if self.settings.merge != MergeType::Counter || self.table.cell_count() == self.table.key_count() {
            return None;
        }
        let line = self.lineage.unforked_line(self.last_write?, &self.merged);
        let mut transaction = self.transaction(now);
        let mut freed = 0;
        for (key, cells) in self.table.entries().filter(|(_, cells)| cells.0.len() > 1) {
            let mut cells = cells.borrowed();
            if self.is_solitary() {
                cells.retain(|(field, _)| matches!(field, Field::Share(session) | Field::Reset(session) if line.contains_key(session)));
            }
            let counter = Counter::of(&cells, &self.lineage);
            let plan = match self.is_solitary() {
                true => counter.plan_sum(),
                false => counter.plan_folds(&line, self.session, &is_everywhere),
            };
            freed += plan.freed;
            plan.tallies.into_iter().for_each(|(field, tally)| transaction.restate(key, field, tally));
            if freed >= MAX_FOLDED_CELLS.max(self.settings.min_garbage) {
                break;
            }
        }
        transaction.finish().filter(|_| freed >= self.worthwhile(self.settings.min_garbage))
    }

    /// Returns the record that raises the floor over the stable garbage.
    fn forget(&self, is_stable: impl Fn(&Version) -> bool) -> Option<Record> {
        let worthwhile =
            self.worthwhile(self.settings.min_garbage.max(self.table.cell_count() / GARBAGE_RATIO));
        if self.settings.merge != MergeType::Counter && self.table.tombstone_count() < worthwhile {
            return None;
        }
        let merge = self.settings.merge;
        let mut floor = Floor { writes: self.floor.writes.clone(), ..Floor::default() };
        let mut stable = Vec::new();
        for (_, cells) in self.table.entries().filter(|(_, cells)| !cells.is_contested(merge)) {
            let garbage = self.garbage(&cells.borrowed()).into_iter().map(|(_, cell)| cell);
            stable.extend(garbage.filter(|cell| cell.0.iter().all(&is_stable)).cloned());
        }
        if stable.len() < worthwhile {
            return None;
        }
        for version in stable.iter().flat_map(|cell| &cell.0) {
            self.lineage.insert(&mut floor.writes, version.dot);
        }
        floor.index = self.lineage.write_set(&floor.writes);
        for (_, cells) in self.table.entries() {
            let has_conflict = cells.is_contested(merge);
            for (_, cell) in &cells.0 {
                if has_conflict || cell.is_tombstone() && !floor.covers(cell) {
                    let deletions = cell.deletions().map(|deletion| deletion.dot);
                    floor.kept.extend(deletions.filter(|dot| floor.index.contains(*dot)));
                }
            }
        }
        // A deletion that is kept for one cell stays in its other cells too.
        stable.retain(|cell| !cell.deletions().any(|deletion| floor.kept.contains(&deletion.dot)));
        // An earlier release ignores the floor, and reads this as an empty round.
        let origin = Origin::Peer {
            peer: Text::default(),
            cursor: None,
            merged: Some(VersionVector::default()),
            collects: None,
        };
        let mut header = self.header(origin, Vec::new(), LastWrites::default(), self.clock);
        header.floor = Some(floor);
        (stable.len() >= worthwhile).then(|| Record::new(header, Vec::new()))
    }
}
