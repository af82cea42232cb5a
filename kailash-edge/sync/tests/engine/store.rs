//! [`Store`]: durability, group commit, compaction, and rounds through a transport.

use std::{
    fmt::Display,
    pin::pin,
    sync::{Arc, mpsc},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{Either, join_all, select},
};
use kailash_core::{
    Error, ErrorKind, Result, Value, exec::ManualClock, log::Disk, testing::SimulatedDisk, value,
};
use kailash_sync::{
    Batch, Change, LogStorage, MemoryStorage, MergeType, Pull, Settings, Storage, Store, Transport, Write,
};
use pollster::block_on;
use tokio::sync::oneshot;

fn open(host: &str, storage: impl Storage + 'static) -> Store {
    Store::open(Settings::new(host, MergeType::LastWrite), storage, Arc::new(ManualClock::default())).unwrap()
}

fn on_disk(disk: &SimulatedDisk) -> Store {
    open("b", LogStorage::open(disk.clone()).unwrap())
}

fn put(key: impl Display, bytes: usize) -> Write {
    Write::new(format!("{key}"), Change::Put(Value::Str("x".repeat(bytes).into())))
}

fn keys(store: &Store) -> usize {
    store.replica().size().keys
}

fn used_bytes(disk: &SimulatedDisk) -> u64 {
    disk.list().unwrap().iter().map(|name| disk.open(name).unwrap().size().unwrap()).sum()
}

#[test]
fn full_disk_refuses_writes_invisibly_until_it_is_freed() {
    let disk = SimulatedDisk::default();
    disk.set_capacity(Some(50_000));
    let store = on_disk(&disk);
    let refused = (0..100).find_map(|key| Some((key, block_on(store.write(put(key, 1000))).err()?)));
    let (acknowledged, error) = refused.unwrap();
    assert!(acknowledged > 30 && error.code() == "log.full", "{acknowledged}: {error}");
    assert_eq!((keys(&store), keys(&on_disk(&disk.after_power_loss(1)))), (acknowledged, acknowledged));

    disk.set_capacity(None);
    block_on(store.write(put("freed", 1000))).unwrap();
    let reopened = on_disk(&disk.after_power_loss(2));
    assert_eq!((keys(&reopened), reopened.replica().digest()), (acknowledged + 1, store.replica().digest()));
}

#[test]
fn failed_sync_is_not_acknowledged_and_stops_later_writes() {
    let disk = SimulatedDisk::default();
    let store = on_disk(&disk);
    block_on(store.write(put("kept", 1))).unwrap();
    disk.set_sync_fails(true);
    block_on(store.write(put("doubtful", 1))).unwrap_err();
    disk.set_sync_fails(false);
    assert_eq!(block_on(store.write(put("later", 1))).unwrap_err().code(), "log.broken");
    assert_eq!(keys(&store), 1);
    block_on(store.close());
    let reopened = on_disk(&disk.after_power_loss(1));
    assert!(reopened.get("kept").unwrap().is_some() && reopened.get("later").unwrap().is_none());
    block_on(reopened.write(put("later", 1))).unwrap();
}

/// A storage that reports each append, and holds it until a permit arrives or the sender of permits is dropped.
struct GatedStorage {
    records: MemoryStorage,
    started: mpsc::Sender<()>,
    permits: mpsc::Receiver<()>,
}

impl Storage for GatedStorage {
    fn load(&mut self) -> Result<Vec<Bytes>> {
        self.records.load()
    }

    fn append(&mut self, record: Bytes) -> Result<()> {
        self.started.send(()).unwrap();
        self.permits.recv().unwrap_or_default();
        self.records.append(record)
    }

    fn replace(&mut self, records: &mut dyn Iterator<Item = Result<Bytes>>) -> Result<()> {
        self.records.replace(records)
    }

    fn bytes(&self) -> u64 {
        self.records.bytes()
    }
}

#[test]
fn writes_that_wait_for_the_disk_share_one_record_and_are_invisible_until_then() {
    let mut records = MemoryStorage::default();
    let (started, starts) = mpsc::channel();
    let (gate, permits) = mpsc::channel();
    let store = open("a", GatedStorage { records: records.clone(), started, permits });
    // This call is cancelled, and still takes effect.
    assert!(store.write(put("first", 1)).now_or_never().is_none());
    starts.recv().unwrap();
    let writes = (0..100).map(|key| put(key, 1)).chain([put("", 1)]);
    let mut waiting: Vec<_> = writes.map(|write| Box::pin(store.write(write))).collect();
    assert!(waiting.iter_mut().all(|write| write.now_or_never().is_none()));
    assert_eq!(keys(&store), 0);
    drop(gate);
    let results = block_on(join_all(waiting));
    assert!(results[..100].iter().all(Result::is_ok) && results[100].is_err());
    assert_eq!((keys(&store), records.load().unwrap().len()), (101, 2));
}

#[test]
fn closed_store_finishes_its_queue_and_still_reads() {
    let storage = MemoryStorage::default();
    let store = open("a", storage.clone());
    drop(store.write(put("queued", 1)).now_or_never());
    block_on(store.close());
    assert_eq!(block_on(store.write(put("late", 1))).unwrap_err().code(), "sync.closed");
    assert_eq!((keys(&store), keys(&open("a", storage))), (1, 1));
}

#[test]
fn compaction_bounds_the_disk_use() {
    let disk = SimulatedDisk::default();
    let store = on_disk(&disk);
    block_on(store.write(put("old", 1))).unwrap();
    for round in 0..60 {
        block_on(store.write(put("hot", 250_000 + round))).unwrap();
        // Compaction follows the reply, and precedes the next one.
        block_on(store.write_all(Vec::new())).unwrap();
        assert!(used_bytes(&disk) < 12 << 20, "{} bytes after {round} writes", used_bytes(&disk));
    }
    let reopened = on_disk(&disk.after_power_loss(1));
    assert_eq!((keys(&reopened), reopened.replica().digest()), (2, store.replica().digest()));
}

