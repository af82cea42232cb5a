//! [`Site`]: a replica with its stored records and its wall clock. All records and messages pass through their bytes.

use std::time::Duration;

use bytes::Bytes;
use kailash_core::{Result, Value, exec::Timestamp};
use kailash_sync::{
    Applied, Batch, Change, Conflict, MergeType, Pull, Receipt, Record, Replica, Resolution, SessionId,
    Settings, VersionVector, Write,
};

pub(crate) const START_MILLIS: i64 = 1_800_000_000_000;
pub(crate) const YEAR_MILLIS: i64 = 365 * 24 * 3600 * 1000;

pub(crate) const MERGE_TYPES: [MergeType; 6] = [
    MergeType::LastWrite,
    MergeType::Counter,
    MergeType::Set,
    MergeType::Map,
    MergeType::Register,
    MergeType::Function,
];

pub(crate) struct Site {
    pub(crate) replica: Replica,
    pub(crate) records: Vec<Bytes>,
    pub(crate) now_millis: i64,
    /// The number from which the session id is derived.
    pub(crate) start: u64,
}

/// Returns settings whose merge function, if any, lists the concurrent values.
pub(crate) fn settings(host: &str, merge: MergeType) -> Settings {
    match merge {
        MergeType::Function => Settings::with_function(host, |values| Ok(Value::list(values.to_vec()))),
        _ => Settings::new(host, merge),
    }
}

/// Returns the sites `a`, `b` and so on. Each clock is a second ahead of the one before.
pub(crate) fn sites<const N: usize>(merge: MergeType) -> [Site; N] {
    std::array::from_fn(|index| {
        let mut site = Site::new(settings(["a", "b", "c", "d"][index], merge));
        site.now_millis += 1000 * index as i64;
        site
    })
}

/// Lets each site pull from each other, twice, so that demotions spread too.
pub(crate) fn converge<const N: usize>(mut sites: [&mut Site; N]) {
    for pair in (0..2 * N).flat_map(|to| (0..N).map(move |from| [to % N, from])) {
        if let Ok([to, from]) = sites.get_disjoint_mut(pair) {
            to.pull_from(from);
        }
    }
    assert!(sites.iter().all(|site| site.replica.digest() == sites[0].replica.digest()));
}

pub(crate) fn update(members: Value) -> Change {
    Change::Update(members.into_map().unwrap())
}

pub(crate) fn resolve(with: Resolution) -> Change {
    Change::Resolve { with, conflict: None }
}

/// Returns `message` as a release without garbage collection sends it: without the `field` that announces it.
pub(crate) fn without_field(message: &[u8], field: &str) -> Bytes {
    let mut bytes = message[..message.len() - 4].to_vec();
    let position = bytes.windows(field.len()).position(|name| name == field.as_bytes()).unwrap();
    bytes[position] = b'_';
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes.into()
}

/// Scatters the ids, so that their order is not that of the starts.
fn session(start: u64) -> SessionId {
    SessionId(start.wrapping_mul(0x9E37_79B9_7F4A_7C15))
}

impl Site {
    pub(crate) fn new(settings: Settings) -> Self {
        let start = u64::from(crc32fast::hash(settings.host.as_bytes())) << 32;
        Self::starting_at(settings, start)
    }

    pub(crate) fn starting_at(settings: Settings, start: u64) -> Self {
        let replica = Replica::open(settings, session(start), []).unwrap();
        Self { replica, records: Vec::new(), now_millis: START_MILLIS, start }
    }

    pub(crate) fn host(&self) -> &str {
        &self.replica.settings().host
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::from_unix_millis(self.now_millis)
    }

    /// Loses the memory, and starts a new session from the records.
    pub(crate) fn restart(&mut self) {
        self.start = self.start.wrapping_add(1);
        let settings = self.replica.settings().clone();
        self.replica = Replica::open(settings, session(self.start), self.records.clone()).unwrap();
    }

    pub(crate) fn restore(&mut self, backup: Vec<Bytes>) {
        self.records = backup;
        self.restart();
    }

    pub(crate) fn compact(&mut self) {
        self.records = self.replica.snapshot().collect::<Result<_>>().unwrap();
    }

    pub(crate) fn store(&mut self, record: &Record) {
        if record.needs_storage() {
            self.records.push(record.encode().unwrap());
        }
    }

