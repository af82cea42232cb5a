//! Tests of the log's guarantees under power loss, a full disk and I/O errors, on a simulated disk and in a real
//! folder.

mod large_segments;
mod slow_removal;

use std::time::Duration;

use bytes::Bytes;
use pollster::block_on;
use proptest::prelude::*;

use super::{Folder, LogSettings, SegmentLog};
use crate::{Error, Result, testing::SimulatedDisk};

const SMALL_SEGMENTS: LogSettings =
    LogSettings { segment_bytes: 300, wait_for_room: false, patience: Duration::ZERO, without_gaps: false };

fn open(disk: &SimulatedDisk) -> Result<SegmentLog> {
    SegmentLog::open(disk.clone(), SMALL_SEGMENTS)
}

fn body(n: usize, length: usize) -> Bytes {
    n.to_le_bytes().into_iter().cycle().take(length).collect::<Vec<_>>().into()
}

fn append(log: &SegmentLog, records: Vec<Bytes>) -> Result<u64> {
    block_on(log.append(records)?)
}

fn read_all(log: &SegmentLog) -> Vec<Bytes> {
    (log.first()..log.next()).map(|index| log.read(index).unwrap().unwrap()).collect()
}

/// Creates a log with `count` records of 50 bytes, each in a separate write.
fn fill_log(disk: &SimulatedDisk, count: usize) -> Vec<Bytes> {
    let log = open(disk).unwrap();
    let records: Vec<Bytes> = (0..count).map(|n| body(n, 50)).collect();
    for (n, record) in records.iter().enumerate() {
        assert_eq!(append(&log, vec![record.clone()]).unwrap(), n as u64);
    }
    records
}

fn last_segment(disk: &SimulatedDisk) -> String {
    use super::Disk;
    disk.list().unwrap().pop().unwrap()
}

fn open_error(disk: &SimulatedDisk) -> Error {
    open(disk).err().expect("opening a damaged log fails")
}

#[test]
fn scan_visits_any_range_of_small_and_large_records() {
    let settings = LogSettings { segment_bytes: 500_000, ..SMALL_SEGMENTS };
    let log = SegmentLog::open(SimulatedDisk::default(), settings).unwrap();
    let lengths = [0, 200_000, 10, 100_000, 300_000, 20, 0];
    let records: Vec<_> = (0..).zip(lengths).map(|(n, length)| (n as u64, body(n, length))).collect();
    for (_, record) in &records {
        append(&log, vec![record.clone()]).unwrap();
    }
    for (from, to) in (0..9).flat_map(|from| (0..9).map(move |to| (from, to))) {
        let mut expected = records.iter().filter(|(index, _)| (from..to).contains(index));
        let visit = |index, record: &[u8]| {
            assert!(expected.next().is_some_and(|next| next.0 == index && next.1 == record), "{from}..{to}");
            Ok(())
        };
        log.scan(from, to, visit).unwrap();
        assert_eq!(expected.count(), 0, "{from}..{to}");
    }
}

#[test]
fn records_survive_reopening_across_segments() {
    let disk = SimulatedDisk::default();
    let records = fill_log(&disk, 20);
    let log = open(&disk).unwrap();
    assert!(log.segments().len() > 3, "{:?}", log.segments());
    assert_eq!(read_all(&log), records);
    assert_eq!(append(&log, vec![Bytes::new(), body(7, 1000)]).unwrap(), 20);
    assert_eq!(log.read(20).unwrap(), Some(Bytes::new()));
    assert_eq!(log.read(22).unwrap(), None);
}

#[test]
fn tail_torn_at_any_byte_is_truncated() {
    let disk = SimulatedDisk::default();
    let records = fill_log(&disk, 7);
    let name = last_segment(&disk);
    let mut contents = Vec::new();
    disk.damage(&name, |bytes| contents = bytes.clone()).unwrap();
    let first = open(&disk).unwrap().segments().last().unwrap().0;
    for length in 0..contents.len() {
        let torn = disk.after_power_loss(0);
        torn.damage(&name, |bytes| bytes.truncate(length)).unwrap();
        let log = open(&torn).unwrap();
        let recovered = read_all(&log);
        assert!(
            recovered.len() as u64 >= first && recovered[..] == records[..recovered.len()],
            "cut at byte {length}"
        );
        let next = append(&log, vec![Bytes::from_static(b"on")]).unwrap();
        drop(log);
        assert_eq!(open(&torn).unwrap().read(next).unwrap().unwrap(), "on");
    }
}

