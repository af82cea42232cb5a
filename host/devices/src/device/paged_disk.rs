//! A disk that is written one page at a time.
//!
//! Linux caches a large write, such as the zeros that a log preallocates, in one large folio. Each small record in it
//! then dirties the whole folio, which the kernel counts as written, and some file systems write.

use std::io;

use kailash_core::log::{Disk, DiskFile, Folder};

const PAGE_BYTES: usize = 4096;

pub(super) struct PagedDisk(pub(super) Folder);

struct PagedFile(Box<dyn DiskFile>);

impl Disk for PagedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(PagedFile(self.0.create(name)?)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(PagedFile(self.0.open(name)?)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }
}

impl DiskFile for PagedFile {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let offsets = (offset..).step_by(PAGE_BYTES);
        bytes.chunks(PAGE_BYTES).zip(offsets).try_for_each(|(page, offset)| self.0.write(offset, page))
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.0.read(offset, length)
    }

    fn cut(&self, size: u64) -> io::Result<()> {
        self.0.cut(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}
