//! Tests of a log on a disk that takes long to remove a file.

use std::{
    io,
    sync::{Arc, Barrier, mpsc},
    thread,
    time::Duration,
};

use pollster::block_on;

use super::{SMALL_SEGMENTS, fill_log};
use crate::{
    log::{Disk, DiskFile, SegmentLog, segment::segment_name},
    testing::SimulatedDisk,
};

/// A disk that meets the test at `barrier` twice while it removes the first segment.
struct SlowRemovalDisk {
    disk: SimulatedDisk,
    barrier: Arc<Barrier>,
}

impl Disk for SlowRemovalDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open(name)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        if name == segment_name(0) {
            self.barrier.wait();
            self.barrier.wait();
        }
        self.disk.remove(name)
    }
}

#[test]
fn log_is_readable_while_a_purge_waits_for_the_disk() {
    let disk = SimulatedDisk::default();
    let records = fill_log(&disk, 20);
    let barrier = Arc::new(Barrier::new(2));
    let log =
        SegmentLog::open(SlowRemovalDisk { disk, barrier: Arc::clone(&barrier) }, SMALL_SEGMENTS).unwrap();
    let purged = log.purge(10).unwrap();

    // The read has its own thread, so that a blocked read fails the test instead of hanging it.
    let (sender, receiver) = mpsc::channel();
    let read = thread::scope(|scope| {
        barrier.wait();
        scope.spawn(|| sender.send(log.read(19).unwrap()));
        let read = receiver.recv_timeout(Duration::from_secs(10));
        barrier.wait();
        read
    });

    assert_eq!(read, Ok(Some(records[19].clone())));
    assert!(block_on(purged).unwrap() > 0);
}