#[test]
fn flipped_bit_before_last_write_is_rejected_with_its_location() {
    let disk = SimulatedDisk::default();
    fill_log(&disk, 12);
    let names = super::Disk::list(&disk).unwrap();
    let (last, earlier) = names.split_last().unwrap();
    for name in earlier {
        let mut size = 0;
        disk.damage(name, |bytes| size = bytes.len()).unwrap();
        for offset in (0..size).step_by(7) {
            let damaged = disk.after_power_loss(0);
            damaged.damage(name, |bytes| bytes[offset] ^= 4).unwrap();
            let error = open_error(&damaged);
            assert!(["log.damaged", "format.newer"].contains(&error.code()), "{error}");
        }
    }
    let damaged = disk.after_power_loss(0);
    damaged.damage(last, |bytes| bytes[40] ^= 4).unwrap();
    let error = open_error(&damaged);
    assert_eq!(error.code(), "log.damaged");
    assert!(error.message().contains(last) && error.message().contains("byte 32"), "{error}");
    assert!(error.hint().is_some());
}

#[test]
fn missing_segment_is_rejected() {
    let disk = SimulatedDisk::default();
    fill_log(&disk, 12);
    let names = super::Disk::list(&disk).unwrap();
    super::Disk::remove(&disk, &names[1]).unwrap();
    assert_eq!(open_error(&disk).code(), "log.damaged");
}

#[test]
fn full_disk_fails_appends_until_space_is_freed() {
    let disk = SimulatedDisk::default();
    let mut records = fill_log(&disk, 3);
    let log = open(&disk).unwrap();
    disk.set_capacity(Some(260));
    for _ in 0..5 {
        let error = append(&log, vec![body(9, 50)]).unwrap_err();
        assert_eq!(error.code(), "log.full");
    }
    assert_eq!(read_all(&log), records);
    disk.set_capacity(None);
    for n in 3..10 {
        records.push(body(n, 50));
        assert_eq!(append(&log, vec![body(n, 50)]).unwrap(), n as u64);
    }
    drop(log);
    assert_eq!(read_all(&open(&disk).unwrap()), records);
}

#[test]
fn blocking_log_resumes_queued_appends_when_space_is_freed() {
    let disk = SimulatedDisk::default();
    let mut records = fill_log(&disk, 3);
    let blocking = LogSettings { wait_for_room: true, ..SMALL_SEGMENTS };
    let log = SegmentLog::open(disk.clone(), blocking.clone()).unwrap();
    disk.set_capacity(Some(260));
    let blocked: Vec<_> = (3..10).map(|n| log.append(vec![body(n, 50)]).unwrap()).collect();
    wait_until(|| log.is_blocked_on_full_disk());
    assert_eq!(read_all(&log), records);
    disk.set_capacity(None);
    for (appended, n) in blocked.into_iter().zip(3..) {
        assert_eq!(block_on(appended).unwrap(), n as u64);
        records.push(body(n, 50));
    }
    assert!(!log.is_blocked_on_full_disk());
    drop(log);
    assert_eq!(read_all(&open(&disk).unwrap()), records);

    disk.set_capacity(Some(0));
    let log = SegmentLog::open(disk, blocking).unwrap();
    let rejected = log.append(vec![body(10, 50)]).unwrap();
    wait_until(|| log.is_blocked_on_full_disk());
    drop(log);
    assert_eq!(block_on(rejected).unwrap_err().code(), "log.full");
}

#[test]
fn log_restarts_at_a_later_index() {
    let disk = SimulatedDisk::default();
    fill_log(&disk, 20);
    let log = open(&disk).unwrap();
    assert_eq!(block_on(log.restart(100).unwrap()).unwrap(), 100);
    assert_eq!((log.first(), log.next()), (100, 100));
    assert_eq!(log.read(7).unwrap(), None);
    drop(log);
    let log = open(&disk.after_power_loss(0)).unwrap();
    assert_eq!(append(&log, vec![body(1, 50)]).unwrap(), 100);
    drop(log);
    assert_eq!(open(&disk).unwrap().next(), 100, "writes to the copy do not affect the original");
    let log = open(&disk).unwrap();
    assert_eq!(block_on(log.restart(100).unwrap()).unwrap(), 100, "restarting at the current index succeeds");
    assert_eq!(append(&log, vec![body(1, 50)]).unwrap(), 100);
}

/// Waits until another thread makes `condition` true.
fn wait_until(condition: impl Fn() -> bool) {
    let started = std::time::Instant::now();
    while !condition() {
        assert!(started.elapsed().as_secs() < 10, "timed out");
        std::thread::yield_now();
    }
}

