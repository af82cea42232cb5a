//! The local store under power losses, a full disk, damage and compaction.

use std::{
    io,
    num::NonZeroUsize,
    sync::{Arc, Mutex},
};

use futures_util::{FutureExt, future::join_all};
use kailash_cluster::desired::{
    DesiredRecord, DesiredState, DesiredStore, LocalStore, LocalStoreSettings, RecordKey, Revised,
    is_stale_write,
};
use kailash_core::{
    Value,
    log::{Disk, DiskFile, LogSettings, SegmentLog},
    testing::SimulatedDisk,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

fn record(name: impl std::fmt::Display, number: i64) -> DesiredRecord {
    DesiredRecord::new(RecordKey::new("device", name.to_string()), Value::Int(number))
}

fn open(disk: impl Disk + 'static, segment_bytes: u64) -> LocalStore {
    let mut settings = LocalStoreSettings::default();
    settings.segment_bytes = segment_bytes;
    LocalStore::open(disk, settings).unwrap()
}

async fn records(store: &LocalStore) -> DesiredState {
    store.load().await.unwrap().0
}

fn used_bytes(disk: &SimulatedDisk) -> u64 {
    disk.list().unwrap().iter().map(|name| disk.open(name).unwrap().size().unwrap()).sum()
}

/// A disk that keeps what a power loss would leave before each sync and after each removal.
#[derive(Clone, Default)]
struct CrashingDisk {
    disk: SimulatedDisk,
    crashes: Arc<Mutex<(u64, Vec<SimulatedDisk>)>>,
}

struct CrashingFile(Box<dyn DiskFile>, CrashingDisk);

impl CrashingDisk {
    fn crash(&self) {
        let (seed, images) = &mut *self.crashes.lock().unwrap();
        *seed += 1;
        images.push(self.disk.after_power_loss(*seed));
    }

    fn take_images(&self) -> Vec<SimulatedDisk> {
        std::mem::take(&mut self.crashes.lock().unwrap().1)
    }
}

impl Disk for CrashingDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(CrashingFile(self.disk.create(name)?, self.clone())))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(CrashingFile(self.disk.open(name)?, self.clone())))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name).inspect(|()| self.crash())
    }
}

impl DiskFile for CrashingFile {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write(offset, bytes)
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.0.read(offset, length)
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        self.0.cut(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.1.crash();
        self.0.sync()
    }
}

#[tokio::test]
async fn power_loss_at_any_step_leaves_the_state_before_or_after_the_write() {
    let disk = CrashingDisk::default();
    let mut random = StdRng::seed_from_u64(1);
    let store = open(disk.clone(), 600);
    let mut model = DesiredState::new();
    for step in 0..400 {
        // The first records never change, so compaction must copy them.
        let record = record(if step < 10 { 100 + step } else { random.random_range(0..8) }, step);
        let before = model.clone();
        let expected = model.get(&record.key).map(|old| old.revision);
        if let Some(revision) = expected.filter(|_| random.random_bool(0.3)) {
            store.delete(&record.key, revision).await.unwrap();
            model.remove(&record.key);
        } else {
            let revision = store.put(&record, expected).await.unwrap();
            model.insert(record.key.clone(), Revised::new(revision, record));
        }
        for image in disk.take_images() {
            let recovered = records(&open(image, 600)).await;
            assert!(recovered == before || recovered == model, "step {step}: {recovered:?}");
        }
        assert_eq!(records(&open(disk.disk.after_power_loss(0), 600)).await, model, "step {step}");
    }
    assert!(used_bytes(&disk.disk) < 8000, "compaction has run: {} bytes", used_bytes(&disk.disk));
}

#[tokio::test]
async fn log_stays_bounded_while_many_writers_change_thousands_of_records() {
    let disk = SimulatedDisk::default();
    let store = open(disk.clone(), 12 << 10);
    let write_all = async |count: i64, round: u64| {
        let records: Vec<_> = (0..count).map(|name| record(name, round.cast_signed())).collect();
        for batch in records.chunks(50) {
            let results =
                join_all(batch.iter().map(|record| store.put(record, (round > 0).then_some(round)))).await;
            assert!(results.into_iter().all(|revision| revision.unwrap() == round + 1));
        }
    };
    write_all(4_000, 0).await;
    let live_bytes = used_bytes(&disk);
    let syncs = disk.syncs();
    assert!(syncs < 4_000, "concurrent writes share a sync");
    for round in 1..=10 {
        write_all(1_000, round).await;
    }
    assert!(used_bytes(&disk) < live_bytes * 5 / 2, "{} bytes for {live_bytes}", used_bytes(&disk));
    let state = records(&store).await;
    assert_eq!(state.len(), 4_000);
    assert!(records(&open(disk.after_power_loss(3), 12 << 10)).await == state);
}

