//! Local writes: they are staged beside the replica, and change it only when their record is durable.

mod plan;

use std::collections::BTreeMap;

use indexmap::IndexMap;
use kailash_core::{Result, Text, exec::Timestamp};

use self::plan::{Edit, Seen};
use crate::{
    Change, Dot, Hlc, IdempotencyKey, Receipt, Record, Replica, Resolution, Write,
    cell::{Cell, Delta, Field, Status, Version},
    counter::Tally,
    entry::{OwnedCells, timestamp},
    idempotency::{KeyedWrite, LastWrites, Undo},
    lineage::Writer,
    record::Origin,
    replica::unix_millis,
};

/// Writes that become one record. Each sees those before it.
pub struct Transaction<'r> {
    replica: &'r Replica,
    now_millis: u64,
    clock: Hlc,
    /// The counter of this session's last dot.
    counter: u64,
    staged: IndexMap<Text, StagedEntry>,
    staged_bytes: u64,
    keyed: LastWrites,
}

#[derive(Default)]
struct StagedEntry {
    number: u64,
    cells: BTreeMap<Field, Cell>,
}

impl Replica {
    /// Starts a transaction at the time `now`. Its record must be applied or dropped before any other is made.
    #[must_use]
    pub fn transaction(&self, now: Timestamp) -> Transaction<'_> {
        let now_millis = unix_millis(now);
        // The clock may step back after the wall clock was corrected, because dots decide what a write replaces.
        let is_plausible = self.clock.millis <= self.settings.horizon(now_millis);
        Transaction {
            replica: self,
            now_millis,
            clock: if is_plausible { self.clock } else { Hlc::default() },
            counter: self.last_write.filter(|dot| dot.session == self.session).map_or(0, |dot| dot.counter),
            staged: IndexMap::new(),
            staged_bytes: 0,
            keyed: LastWrites::default(),
        }
    }
}

