//! A `Disk` wrapper that measures sync latency.

use std::{io, sync::Arc};

use kailash_core::log::{Disk, DiskFile, Runner};
use tokio::time::Instant;

use crate::coordination::SharedObserver;

/// A disk that reports the duration of each sync to the observer.
pub(in crate::coordination) struct TimedDisk {
    pub(in crate::coordination) disk: Arc<dyn Disk>,
    pub(in crate::coordination) observer: SharedObserver,
}

struct TimedFile {
    file: Box<dyn DiskFile>,
    observer: SharedObserver,
}

impl TimedDisk {
    fn wrap(&self, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(TimedFile { file, observer: self.observer.clone() })
    }
}

impl Disk for TimedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.create(name).map(|file| self.wrap(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open(name).map(|file| self.wrap(file))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn runner(&self) -> Option<Runner> {
        self.disk.runner()
    }
}

impl DiskFile for TimedFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write(offset, bytes)
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.file.read(offset, length)
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        self.file.cut(size)
    }

    fn sync(&self) -> io::Result<()> {
        let started = Instant::now();
        let synced = self.file.sync();
        self.observer.0.synced(started.elapsed());
        synced
    }
}
