//! Tests of salvage on a simulated disk with corrupted bytes, and their helpers.

mod damage_locations;
mod forged_records;
mod random_damage;
mod read_errors;
mod uncertainty;

use std::{collections::BTreeMap, ops::Range, time::Duration};

use bytes::Bytes;
use pollster::block_on;

use super::{
    super::{Disk, LogSettings, SegmentRunLog},
    FoundRun, Salvage,
};
use crate::{RunId, exec::RunLog, testing::SimulatedDisk};

const SMALL_SEGMENTS: LogSettings =
    LogSettings { segment_bytes: 700, wait_for_room: false, patience: Duration::ZERO, without_gaps: false };

fn run(n: u128) -> RunId {
    RunId::from_u128(n)
}

fn body(run: u128, seq: u64) -> Bytes {
    format!("record {seq} of {run}, {}", "x".repeat((seq * 7 % 30) as usize)).into()
}

/// Writes a log with one record for each run in `order`, each in a separate write.
fn write_log(order: &[u128]) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let log = SegmentRunLog::open(disk.clone(), SMALL_SEGMENTS).unwrap();
    append(&log, order);
    disk
}

fn append(log: &SegmentRunLog, order: &[u128]) {
    for n in order {
        let length = block_on(log.read(run(*n), 0, usize::MAX)).unwrap().len() as u64;
        block_on(log.append(run(*n), length, vec![body(*n, length)])).unwrap();
    }
}

fn scan_disk(disk: &SimulatedDisk) -> Salvage {
    Salvage::of(disk).unwrap()
}

fn find_run(salvage: &Salvage, n: u128) -> FoundRun {
    salvage.runs().find(|found| found.run == run(n)).expect("the run is recovered")
}

fn segment_names(disk: &SimulatedDisk) -> Vec<String> {
    disk.list().unwrap()
}

fn file_size(disk: &SimulatedDisk, name: &str) -> usize {
    usize::try_from(disk.open(name).unwrap().size().unwrap()).unwrap()
}

/// Returns the run and sequence number of every recovered record, by log index.
fn records_by_index(salvage: &Salvage) -> BTreeMap<u64, (RunId, u64)> {
    let all = salvage.runs().flat_map(|found| (0..=found.last).map(move |seq| (found.run, seq)));
    all.filter_map(|(run, seq)| Some((salvage.locate(run, seq)?.record.index, (run, seq)))).collect()
}

/// Returns the segment, byte range, run and sequence number of every record, in order.
fn layout(salvage: &Salvage) -> Vec<(usize, Range<usize>, RunId, u64)> {
    let locate = |(run, seq)| {
        let location = salvage.locate(run, seq).expect("the record is recovered");
        (location.segment, location.record.offset..location.record.offset + location.record.size, run, seq)
    };
    records_by_index(salvage).into_values().map(locate).collect()
}

/// Returns the recovered records, after asserting that each has its original body.
fn verified_records(salvage: &Salvage) -> Vec<(RunId, u64)> {
    let mut records = Vec::new();
    for found in salvage.runs() {
        let n = u128::from_be_bytes(*found.run.as_bytes());
        for seq in 0..=found.last {
            if let Some(bytes) = salvage.record(found.run, seq) {
                assert_eq!(bytes, body(n, seq), "record {seq} of run {n}");
                records.push((found.run, seq));
            }
        }
        assert!(found.prefix <= found.records && found.records <= found.last + 1, "{found:?}");
    }
    records
}
