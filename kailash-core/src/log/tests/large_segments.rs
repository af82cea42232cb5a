//! Tests that opening a log reads a large segment piece by piece, and finds what lies across the pieces.

use super::{append, body, last_segment, read_all};
use crate::{
    log::{
        Disk, LogSettings, SegmentLog,
        record::{self, HEADER_BYTES},
        segment::{self, READ_BYTES, RECORDS_OFFSET, SegmentTail},
    },
    testing::SimulatedDisk,
};

fn open(disk: &SimulatedDisk) -> crate::Result<SegmentLog> {
    SegmentLog::open(disk.clone(), LogSettings { segment_bytes: 8 << 20, ..super::SMALL_SEGMENTS })
}

#[test]
fn records_of_any_size_survive_reopening() {
    let disk = SimulatedDisk::default();
    let sizes = [100_000, READ_BYTES - 100_060, 0, 50, READ_BYTES + 1, 7, READ_BYTES - HEADER_BYTES, 1];
    let records: Vec<_> = sizes.into_iter().enumerate().map(|(n, size)| body(n, size)).collect();
    append(&open(&disk).unwrap(), records.clone()).unwrap();
    assert_eq!(disk.list().unwrap(), [last_segment(&disk)]);

    assert_eq!(read_all(&open(&disk).unwrap()), records);
}

#[test]
fn scan_holds_only_a_piece_of_the_segment() {
    let (header, salt) = segment::encode_header(0);
    let mut bytes = header.to_vec();
    for index in 0..600 {
        record::encode(&mut bytes, salt, index, index, &[7; 1000]);
    }
    let records_end = bytes.len();
    bytes.resize(records_end + READ_BYTES + 1000, 0);

    let read = |offset: usize, length: usize| {
        assert!(length <= READ_BYTES + HEADER_BYTES, "a read of {length} bytes");
        Ok::<_, ()>(&bytes[offset..offset + length])
    };
    let (ends, tail) = segment::scan(read, bytes.len(), 0, salt).unwrap();

    assert_eq!(ends.len(), 600);
    assert_eq!(ends[599] as usize, records_end);
    assert_eq!(tail, SegmentTail::Torn);
}

#[test]
fn later_write_proves_damage_at_the_border_of_two_pieces() {
    let (header, salt) = segment::encode_header(0);
    for gap in [READ_BYTES - HEADER_BYTES, READ_BYTES - 1, READ_BYTES, READ_BYTES + 1, READ_BYTES + 2] {
        let mut bytes = header.to_vec();
        bytes.resize(RECORDS_OFFSET + gap, 0);
        record::encode(&mut bytes, salt, 1, 1, &[7; 1000]);

        let read = |offset: usize, length: usize| Ok::<_, ()>(&bytes[offset..offset + length]);
        let (ends, tail) = segment::scan(read, bytes.len(), 0, salt).unwrap();

        assert_eq!(ends, [0; 0]);
        assert_eq!(tail, SegmentTail::Damaged(1), "after {gap} bytes");
    }
}