#[test]
fn failed_sync_rejects_writes_until_reopened() {
    let disk = SimulatedDisk::default();
    let records = fill_log(&disk, 3);
    let log = open(&disk).unwrap();
    disk.set_sync_fails(true);
    assert_eq!(append(&log, vec![body(9, 50)]).unwrap_err().code(), "log.io");
    disk.set_sync_fails(false);
    assert_eq!(append(&log, vec![body(9, 50)]).unwrap_err().code(), "log.broken");
    drop(log);
    assert_eq!(read_all(&open(&disk.after_power_loss(1)).unwrap()), records);
}

#[test]
fn preallocated_zeros_are_overwritten_and_trimmed_on_drop() {
    use super::Disk;
    let disk = SimulatedDisk::default();
    let log = SegmentLog::open(disk.clone(), LogSettings::default()).unwrap();
    let length = || disk.open(&last_segment(&disk)).unwrap().size().unwrap();
    append(&log, vec![body(0, 50)]).unwrap();
    let preallocated = length();
    assert!(preallocated > 10_000, "{preallocated}");
    for n in 1..20 {
        append(&log, vec![body(n, 50)]).unwrap();
        assert_eq!(length(), preallocated);
    }
    assert_eq!(open(&disk.after_power_loss(0)).unwrap().next(), 20, "zeros are not records");
    let records = log.segments()[0].1;
    drop(log);
    assert_eq!(length(), records);
}

#[test]
fn queued_appends_share_a_sync() {
    let disk = SimulatedDisk::default();
    let log = SegmentLog::open(disk.clone(), LogSettings::default()).unwrap();
    let appends: Vec<_> = (0..2000).map(|n| log.append(vec![body(n, 20)]).unwrap()).collect();
    for (n, appended) in (0..).zip(appends) {
        assert_eq!(block_on(appended).unwrap(), n);
    }
    assert!(disk.syncs() < 1000, "{} syncs for 2000 appends", disk.syncs());
}

#[test]
fn purge_deletes_whole_segments_and_truncate_deletes_the_tail() {
    let disk = SimulatedDisk::default();
    let records = fill_log(&disk, 20);
    let log = open(&disk).unwrap();
    let first = block_on(log.purge(10).unwrap()).unwrap();
    assert!(first > 0 && first <= 10, "{first}");
    assert_eq!(log.read(0).unwrap(), None);
    assert_eq!(block_on(log.truncate(12).unwrap()).unwrap(), 12);
    assert_eq!(append(&log, vec![Bytes::from_static(b"new")]).unwrap(), 12);
    drop(log);
    let log = open(&disk.after_power_loss(3)).unwrap();
    assert_eq!((log.first(), log.next()), (first, 13));
    assert_eq!(log.read(11).unwrap().as_ref(), Some(&records[11]));
    assert_eq!(log.read(12).unwrap().unwrap(), "new");
    assert_eq!(block_on(log.truncate(50).unwrap()).unwrap(), 13, "there is nothing to truncate");
    assert_eq!(block_on(log.truncate(0).unwrap()).unwrap(), first, "an index is never used twice");
    assert_eq!((log.first(), log.next()), (first, first));
}

#[test]
fn emptied_log_keeps_its_next_index() {
    let disk = SimulatedDisk::default();
    fill_log(&disk, 20);
    let log = open(&disk).unwrap();
    let first = block_on(log.purge(20).unwrap()).unwrap();
    assert_eq!(block_on(log.truncate(first).unwrap()).unwrap(), first);
    drop(log);
    let log = open(&disk.after_power_loss(1)).unwrap();
    assert_eq!((log.first(), log.next()), (first, first));
}

#[test]
fn drop_writes_queued_records() {
    let disk = SimulatedDisk::default();
    let log = open(&disk).unwrap();
    (0..50).for_each(|n| drop(log.append(vec![body(n, 10)]).unwrap()));
    drop(log);
    assert_eq!(open(&disk.after_power_loss(0)).unwrap().next(), 50);
}

#[test]
fn oversized_record_and_invalid_settings_are_rejected() {
    let log = open(&SimulatedDisk::default()).unwrap();
    let error = log.append(vec![vec![0; (16 << 20) + 1].into()]).err().unwrap();
    assert_eq!(error.code(), "log.record");
    let settings = LogSettings { segment_bytes: 0, ..SMALL_SEGMENTS };
    assert_eq!(SegmentLog::open(SimulatedDisk::default(), settings).err().unwrap().code(), "log.settings");
}

