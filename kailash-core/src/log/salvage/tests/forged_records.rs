//! Tests with record bodies that contain forged records.

use std::ops::Range;

use pollster::block_on;

use super::{
    super::{
        super::{LogSettings, SegmentRunLog, record, segment},
        Salvage, Uncertainty,
    },
    append, find_run, layout, run, scan_disk, verified_records,
};
use crate::{exec::RunLog, testing::SimulatedDisk};

/// Returns bytes that are valid records of segment 0.
fn forge_records(first: u64) -> Vec<u8> {
    let mut out = Vec::new();
    for index in first..first + 3 {
        let mut body = vec![0_u8];
        body.extend_from_slice(run(66).as_bytes());
        body.extend_from_slice(&(index - first).to_le_bytes());
        body.extend_from_slice(b"forged");
        record::encode(&mut out, segment::encode_header(0).1, index, index, &body);
    }
    out
}

/// Returns a log whose third record contains forged records, and the byte range of that record.
fn log_with_forged_records(first: u64, following: &[u128]) -> (SimulatedDisk, Range<usize>) {
    let disk = SimulatedDisk::default();
    let log = SegmentRunLog::open(disk.clone(), LogSettings::default()).unwrap();
    append(&log, &[1, 2]);
    let mut body = vec![b' '; 400];
    body.extend_from_slice(&forge_records(first));
    body.extend_from_slice(&[b' '; 100]);
    block_on(log.append(run(5), 0, vec![body.into()])).unwrap();
    append(&log, following);
    drop(log);
    let range = layout(&scan_disk(&disk))[2].1.clone();
    (disk, range)
}

fn has_forged_run(salvage: &Salvage) -> bool {
    salvage.runs().any(|found| found.run == run(66))
}

#[test]
fn records_inside_a_damaged_body_are_ignored() {
    for first in 0..12 {
        let (disk, range) = log_with_forged_records(first, &[1, 2, 1]);
        for offset in [range.start, range.start + 4, range.start + 9, range.start + 17, range.start + 100] {
            let damaged = disk.after_power_loss(0);
            damaged.damage("00000000000000000000.log", |bytes| bytes[offset] ^= 1).unwrap();
            let salvage = scan_disk(&damaged);
            assert!(!has_forged_run(&salvage), "record {first}, byte {offset}");
            assert_eq!(verified_records(&salvage).len(), 5);
        }
    }
}

#[test]
fn records_inside_a_torn_body_are_ignored() {
    for first in 0..12 {
        let (disk, range) = log_with_forged_records(first, &[]);
        for length in [range.end - 1, range.end - 50, range.end - 100, range.end - 101, range.start + 420] {
            let damaged = disk.after_power_loss(0);
            damaged.damage("00000000000000000000.log", |bytes| bytes.truncate(length)).unwrap();
            assert!(!has_forged_run(&scan_disk(&damaged)), "record {first}, cut at {length}");
        }
    }
}

#[test]
fn records_inside_a_body_without_header_are_dropped_or_unproven() {
    for first in 0..30 {
        for following in [&[][..], &[1, 2, 1]] {
            let (disk, range) = log_with_forged_records(first, following);
            let header = range.start..range.start + 30;
            disk.damage("00000000000000000000.log", |bytes| bytes[header].fill(0)).unwrap();
            let salvage = scan_disk(&disk);
            if has_forged_run(&salvage) {
                assert_eq!(find_run(&salvage, 66).doubt, Some(Uncertainty::Unproven));
                assert!(following.is_empty(), "real records contradict them");
            }
        }
    }
}

#[test]
fn copy_of_records_in_a_body_does_not_displace_the_originals() {
    let name = "00000000000000000000.log";
    let disk = SimulatedDisk::default();
    let log = SegmentRunLog::open(disk.clone(), LogSettings::default()).unwrap();
    append(&log, &[1, 2, 1, 2]);
    let records = layout(&scan_disk(&disk));
    // A workflow reads its own journal.
    let mut body = vec![b' '; 100];
    disk.damage(name, |bytes| body.extend_from_slice(&bytes[records[2].1.clone()])).unwrap();
    body.push(b' ');
    block_on(log.append(run(5), 0, vec![body.into()])).unwrap();
    append(&log, &[1]);
    drop(log);
    for header in [records[1].1.start, records[3].1.end] {
        disk.damage(name, |bytes| bytes[header..header + 30].fill(0)).unwrap();
    }
    assert_eq!(verified_records(&scan_disk(&disk)), [(run(1), 0), (run(1), 1), (run(1), 2), (run(2), 1)]);
}
