//! Tests of salvage on a disk with read errors.

use std::{io, ops::Range};

use super::{
    super::{
        super::{Disk, DiskFile, LogSettings, SegmentRunLog},
        Salvage,
    },
    append, find_run, layout, scan_disk, verified_records,
};
use crate::testing::SimulatedDisk;

/// A disk that fails to read one byte range of each file.
struct BadSectorDisk(SimulatedDisk, Range<u64>);

struct BadSectorFile(Box<dyn DiskFile>, Range<u64>);

impl Disk for BadSectorDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.0.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(BadSectorFile(self.0.open(name)?, self.1.clone())))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }
}

impl DiskFile for BadSectorFile {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write(offset, bytes)
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        if offset < self.1.end && self.1.start < offset + length as u64 {
            return Err(io::Error::other("input/output error"));
        }
        self.0.read(offset, length)
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        self.0.cut(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}

#[test]
fn unreadable_sectors_are_lost_and_the_rest_is_recovered() {
    let disk = SimulatedDisk::default();
    let log = SegmentRunLog::open(disk.clone(), LogSettings::default()).unwrap();
    append(&log, &[1; 400]);
    drop(log);
    let layout = layout(&scan_disk(&disk));
    let end = layout[399].1.end;
    for bad in [10_000..10_001, 4096..9000, end as u64 - 1..end as u64] {
        let sectors = bad.start / 4096 * 4096..bad.end.next_multiple_of(4096);
        let hit =
            |range: &Range<usize>| (range.start as u64) < sectors.end && sectors.start < range.end as u64;
        let remaining = layout.iter().filter(|(_, range, ..)| !hit(range)).count();
        let salvage = Salvage::of(&BadSectorDisk(disk.clone(), bad)).unwrap();
        assert_eq!(verified_records(&salvage).len(), remaining);
        assert_eq!(salvage.damages()[0].reason, "the disk cannot read it");
        assert!(find_run(&salvage, 1).doubt.is_some(), "the end of the run may have been acknowledged");
    }
}