#[test]
fn folder_is_locked_by_one_process() {
    let folder = std::env::temp_dir().join(format!("kailash-log-{}", std::process::id()));
    let log = SegmentLog::open(Folder::open(&folder).unwrap(), SMALL_SEGMENTS).unwrap();
    assert_eq!(Folder::open(&folder).err().unwrap().code(), "log.locked");
    let mode = std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&folder).unwrap().permissions());
    assert_eq!(mode & 0o077, 0, "only the owner can read workflow data");
    assert_eq!(append(&log, (0..20).map(|n| body(n, 50)).collect()).unwrap(), 0);
    assert_eq!(append(&log, vec![body(20, 50)]).unwrap(), 20);
    drop(log);
    let log = SegmentLog::open(Folder::open(&folder).unwrap(), SMALL_SEGMENTS).unwrap();
    assert_eq!(read_all(&log), (0..=20).map(|n| body(n, 50)).collect::<Vec<_>>());
    assert_eq!(block_on(log.purge(21).unwrap()).unwrap(), 20, "the last segment stays");
    drop(log);
    std::fs::remove_dir_all(folder).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(debug_assertions) { 300 } else { 3000 }))]

    /// Power is lost at an arbitrary point while appends are in flight. Every acknowledged record survives.
    #[test]
    fn acknowledged_records_survive_power_loss(
        lengths in prop::collection::vec(0_usize..700, 1..40),
        acknowledged in any::<prop::sample::Index>(),
        seed: u64,
    ) {
        let disk = SimulatedDisk::default();
        let log = open(&disk).unwrap();
        let records: Vec<Bytes> = lengths.iter().enumerate().map(|(n, length)| body(n, *length)).collect();
        let appends: Vec<_> = records.iter().map(|record| log.append(vec![record.clone()]).unwrap()).collect();
        let awaited = acknowledged.index(appends.len());
        for appended in appends.into_iter().take(awaited) {
            block_on(appended).unwrap();
        }
        // The writer is somewhere between the last acknowledgement and the last append.
        let reopened = open(&disk.after_power_loss(seed)).unwrap();
        let recovered = read_all(&reopened);
        prop_assert!(recovered.len() >= awaited, "recovered {} of {awaited} acknowledged records", recovered.len());
        prop_assert_eq!(&recovered[..], &records[..recovered.len()]);
        prop_assert_eq!(append(&reopened, vec![Bytes::from_static(b"on")]).unwrap(), recovered.len() as u64);
    }
}

#[test]
fn purge_overtakes_an_append_blocked_on_a_full_disk() {
    let disk = SimulatedDisk::default();
    fill_log(&disk, 20);
    let blocking = LogSettings { wait_for_room: true, ..SMALL_SEGMENTS };
    let log = SegmentLog::open(disk.clone(), blocking).unwrap();
    disk.set_capacity(Some(0));
    let blocked = log.append(vec![body(20, 50)]).unwrap();
    wait_until(|| log.is_blocked_on_full_disk());
    // The capacity is used up, and only the purge can free space.
    disk.set_capacity(Some(2000));
    let purged = log.purge(18).unwrap();
    assert!(block_on(purged).unwrap() > 0);
    assert_eq!(block_on(blocked).unwrap(), 20);
}

#[test]
fn purge_of_the_last_segment_keeps_the_index_of_a_blocked_append() {
    let disk = SimulatedDisk::default();
    fill_log(&disk, 2);
    let log = SegmentLog::open(disk.clone(), LogSettings { wait_for_room: true, ..SMALL_SEGMENTS }).unwrap();
    disk.set_capacity(Some(0));
    let blocked = log.append(vec![body(2, 50)]).unwrap();
    wait_until(|| log.is_blocked_on_full_disk());
    assert_eq!([1, 2].map(|to| block_on(log.purge_including_last(to).unwrap()).unwrap()), [0, 2]);
    disk.set_capacity(None);
    assert_eq!(block_on(blocked).unwrap(), 2);
    drop(log);
    assert_eq!(open(&disk).unwrap().read(2).unwrap(), Some(body(2, 50)));
}

#[test]
fn without_gaps_rejects_writes_after_a_failed_append() {
    let disk = SimulatedDisk::default();
    let records = fill_log(&disk, 3);
    let log = SegmentLog::open(disk.clone(), LogSettings { without_gaps: true, ..SMALL_SEGMENTS }).unwrap();
    disk.set_capacity(Some(0));
    assert_eq!(append(&log, vec![body(3, 50)]).unwrap_err().code(), "log.full");
    disk.set_capacity(None);
    assert_eq!(append(&log, vec![body(4, 50)]).unwrap_err().code(), "log.broken");
    drop(log);
    assert_eq!(read_all(&open(&disk).unwrap()), records);
}
