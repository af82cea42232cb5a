//! The reuse of purged segments, on a simulated disk.

use std::time::Duration;

use bytes::Bytes;
use pollster::block_on;

use crate::{
    log::{Disk, LogSettings, Preallocation, SegmentLog},
    testing::SimulatedDisk,
};

const SEGMENT_BYTES: u64 = 40_000;

fn open(disk: &SimulatedDisk, preallocation: Preallocation) -> SegmentLog {
    let settings =
        LogSettings { segment_bytes: SEGMENT_BYTES, patience: Duration::ZERO, ..LogSettings::default() };
    SegmentLog::open(disk.clone(), settings).unwrap().with_preallocation(preallocation)
}

/// The lengths differ, so that a segment ends now before and now after the end of the one that it overwrites.
fn body(index: u64) -> Bytes {
    vec![index as u8; 3000 + (index * 7919 % 5000) as usize].into()
}

/// Appends a record, and purges those that are more than two segments old.
fn advance(log: &SegmentLog) {
    block_on(log.append(vec![body(log.next())]).unwrap()).unwrap();
    block_on(log.purge(log.next().saturating_sub(16)).unwrap()).unwrap();
}

fn written_bytes(preallocation: Preallocation) -> u64 {
    let log = open(&SimulatedDisk::default(), preallocation);
    for _ in 0..300 {
        advance(&log);
    }
    log.write_meter().bytes()
}

#[test]
fn reuse_writes_less_than_zeros_and_than_growing_files() {
    let reusing = written_bytes(Preallocation::Reuse);

    assert!(reusing < written_bytes(Preallocation::Zeros));
    assert!(reusing < written_bytes(Preallocation::Nothing));
}

#[test]
fn old_records_in_a_reused_segment_never_count() {
    let disk = SimulatedDisk::default();
    let log = open(&disk, Preallocation::Reuse);

    for seed in 0..80 {
        advance(&log);

        let recovered = open(&disk.after_power_loss(seed), Preallocation::Reuse);
        assert_eq!(recovered.next(), log.next());
        for index in log.first()..log.next() {
            assert_eq!(recovered.read(index).unwrap(), Some(body(index)));
        }
    }
}

#[test]
fn segment_that_is_being_read_is_not_overwritten() {
    let log = open(&SimulatedDisk::default(), Preallocation::Reuse);
    for _ in 0..16 {
        advance(&log);
    }

    let scanned = log.scan(0, 16, |index, record| {
        for _ in 0..20 {
            advance(&log);
        }
        assert_eq!(record, body(index));
        Ok(())
    });
    scanned.unwrap();
}

#[test]
fn purge_frees_all_but_a_few_segments() {
    let disk = SimulatedDisk::default();
    let log = open(&disk, Preallocation::Reuse);
    for index in 0..100 {
        block_on(log.append(vec![body(index)]).unwrap()).unwrap();
    }

    block_on(log.purge(100).unwrap()).unwrap();

    assert_eq!(disk.list().unwrap().len(), 1 + super::MAX_SPARES);
}
