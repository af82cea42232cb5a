//! The storages: their conformance suite, and power loss at every step of a log.

use std::{
    io,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use kailash_core::{
    log::{Disk, DiskFile, Folder},
    testing::SimulatedDisk,
};
use kailash_sync::{LogStorage, MemoryStorage, Storage, testing::check_storage};

/// More than one log entry and one segment hold.
const LARGE_BYTES: usize = (4 << 20) + 1000;

#[test]
fn memory_storage_passes_the_conformance_suite() {
    let storage = MemoryStorage::default();
    check_storage(|| Ok(storage.clone())).unwrap();
}

#[test]
fn log_storage_passes_the_conformance_suite() {
    let folder = tempfile::tempdir().unwrap();
    check_storage(|| LogStorage::open(Folder::open(folder.path())?)).unwrap();
}

/// A disk that notes what a power loss would leave, before and after each step that changes its durable state.
#[derive(Clone)]
struct RecordingDisk {
    disk: SimulatedDisk,
    /// How many random subsets of the unsynced bytes are tried before each sync.
    seeds: u64,
    images: Arc<Mutex<Vec<SimulatedDisk>>>,
}

struct RecordingFile(Box<dyn DiskFile>, RecordingDisk);

impl RecordingDisk {
    fn record(&self, seeds: u64) {
        let first = self.disk.syncs() * seeds;
        self.images
            .lock()
            .unwrap()
            .extend((first..first + seeds).map(|seed| self.disk.after_power_loss(seed)));
    }
}

impl Disk for RecordingDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(RecordingFile(self.disk.create(name)?, self.clone())))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(RecordingFile(self.disk.open(name)?, self.clone())))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name).map(|()| self.record(1))
    }
}

impl DiskFile for RecordingFile {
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
        self.1.record(self.1.seeds);
        self.0.sync().map(|()| self.1.record(1))
    }
}

fn record(byte: u8, length: usize) -> Bytes {
    vec![byte; length].into()
}

fn load(disk: impl Disk + 'static) -> (LogStorage, Vec<Bytes>) {
    let mut storage = LogStorage::open(disk).unwrap();
    let records = storage.load().unwrap();
    (storage, records)
}

/// Appends and replaces records, of which two have `bytes`. A power loss at any step must leave the records before or
/// after the call, in a log that accepts more.
fn assert_atomic_at_every_step(bytes: usize, seeds: u64) {
    let disk = RecordingDisk { disk: SimulatedDisk::default(), seeds, images: Arc::default() };
    let (mut storage, mut stored) = load(disk.clone());
    let calls = [
        vec![record(1, 700)],
        vec![record(2, bytes)],
        vec![record(3, 10), record(4, bytes)],
        vec![record(5, 0)],
    ];
    for records in calls {
        let before = stored.clone();
        if let [appended] = &records[..] {
            storage.append(appended.clone()).unwrap();
            stored.push(appended.clone());
        } else {
            storage.replace(&mut records.iter().cloned().map(Ok)).unwrap();
            stored = records;
        }
        assert!(load(disk.disk.after_power_loss(0)).1 == stored, "an acknowledged call is not durable");
        let images = std::mem::take(&mut *disk.images.lock().unwrap());
        let mut undone = 0;
        for image in images {
            let (mut recovered, mut found) = load(image.clone());
            assert!(found == before || found == stored, "a part of a call is visible");
            undone += usize::from(found == before);
            recovered.append(record(9, 10)).unwrap();
            found.push(record(9, 10));
            assert!(load(image.after_power_loss(0)).1 == found, "an incomplete call has returned");
        }
        assert!(undone > 0 || seeds == 1, "no power loss has interrupted the call");
    }
}

#[test]
fn power_loss_at_any_step_keeps_calls_with_small_records_atomic() {
    assert_atomic_at_every_step(3000, 24);
}

#[test]
fn power_loss_at_any_step_keeps_calls_that_span_segments_atomic() {
    assert_atomic_at_every_step(LARGE_BYTES, 1);
}

#[test]
fn full_disk_undoes_a_large_record_and_a_replacement() {
    let disk = SimulatedDisk::default();
    let (mut storage, _) = load(disk.clone());
    storage.append(record(1, 10)).unwrap();
    disk.set_capacity(Some(5 << 20));
    assert_eq!(storage.append(record(2, 8 << 20)).unwrap_err().code(), "log.full");
    let mut replacement = [record(3, 10), record(4, 8 << 20)].into_iter().map(Ok);
    assert_eq!(storage.replace(&mut replacement).unwrap_err().code(), "log.full");
    storage.append(record(5, 10)).unwrap();
    assert!(load(disk.after_power_loss(0)).1 == [record(1, 10), record(5, 10)]);
}

#[test]
fn log_without_its_first_segment_is_reported_as_damaged() {
    let disk = SimulatedDisk::default();
    let (mut storage, _) = load(disk.clone());
    storage.append(record(1, LARGE_BYTES)).unwrap();
    drop(storage);
    disk.remove(&disk.list().unwrap()[0]).unwrap();
    assert_eq!(LogStorage::open(disk).unwrap().load().err().unwrap().code(), "sync.damaged");
}
