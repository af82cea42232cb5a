//! [`SimulatedDevice`]: the device's side of the protocol in memory, so that a test decides which messages are lost.

use std::{ops::Range, sync::Arc};

use kailash_core::{
    Result, RunId, RunStatus, Text, Value,
    exec::{SystemClock, Timestamp},
    value,
};
use kailash_edge::sync::{
    Batch, Change, ConflictStrategy, MemoryStorage, MergeType, Pull, Settings, Store, Write,
};
use kailash_host_devices::{
    hub::{DeviceIdentity, Hub, NewDevice},
    uplink::{
        DEVICE, DeviceRecord, HUB, LogPosition, RecordContent, RunResult, SyncRequest, Upload, UploadReply,
    },
};

pub(crate) struct SimulatedDevice {
    pub(crate) key: String,
    pub(crate) identity: DeviceIdentity,
    /// The encoded records.
    pub(crate) log: Vec<Vec<u8>>,
    pub(crate) entries: Store,
    /// Whether it writes an entry between any two steps of a sync.
    pub(crate) is_busy: bool,
    /// The revision of the last sync.
    revision: Text,
}

/// Returns a record whose id is `number`, from a clock that is decades ahead.
pub(crate) fn record(number: u64, content: RecordContent) -> Vec<u8> {
    let at = Timestamp::from_unix_millis(4_000_000_000_000);
    DeviceRecord { id: RunId::from_u128(number.into()), at, content }.encode().unwrap()
}

pub(crate) fn result(pipeline: &str, status: RunStatus, output: Value) -> RecordContent {
    let pipeline = pipeline.into();
    let version = "1".into();
    RecordContent::Result(RunResult { pipeline, version, status, duration_us: 7, output, error: None })
}

impl SimulatedDevice {
    pub(crate) async fn add(hub: &Hub, name: &str) -> Self {
        let key = hub.add_device(NewDevice::named(name)).await.unwrap().key;
        let mut settings = Settings::new(DEVICE, MergeType::LastWrite);
        settings.strategy = ConflictStrategy::RemoteWins;
        let entries =
            Store::open(settings, MemoryStorage::default(), Arc::new(SystemClock::default())).unwrap();
        let identity = hub.authenticate(&key).await.unwrap();
        Self { key, identity, log: Vec::new(), entries, is_busy: false, revision: Text::default() }
    }

    /// Appends a result `{"n": number}` for each number.
    pub(crate) fn run(&mut self, numbers: Range<u64>) {
        let completed = |number| result("cold-room", RunStatus::Completed, value!({"n": number}));
        self.log.extend(numbers.map(|number| record(number, completed(number))));
    }

    pub(crate) fn position(&self, next: usize) -> LogPosition {
        let last = next.checked_sub(1).map(|index| DeviceRecord::peek(&self.log[index]).unwrap().0);
        LogPosition { next: next as u64, last }
    }

    pub(crate) fn batch(&self, range: Range<usize>) -> Upload {
        let mut upload = Upload { from: self.position(range.start), ..Upload::default() };
        self.log[range].iter().for_each(|record| upload.records.push(record));
        upload
    }

    pub(crate) async fn send(&self, hub: &Hub, range: Range<usize>) -> Result<UploadReply> {
        hub.upload(&self.identity, self.batch(range)).await
    }

    /// Returns whether the hub's revision asks for a sync.
    pub(crate) async fn has_news(&self, hub: &Hub) -> bool {
        self.send(hub, 0..0).await.unwrap().revision != self.revision
    }

    /// Exchanges entries until neither side has changes.
    pub(crate) async fn sync(&mut self, hub: &Hub) -> Result<()> {
        self.sync_in_turn(&[hub]).await
    }

    /// Like [`Self::sync`], with each step at the next of `hubs`.
    pub(crate) async fn sync_in_turn(&mut self, hubs: &[&Hub]) -> Result<()> {
        let mut batch = None;
        for hub in hubs.iter().cycle().take(100) {
            let pull = self.entries.replica().pull(HUB).encode()?;
            let reply = hub.sync(&self.identity, SyncRequest { pull, batch }).await?;
            let incoming = Batch::decode(reply.batch)?;
            let pull = Pull::decode(reply.pull)?;
            let is_last = incoming.is_last();
            self.entries.receive(HUB, incoming).await?;
            let has_changes = self.entries.replica().pending(&pull).next().is_some();
            if is_last && !has_changes && !self.entries.replica().needs_copy(&pull) {
                self.revision = reply.revision;
                return Ok(());
            }
            if self.is_busy {
                self.set("state/busy", value!(true)).await;
            }
            batch = Some(self.entries.reply(HUB, &pull)?);
        }
        panic!("the sync does not end");
    }

    pub(crate) async fn set(&self, key: &str, value: Value) {
        self.entries.write(Write::new(key, Change::Put(value))).await.unwrap();
    }

    pub(crate) fn get(&self, key: &str) -> Option<Value> {
        self.entries.get(key).unwrap().map(|entry| entry.value)
    }

    /// Returns the greeting of the device's copy of a [pipeline](crate::tests::hub::support::pipeline).
    pub(crate) fn greeting(&self, pipeline: &str) -> Option<String> {
        let entry = self.get(&format!("pipelines/{pipeline}"))?;
        Some(entry.get("document")?.get("description")?.as_str()?.to_owned())
    }
}