#[tokio::test]
async fn full_disk_fails_the_write_until_space_is_free() {
    let disk = SimulatedDisk::default();
    let store = open(disk.clone(), 1);
    store.put(&record("a", 1), None).await.unwrap();
    let before = records(&store).await;
    disk.set_capacity(Some(used_bytes(&disk) as usize));
    assert_eq!(store.put(&record("a", 2), Some(1)).await.unwrap_err().code(), "log.full");
    assert_eq!(records(&store).await, before);
    disk.set_capacity(None);
    assert_eq!(store.put(&record("a", 3), Some(1)).await.unwrap(), 2);
    assert_eq!(records(&open(disk.after_power_loss(0), 1)).await, records(&store).await);
}

#[tokio::test]
async fn cancelled_write_takes_effect_in_memory_and_on_disk() {
    let disk = SimulatedDisk::default();
    let store = open(disk.clone(), 4096);
    drop(store.put(&record("a", 1), None).now_or_never());
    assert!(is_stale_write(&store.put(&record("a", 2), None).await.unwrap_err()));
    let expected = DesiredState::from([(record("a", 1).key, Revised::new(1, record("a", 1)))]);
    assert_eq!(records(&store).await, expected);
    assert_eq!(records(&open(disk.after_power_loss(0), 4096)).await, expected);
}

#[tokio::test]
async fn changes_beyond_the_history_are_forgotten() {
    let disk = SimulatedDisk::default();
    let mut settings = LocalStoreSettings::default();
    settings.history = NonZeroUsize::new(3).unwrap();
    let store = LocalStore::open(disk.clone(), settings).unwrap();
    let mut positions = Vec::new();
    for name in 0..4 {
        positions.push(store.load().await.unwrap().1);
        store.put(&record(name, 0), None).await.unwrap();
    }
    assert_eq!(store.changes(positions[1]).await.unwrap().0.len(), 3);
    for position in [positions[0], u64::MAX] {
        assert_eq!(store.changes(position).await.unwrap_err().code(), "watch.forgotten");
    }
    let reopened = open(disk.after_power_loss(0), 4096);
    assert_eq!(reopened.changes(positions[3]).await.unwrap_err().code(), "watch.forgotten");
}

#[tokio::test]
async fn invalid_records_are_rejected() {
    let store = open(SimulatedDisk::default(), 4096);
    let long = "n".repeat(500);
    let keys = [("", "a"), ("device", ""), ("a/b", "c"), ("device", "a\n"), ("device", long.as_str())];
    let mut invalid: Vec<_> =
        keys.map(|(kind, name)| DesiredRecord::new(RecordKey::new(kind, name), Value::Null)).into();
    let deep = (0..260).fold(Value::Null, |inner, _| Value::list(vec![inner]));
    let values = [Value::from("x".repeat(1 << 20)), deep];
    invalid.extend(values.map(|value| DesiredRecord::new(record("a", 0).key, value)));
    for record in invalid {
        assert_eq!(store.put(&record, None).await.unwrap_err().code(), "desired.record", "{}", record.key);
    }
    assert!(records(&store).await.is_empty());
}

#[tokio::test]
async fn newer_and_damaged_entries_are_refused() {
    let entries: [(&[u8], _); 3] =
        [(&[2, 0, 0, 0, 0xc0], "format.newer"), (&[1, 0, 0, 0, 0xc0], "log.damaged"), (&[1], "log.damaged")];
    for (entry, code) in entries {
        let disk = SimulatedDisk::default();
        let log = SegmentLog::open(disk.clone(), LogSettings::default()).unwrap();
        log.append(vec![entry.into()]).unwrap().await.unwrap();
        drop(log);
        assert_eq!(LocalStore::open(disk, LocalStoreSettings::default()).err().unwrap().code(), code);
    }
}

/// Writes the store of the frozen data set `placed-0.2`; see `tests/checks/released/make/release_0_2.py`.
#[tokio::test]
#[ignore = "makes a data set in the folder DESIRED_STORE"]
async fn write_frozen_store() {
    let store = open(kailash_core::log::Folder::open(std::env::var("DESIRED_STORE").unwrap()).unwrap(), 1024);
    for number in 0..100 {
        store.put(&record(number % 10, number), (number >= 10).then_some(number as u64 / 10)).await.unwrap();
    }
    store.delete(&record(0, 0).key, 10).await.unwrap();
}

#[tokio::test]
async fn store_of_release_0_2_opens_whole() {
    let folder = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/checks/released/data/placed-0.2.tar.gz");
    let mut tar = std::process::Command::new("tar");
    assert!(
        tar.args(["-xzf", archive, "placed-0.2/desired"]).current_dir(&folder).status().unwrap().success()
    );
    let store =
        open(kailash_core::log::Folder::open(folder.path().join("placed-0.2/desired")).unwrap(), 1024);
    let expected = (1..10)
        .map(|name| record(name, 90 + name))
        .map(|record| (record.key.clone(), Revised::new(10, record)));
    assert_eq!(records(&store).await, expected.collect());
}