/// A link to a peer that breaks after some batches: it fails, or it reports `stall` and hangs.
struct BreakingLink {
    peer: Store,
    batches_left: usize,
    stall: Option<oneshot::Sender<()>>,
}

#[async_trait]
impl Transport for BreakingLink {
    async fn exchange(&mut self, pull: &Pull) -> Result<Batch> {
        if let Some(left) = self.batches_left.checked_sub(1) {
            self.batches_left = left;
            return Batch::decode(self.peer.reply("b", &Pull::decode(pull.encode()?)?)?);
        }
        if let Some(stall) = self.stall.take() {
            stall.send(()).unwrap();
            std::future::pending::<()>().await;
        }
        Err(Error::new(ErrorKind::Unavailable, "test.link", "the link is down"))
    }
}

/// Returns a store with 100 entries, which take five batches.
fn with_backlog() -> Store {
    let store = open("a", MemoryStorage::default());
    block_on(store.write_all((0..100).map(|key| put(key, 10_000)).collect())).unwrap();
    store
}

fn link(peer: &Store, batches_left: usize) -> BreakingLink {
    BreakingLink { peer: peer.clone(), batches_left, stall: None }
}

#[test]
fn round_resumes_after_its_transport_fails_and_the_power_is_lost() {
    for batches in 0..5 {
        let a = with_backlog();
        let disk = SimulatedDisk::default();
        let b = on_disk(&disk);
        assert_eq!(block_on(b.pull_from("a", &mut link(&a, batches))).unwrap_err().code(), "test.link");
        let stored = keys(&b);
        assert!((stored > 0) == (batches > 0) && b.staleness("a").is_none());
        let b = on_disk(&disk.after_power_loss(1));
        let round = block_on(b.pull_from("a", &mut link(&a, 10))).unwrap();
        assert_eq!((round.received, round.changed), (100 - stored, 100 - stored));
        assert_eq!(a.replica().digest(), b.replica().digest());
    }
}

#[test]
fn cancelled_round_keeps_its_progress_and_lets_the_next_one_run() {
    for batches in 1..5 {
        let a = with_backlog();
        let b = open("b", MemoryStorage::default());
        let (stall, stalled) = oneshot::channel();
        let mut hanging = BreakingLink { stall: Some(stall), ..link(&a, batches) };
        assert!(matches!(block_on(select(pin!(b.pull_from("a", &mut hanging)), stalled)), Either::Right(_)));
        // A batch may still be queued.
        block_on(b.write_all(Vec::new())).unwrap();
        let stored = keys(&b);
        assert!(stored > 0);
        assert_eq!(block_on(b.pull_from("a", &mut link(&a, 10))).unwrap().received, 100 - stored);
        assert_eq!(a.replica().digest(), b.replica().digest());
    }
}

#[test]
fn round_that_fills_the_disk_skips_no_batch() {
    let a = with_backlog();
    let disk = SimulatedDisk::default();
    disk.set_capacity(Some(200_000));
    let b = on_disk(&disk);
    assert_eq!(block_on(b.pull_from("a", &mut link(&a, 10))).unwrap_err().code(), "log.full");
    assert!(!b.replica().has(a.replica().merged()));
    disk.set_capacity(None);
    block_on(b.pull_from("a", &mut link(&a, 10))).unwrap();
    assert_eq!(a.replica().digest(), b.replica().digest());
}

#[test]
fn long_poll_wakes_for_a_write_and_the_next_pull_acknowledges_it() {
    let a = open("a", MemoryStorage::default());
    let b = open("b", MemoryStorage::default());
    let pull = b.replica().pull("a");
    let mut news = pin!(a.wait_for_news("b", &pull));
    assert!(news.as_mut().now_or_never().is_none());
    let dot = block_on(a.write(put("k", 1))).unwrap().dot;
    block_on(news);
    block_on(b.pull_from("a", &mut link(&a, 1))).unwrap();
    assert_eq!((a.is_acknowledged("b", dot), a.peer("b").pending), (false, Some(1)));
    let pull = b.replica().pull("a");
    assert!(a.wait_for_news("b", &pull).now_or_never().is_none());
    assert_eq!((a.is_acknowledged("b", dot), a.peer("b").pending), (true, Some(0)));
}

#[test]
fn store_demotes_a_version_from_the_future_and_reports_the_clock_of_its_peer() {
    let year = Duration::from_secs(365 * 24 * 3600);
    let clocks = [Arc::new(ManualClock::default()), Arc::default()];
    clocks[0].advance(year);
    let [mut ahead, mut b] = [("ahead", &clocks[0]), ("b", &clocks[1])].map(|(host, clock)| {
        let settings = Settings::new(host, MergeType::LastWrite);
        let store =
            Store::open(settings, MemoryStorage::default(), Arc::<ManualClock>::clone(clock)).unwrap();
        block_on(store.write(Write::new("k", Change::Put(value!(host))))).unwrap();
        store
    });
    assert_eq!(block_on(b.pull_from("ahead", &mut ahead)).unwrap().conflicts, 1);
    block_on(ahead.pull_from("b", &mut b)).unwrap();
    assert_eq!(ahead.get("k").unwrap().unwrap().value, value!("b"));
    clocks[1].advance(Duration::from_secs(5));
    let status = b.peer("ahead");
    assert_eq!(status.staleness, Some(Duration::from_secs(5)));
    assert_eq!(status.clock_offset_ms, Some(year.as_millis() as i64));
}
