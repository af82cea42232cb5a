//! The clients: each reads an entry, writes it, and reports to the oracle what it has seen.

use kailash_core::{Map, Text, Value};
use kailash_sync::{Change, MergeType, Resolution, Write};

use super::{
    faults::HostDefect,
    oracle::{Operation, Operations, amount, each},
    world::{HOSTS, KEYS, Verdict, World},
};

/// The members of maps. Sets have as many elements.
const PARTS: [&str; 3] = ["x", "y", "z"];

/// The most operations of one transaction.
const MAX_GROUP: usize = KEYS.len() * PARTS.len();

impl World {
    /// Writes one or more distinct keys in one transaction.
    pub(super) fn write(&mut self, index: usize) -> Verdict {
        let first = self.oracle.operations.len();
        let limit = if self.oracle.merge == MergeType::Counter { 68 } else { Operations::BITS as usize };
        if first + MAX_GROUP >= limit {
            return Ok(());
        }
        let mut keys: Vec<_> = (0..self.hosts[index].readings.len()).collect();
        self.rng.shuffle(&mut keys);
        keys.truncate(if self.rng.chance(15) { KEYS.len() } else { 1 });
        let writes: Vec<_> =
            keys.into_iter().map(|key| Write::new(KEYS[key], self.plan(index, key))).collect();

        let site = &self.hosts[index].site;
        let mut transaction = site.replica.transaction(site.now());
        for write in &writes {
            transaction.write(write).map_err(|error| format!("{write:?} is refused: {error}"))?;
        }
        let record = transaction.finish().ok_or("a transaction has no record")?;
        let is_stored = self.commit(index, record).is_some();
        let changes: Vec<_> = writes.iter().map(|write| (&write.key, &write.change)).collect();
        self.log(format!("{} writes from {first}: {changes:?}, stored: {is_stored}", HOSTS[index]));
        if is_stored {
            let host = &mut self.hosts[index];
            for (id, operation) in self.oracle.operations.iter().enumerate().skip(first) {
                host.written |= 1 << id | operation.keeps;
                host.known.complete |= 1 << id;
                host.known.possible |= 1 << id;
            }
            let resolves = writes.iter().filter(|write| matches!(write.change, Change::Resolve { .. }));
            self.count("conflicts resolved", resolves.count() as u32);
        }
        self.observe(index)
    }

    /// Chooses a change of `key`, and registers its operations.
    fn plan(&mut self, index: usize, key: usize) -> Change {
        let host = &self.hosts[index];
        let merge = self.oracle.merge;
        let known = host.known;
        let reading = &host.readings[key];
        let exists = reading.entry.is_some();
        let shown = self.oracle.shown(key, reading, known.possible);
        let written = self.oracle.select(host.written, |it| it.key == key);
        let blind = Operation { key, past: known, ..Operation::default() };
        let replacing = match merge {
            // An element does not say which of its insertions have arrived.
            MergeType::Set => Operation { removes: shown & known.complete, may_remove: shown, ..blind },
            MergeType::Counter => Operation { removes: shown, may_remove: shown, ..blind },
            _ => Operation { removes: shown, may_remove: shown | written, ..blind },
        };
        if reading.conflict.is_some() && self.rng.chance(25) {
            return self.plan_resolution(index, replacing);
        }
        if self.rng.chance(18) {
            self.register(Operation { is_deletion: true, ..replacing });
            return Change::Delete;
        }
        let part = self.rng.below(PARTS.len() as u64) as usize;
        let same_part = self.oracle.select(known.possible, |it| it.part == part);
        let replacing_part = Operation {
            part,
            removes: replacing.removes & same_part,
            may_remove: replacing.may_remove & same_part,
            ..replacing
        };
        match merge {
            MergeType::Counter => Change::Add(amount(self.register(Operation { has_value: true, ..blind }))),
            MergeType::Set if self.rng.chance(40) => {
                self.register(replacing_part);
                Change::Remove(vec![Value::Int(part as i64)])
            }
            MergeType::Set => {
                self.register(Operation { part, has_value: true, ..blind });
                Change::Insert(vec![Value::Int(part as i64)])
            }
            MergeType::Map if self.rng.chance(70) => {
                let operation = if exists { replacing_part } else { Operation { part, ..replacing } };
                Change::Update(Map::from_iter([self.member(operation)]))
            }
            _ => Change::Put(self.new_value(replacing)),
        }
    }

    fn plan_resolution(&mut self, index: usize, replacing: Operation) -> Change {
        let key = replacing.key;
        let possible = replacing.past.possible;
        let reading = &self.hosts[index].readings[key];
        let conflict = reading.conflict.as_ref().unwrap();
        let seen = match self.defect {
            Some(HostDefect::ResolvesUnseen) => replacing.removes,
            _ => self.oracle.visible(key, reading, possible),
        };
        let keeping = |keeps: Operations, is_deletion| Operation {
            keeps,
            is_deletion,
            removes: seen & !keeps,
            may_remove: (seen | replacing.may_remove) & !keeps,
            ..replacing
        };
        let version = &conflict.versions[self.rng.below(conflict.versions.len() as u64) as usize];
        let id = Some(conflict.id.clone());
        let (with, operation) = match self.rng.below(4) {
            0 => {
                let operation = keeping(0, false);
                return Change::Resolve { with: Resolution::Value(self.new_value(operation)), conflict: id };
            }
            1 => (Resolution::Delete, keeping(0, true)),
            // Of several shown values, the reading does not say what `Current` writes.
            2 if self.oracle.merge == MergeType::Map || each(replacing.removes).count() < 2 => {
                (Resolution::Current, keeping(replacing.removes, reading.entry.is_none()))
            }
            _ => {
                let keeps = self.oracle.contents(key, &version.value, possible);
                (Resolution::Keep(version.id.clone()), keeping(keeps, version.is_deleted))
            }
        };
        self.register(operation);
        Change::Resolve { with, conflict: id }
    }

    /// Returns a unique value for the whole entry.
    fn new_value(&mut self, operation: Operation) -> Value {
        if self.oracle.merge != MergeType::Map {
            return Value::Int(self.register(Operation { has_value: true, ..operation }) as i64);
        }
        let parts = each(self.rng.between(1, 7).into());
        parts.map(|part| self.member(Operation { part, ..operation })).collect::<Map>().into()
    }

    fn member(&mut self, operation: Operation) -> (Text, Value) {
        let id = self.register(Operation { has_value: true, ..operation });
        (PARTS[operation.part].into(), Value::Int(id as i64))
    }

    fn register(&mut self, operation: Operation) -> usize {
        self.oracle.operations.push(operation);
        self.oracle.operations.len() - 1
    }
}