    pub(crate) fn commit(&mut self, record: Option<Record>) -> Applied {
        let Some(record) = record else { return Applied::default() };
        self.store(&record);
        self.replica.apply(record)
    }

    /// Returns the next step of garbage collection.
    pub(crate) fn garbage_step(&self, peers: &[&str]) -> Option<Record> {
        self.replica.collect(&peers.iter().map(|peer| (*peer).into()).collect(), Duration::MAX, self.now())
    }

    /// Returns whether a release that knows only format 1 opens the records.
    pub(crate) fn has_first_format(&self) -> bool {
        self.records.iter().all(|record| record[0] == 1)
    }

    pub(crate) fn try_write(&mut self, write: &Write) -> Result<Receipt> {
        let mut transaction = self.replica.transaction(self.now());
        let receipt = transaction.write(write);
        self.commit(transaction.finish());
        receipt
    }

    pub(crate) fn write(&mut self, key: &str, change: Change) -> Receipt {
        self.try_write(&Write::new(key, change)).unwrap()
    }

    pub(crate) fn put(&mut self, key: &str, value: impl Into<Value>) -> Receipt {
        self.write(key, Change::Put(value.into()))
    }

    /// Returns the error code of a write that must fail, and store nothing.
    pub(crate) fn refusal(&mut self, key: &str, change: Change) -> String {
        let stored = self.records.len();
        let error = self.try_write(&Write::new(key, change)).unwrap_err();
        assert_eq!(self.records.len(), stored);
        error.code().to_owned()
    }

    pub(crate) fn value(&self, key: &str) -> Option<Value> {
        self.replica.get(key).unwrap().map(|entry| entry.value)
    }

    pub(crate) fn conflict(&self, key: &str) -> Option<Conflict> {
        self.replica.conflict(key).unwrap()
    }

    /// Returns the values of the versions in conflict, oldest first.
    pub(crate) fn rivals(&self, key: &str) -> Vec<Value> {
        self.conflict(key).into_iter().flat_map(|it| it.versions).map(|version| version.value).collect()
    }

    /// Returns the token of a causal read of `key`, or `None` if the replica must refuse that read.
    pub(crate) fn causal_token(&self, key: &str) -> Option<VersionVector> {
        let mut token = VersionVector::default();
        self.replica.add_causes(key, &mut token);
        self.replica.has(&token).then_some(token)
    }

    /// Returns the next batch of `peer`, without merging it.
    pub(crate) fn fetch(&self, peer: &Self, max_bytes: u32) -> Batch {
        let pull = self.replica.pull(peer.host()).with_max_bytes(max_bytes).encode().unwrap();
        Batch::decode(peer.replica.reply(&Pull::decode(pull).unwrap(), peer.now()).unwrap()).unwrap()
    }

    /// Returns the record that demotes the versions from the future in the conflicts of `applied`.
    pub(crate) fn demotions(&self, applied: &Applied) -> Option<Record> {
        let mut transaction = self.replica.transaction(self.now());
        applied.conflicts.iter().for_each(|key| transaction.demote_future_versions(key));
        transaction.finish()
    }

    /// Merges a batch as a store does.
    pub(crate) fn receive(&mut self, peer: &str, batch: Batch) {
        let applied = self.commit(self.replica.admit(peer, batch, self.now()).unwrap());
        self.commit(self.demotions(&applied));
        let mut transaction = self.replica.transaction(self.now());
        transaction.undo_repetitions();
        let corrections = transaction.finish();
        self.commit(corrections);
    }

    /// Merges the next `cells` deltas of `peer`, one in each batch.
    pub(crate) fn pull_cells(&mut self, peer: &Self, cells: usize) {
        for _ in 0..cells {
            self.receive(peer.host(), self.fetch(peer, 1));
        }
    }

    /// Runs a round, and returns the number of deltas that arrived.
    pub(crate) fn pull_from(&mut self, peer: &Self) -> usize {
        let mut received = 0;
        loop {
            let batch = self.fetch(peer, 4096);
            let is_last = batch.is_last();
            received += batch.len();
            self.receive(peer.host(), batch);
            if is_last {
                return received;
            }
        }
    }

    /// Returns the keys of the changes that `peer` lacks.
    pub(crate) fn pending_for(&self, peer: &Self) -> Vec<String> {
        self.replica.pending(&peer.replica.pull(self.host())).map(ToString::to_string).collect()
    }
}