impl Transaction<'_> {
    /// Stages a write. One that fails stages nothing.
    ///
    /// # Errors
    /// Kind `Invalid` for a key, value or change that does not fit the collection; kind `Limit`, codes `sync.value` and
    /// `sync.full`; a precondition that does not hold.
    pub fn write(&mut self, write: &Write) -> Result<Receipt> {
        write.check_key()?;
        let Write { key, change, .. } = write;
        let frees_memory = matches!(
            change,
            Change::Delete | Change::Remove(_) | Change::Resolve { with: Resolution::Delete, .. }
        );
        let is_repeated =
            write.idempotency_key.is_some_and(|key| self.known_keys().any(|known| key.repeats(known)));
        if !frees_memory && !is_repeated {
            self.replica.check_memory(self.staged_bytes, 1)?;
        }
        let edits = if is_repeated { Vec::new() } else { self.plan(write)? };
        let dot = self.next_dot();
        self.clock = self.clock.next(self.now_millis);
        if let Some(key) = write.idempotency_key.filter(|_| !is_repeated) {
            let is_first = !self.known_keys().any(|known| key.has_source_of(known));
            let undo = Undo::of(write).filter(|_| is_first);
            self.keyed.insert(KeyedWrite { key, dot, stamp: self.clock, undo });
        }
        // A write that changes no cell must not change the number, because peers would never learn of it.
        let number = self.number(key).saturating_add(u64::from(!edits.is_empty()));
        for Edit { field, value, seen } in edits {
            let version =
                Version { dot, stamp: self.clock, number, status: Status::Current, value, demoted_by: None };
            let cell = self.overwritten(key, &field, version, seen);
            self.stage(key, number, field, cell);
        }
        Ok(Receipt { version: number, dot, timestamp: timestamp(self.clock) })
    }

    /// Makes the versions of `key` whose time is too far ahead lose their conflicts with plausible ones, on all
    /// replicas. Call it for the [conflicts](crate::Applied::conflicts) that a batch has brought.
    pub fn demote_future_versions(&mut self, key: &Text) {
        let horizon = self.replica.settings.horizon(self.now_millis);
        let is_ahead = |version: &Version| version.stamp.millis > horizon;
        let is_due = |version: &Version| {
            version.status == Status::Current && is_ahead(version) && version.demoted_by.is_none()
        };
        // If all versions seem to be ahead, it is this replica's clock that is wrong.
        let cells = self.cells(key).0.into_iter();
        let cells = cells.filter(|(_, cell)| cell.0.iter().any(is_due) && !cell.current().all(is_ahead));
        for (field, mut cell) in cells {
            let dot = self.next_dot();
            for version in cell.0.iter_mut().filter(|version| is_due(version)) {
                version.demoted_by = Some(Box::new(dot));
            }
            self.stage(key, self.number(key), field, cell);
        }
    }

    /// Takes back the additions of this host that another replica had counted under the same idempotency key. Call it
    /// after each batch.
    pub fn undo_repetitions(&mut self) {
        for mut write in self.replica.corrections() {
            if !self.replica.view().exists(&self.cells(&write.key).borrowed()) {
                // A deletion has removed both additions, so only the key is stored.
                write.change = Change::Delete;
            }
            // A refused one is due again after the next batch.
            drop(self.write(&write));
        }
    }

    /// Returns the size of the staged values.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.staged_bytes
    }

    /// Returns the record of the staged writes, or `None` if there are none.
    #[must_use]
    pub fn finish(self) -> Option<Record> {
        let replica = self.replica;
        let last = Dot { session: replica.session, counter: self.counter };
        if self.counter == 0 || replica.last_write == Some(last) {
            return None;
        }
        let writer = (!replica.lineage.contains(replica.session)).then(|| Writer {
            session: replica.session,
            parent: replica.last_write,
            host: replica.settings.host.clone(),
        });
        let deltas = self.staged.into_iter().flat_map(|(key, entry)| {
            entry.cells.into_iter().map(move |(field, cell)| Delta { key: key.clone(), field, cell })
        });
        let header =
            replica.header(Origin::Local { last }, writer.into_iter().collect(), self.keyed, self.clock);
        Some(Record::new(header, deltas.collect()))
    }

    fn known_keys(&self) -> impl Iterator<Item = IdempotencyKey> {
        self.keyed.keys().chain(self.replica.keyed.keys())
    }

    /// Replaces the tally of a counter's cell, and keeps the time and the version number of the entry.
    pub(crate) fn restate(&mut self, key: &Text, field: Field, tally: Option<Tally>) {
        let Some(old) = self.cell(key, &field).and_then(|cell| cell.current().next().cloned()) else {
            return;
        };
        let number = self.number(key);
        let version = Version { dot: self.next_dot(), value: tally.map(Tally::encode), number, ..old };
        let cell = self.overwritten(key, &field, version, Seen::All);
        self.stage(key, number, field, cell);
    }

    fn next_dot(&mut self) -> Dot {
        self.counter += 1;
        Dot { session: self.replica.session, counter: self.counter }
    }

    fn number(&self, key: &str) -> u64 {
        match self.staged.get(key).map_or_else(|| self.replica.table.number(key), |entry| entry.number) {
            0 => self.replica.floor.number,
            number => number,
        }
    }

    fn cell(&self, key: &str, field: &Field) -> Option<Cell> {
        let staged = self.staged.get(key).and_then(|entry| entry.cells.get(field));
        staged.cloned().or_else(|| self.replica.table.cell(key, field))
    }

    fn cells(&self, key: &str) -> OwnedCells {
        let stored = self.replica.table.cells(key);
        let Some(staged) = self.staged.get(key) else { return stored };
        OwnedCells(
            BTreeMap::from_iter(stored.0.into_iter().chain(staged.cells.clone())).into_iter().collect(),
        )
    }

    /// Returns a cell with `new` in place of the versions that the writer has `seen`.
    fn overwritten(&self, key: &str, field: &Field, new: Version, seen: Seen) -> Cell {
        let Replica { lineage, last_write, session, .. } = self.replica;
        let is_own =
            |dot: Dot| dot.session == *session || last_write.is_some_and(|last| lineage.leads_to(dot, last));
        let mut cell = Cell::default();
        if let Some(old) = &self.cell(key, field) {
            let shown = self.replica.view().shown(field, old);
            for version in old.0.iter().filter(|version| !is_own(version.dot)) {
                let is_seen = version.value == new.value
                    || match seen {
                        Seen::All => true,
                        Seen::Shown => version.value.as_deref() == shown,
                        Seen::Deletions => version.value.is_none(),
                    };
                let mut version = version.clone();
                version.advance(if is_seen { Status::Superseded } else { Status::Displaced });
                cell.0.push(version);
            }
        }
        cell.insert(new);
        cell
    }

    fn stage(&mut self, key: &Text, number: u64, field: Field, cell: Cell) {
        self.staged_bytes += (key.len() + field.bytes() + cell.value_bytes()) as u64;
        let entry = self.staged.entry(key.clone()).or_default();
        entry.number = number;
        entry.cells.insert(field, cell);
    }
}
