//! Tests of checksummed files.

use std::sync::Arc;

use kailash_core::{log::Disk, testing::SimulatedDisk};

use crate::coordination::store::ChecksummedFile;

type TestValue = Vec<u8>;

fn open(disk: &SimulatedDisk) -> kailash_core::Result<(ChecksummedFile<TestValue>, Option<TestValue>)> {
    ChecksummedFile::open(Arc::new(disk.clone()), "vote")
}

fn stored(disk: &SimulatedDisk) -> Option<Vec<u8>> {
    open(disk).unwrap().1
}

fn file(disk: &SimulatedDisk) -> String {
    let mut files = disk.list().unwrap();
    assert_eq!(files.len(), 1, "{files:?}");
    files.remove(0)
}

#[test]
fn open_returns_the_last_stored_value() {
    let disk = SimulatedDisk::default();
    let (mut vote_file, none) = open(&disk).unwrap();
    assert_eq!(none, None);
    for n in 0..5_u8 {
        vote_file.store(&vec![n; 20]).unwrap();
        assert_eq!(stored(&disk), Some(vec![n; 20]));
    }
    let (mut vote_file, _) = open(&disk).unwrap();
    vote_file.store(&b"".to_vec()).unwrap();
    assert_eq!(stored(&disk), Some(Vec::new()));
    file(&disk);
}

#[test]
fn stored_value_survives_a_power_loss_during_the_next_store() {
    for seed in 0..200 {
        let disk = SimulatedDisk::default();
        let (mut vote_file, _) = open(&disk).unwrap();
        vote_file.store(&b"old".to_vec()).unwrap();
        // The next value is never synced, as if the power failed during the write.
        disk.set_sync_fails(true);
        vote_file.store(&b"new".to_vec()).unwrap_err();
        let value = stored(&disk.after_power_loss(seed)).unwrap();
        assert!(value == b"old" || value == b"new", "{value:?}");
    }
}

#[test]
fn torn_first_store_leaves_no_value() {
    for seed in 0..200 {
        let disk = SimulatedDisk::default();
        disk.set_sync_fails(true);
        open(&disk).unwrap().0.store(&b"first".to_vec()).unwrap_err();
        assert_eq!(stored(&disk.after_power_loss(seed)), None);
    }
}

#[test]
fn damaged_file_is_rejected_without_fallback_to_an_older_value() {
    let disk = SimulatedDisk::default();
    let (mut vote_file, _) = open(&disk).unwrap();
    vote_file.store(&b"old".to_vec()).unwrap();
    vote_file.store(&b"new".to_vec()).unwrap();
    let file = file(&disk);
    for byte in 0..19 {
        disk.damage(&file, |bytes| bytes[byte] ^= 4).unwrap();
        assert_eq!(open(&disk).err().unwrap().code(), "sealed.damaged", "byte {byte}");
        disk.damage(&file, |bytes| bytes[byte] ^= 4).unwrap();
    }
    disk.damage(&file, |bytes| bytes.truncate(10)).unwrap();
    assert_eq!(open(&disk).err().unwrap().code(), "sealed.damaged");
}

#[test]
fn full_disk_preserves_the_previous_value() {
    let disk = SimulatedDisk::default();
    let (mut vote_file, _) = open(&disk).unwrap();
    vote_file.store(&b"old".to_vec()).unwrap();
    disk.set_capacity(Some(25));
    assert_eq!(vote_file.store(&b"new".to_vec()).unwrap_err().code(), "log.full");
    assert_eq!(stored(&disk), Some(b"old".to_vec()));
    disk.set_capacity(None);
    let (mut vote_file, _) = open(&disk).unwrap();
    vote_file.store(&b"new".to_vec()).unwrap();
    assert_eq!(stored(&disk), Some(b"new".to_vec()));
}
